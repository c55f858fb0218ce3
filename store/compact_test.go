package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

var table = QueueID{Topic: "table"}

// tableRecord is a record of the compacted queue. The value "-" is a tombstone, and any value's
// first byte is its tag.
func tableRecord(key, value string) *message.Record {
	m := message.Message{Keys: []string{key}, Tag: value[:1], Tombstone: value == "-"}
	r := record(table.Topic, 0, value, "")
	r.SysFlag, r.Properties = message.FlagCompacted, string(m.AppendProperties(nil, ""))
	return r
}

func appendRecords(t testing.TB, s *Store, records ...*message.Record) Appended {
	t.Helper()
	b := s.NewBatch()
	for _, r := range records {
		require.NoError(t, b.Add(r))
	}
	at, err := s.Append(context.Background(), b, AppendOptions{})
	require.NoError(t, err)
	return at
}

// set appends "key=value" pairs.
func set(t testing.TB, s *Store, pairs ...string) {
	t.Helper()
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		appendRecords(t, s, tableRecord(key, value))
	}
}

func compaction(s *Store, upTo int64) Compaction {
	return Compaction{Queue: table, UpTo: upTo, TombstoneRetention: time.Hour, Append: func(ctx context.Context, b *Batch) error {
		_, err := s.Append(ctx, b, AppendOptions{})
		return err
	}}
}

func compactAll(t testing.TB, s *Store) {
	t.Helper()
	require.NoError(t, s.Compact(context.Background(), compaction(s, s.Positions().Written)))
}

// queueOf reads a queue from offset 0, or from where it begins.
func queueOf(t testing.TB, s *Store, r GetRequest) (list []message.View) {
	t.Helper()
	r.MaxMessages = 7
	for {
		res, err := s.Get(r)
		require.NoError(t, err)
		if res.Status != GetFound && res.Status != GetNoMatch && res.Status != GetTooSmall {
			return list
		}
		for _, rec := range res.Records {
			list = append(list, rec)
		}
		require.Greater(t, res.Next, r.Offset)
		r.Offset = res.Next
	}
}

func describe(records []message.View) (list []string) {
	for _, v := range records {
		key, _ := message.PropertyBytes(v.Properties(), message.PropKeys)
		list = append(list, fmt.Sprintf("%d:%s=%s", v.QueueOffset(), key, v.Body()))
	}
	return list
}

// pairs returns the compacted queue as "offset:key=value".
func pairs(t testing.TB, s *Store) []string {
	t.Helper()
	return describe(queueOf(t, s, GetRequest{Topic: table.Topic}))
}

// awaitJanitor lets the flusher and the janitor finish.
func awaitJanitor() { time.Sleep(2 * DefaultCleanInterval) }

func TestCompactionKeepsTheLatestRecordOfEachKeyAtItsOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := mustOpen(t, testConfig(t)), time.Now()
		for _, pair := range []string{"a=1", "b=x", "a=2", "c=1", "c=2", "a b=y"} {
			set(t, s, pair)
			time.Sleep(time.Second)
		}
		compactAll(t, s)
		set(t, s, "b=3")
		assert.Equal(t, []string{"1:b=x", "2:a=2", "4:c=2", "5:a b=y", "6:b=3"}, pairs(t, s))
		assert.Equal(t, []string{"4:c=2", "5:a b=y", "6:b=3"}, describe(queueOf(t, s, GetRequest{Topic: table.Topic, Offset: 3})))
		twos := func(code int64) bool { return code == int64(message.TagHash("2")) }
		assert.Equal(t, []string{"2:a=2", "4:c=2"}, describe(queueOf(t, s, GetRequest{Topic: table.Topic, Match: twos})))
		assert.EqualValues(t, 1, s.MinOffset(table.Topic, 0))

		for second, want := range [][2]int64{{1, 1}, {1, 1}, {2, 2}, {4, 2}, {4, 4}, {5, 5}, {6, 6}, {7, 6}} {
			for b, want := range want {
				got, err := s.OffsetByTime(table.Topic, 0, start.Add(time.Duration(second)*time.Second), Boundary(b))
				require.NoError(t, err)
				assert.Equal(t, want, got, "%v boundary at second %d", Boundary(b), second)
			}
		}
		earliest, err := s.EarliestStoreTime(table.Topic, 0)
		require.NoError(t, err)
		assert.Equal(t, time.Second, earliest.Sub(start))

		moved := queueOf(t, s, GetRequest{Topic: table.Topic})[0]
		byPosition, err := s.Record(moved.Position())
		require.NoError(t, err)
		assert.Equal(t, []byte(moved), byPosition)
		assert.Equal(t, earliest.UnixMilli(), moved.StoreTime())
	})
}

func TestACompactedRecordIsFoundByKeyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testConfig(t))
		set(t, s, "a=1")
		query := KeyQuery{Topic: table.Topic, Key: "a", From: time.Now(), To: time.Now(), Max: 10}
		for round := range 3 {
			time.Sleep(time.Minute)
			compactAll(t, s)
			awaitJanitor()
			found, err := s.QueryKey(t.Context(), query)
			require.NoError(t, err)
			require.Len(t, found, 1, "round %d", round)
			assert.Equal(t, "1", string(message.View(found[0]).Body()))
			set(t, s, "b="+strings.Repeat("x", MinFileSize))
		}
		assert.Greater(t, s.Positions().Min, int64(1))
	})
}

func TestATombstoneOutlastsTheRecordsThatItDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testConfig(t))
		set(t, s, "a=1", "a=-")
		time.Sleep(2 * time.Hour) // its age does not count: a reader may be between the two
		for range 2 {
			compactAll(t, s)
			assert.Equal(t, []string{"1:a=-"}, pairs(t, s))
			time.Sleep(30 * time.Minute)
		}
		compactAll(t, s)
		res, err := s.Get(GetRequest{Topic: table.Topic})
		require.NoError(t, err)
		assert.Equal(t, GetResult{Status: GetNoMatch, Next: 2, Min: 2, Max: 2}, res)
	})
}

func TestRetentionWaitsForACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, due := testConfig(t), make(chan Deletion, 100)
		cfg.Retention, cfg.CompactionDue = time.Minute, func(d Deletion) { due <- d }
		s := mustOpen(t, cfg)
		put(t, s, "plain", 0, "old")
		set(t, s, "a=1", "a=2")
		wanted := <-due
		assert.Equal(t, Deletion{Reason: DeletedForAge, Files: 1, First: 1, Last: 3}, wanted)
		assert.Equal(t, []string{"0:a=1", "1:a=2"}, pairs(t, s))
		require.NoError(t, s.Compact(t.Context(), compaction(s, wanted.Last)))
		awaitJanitor()
		assert.EqualValues(t, 4, s.Positions().Min)
		assert.Equal(t, []string{"1:a=2"}, pairs(t, s))
		assert.Empty(t, bodies(t, s, "plain", 0))
	})
}

func dirBytes(t testing.TB, dir string) (bytes int64) {
	require.NoError(t, filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == reserveName {
			return err
		}
		info, err := e.Info()
		if err == nil {
			bytes += info.Size()
		}
		return err
	}))
	return bytes
}

func TestCompactionFreesFilesUpToTheFirstOrdinaryRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.rollBlocks, cfg.tableEntries = 4, 64
		cfg.Deleted = func(d Deletion) { t.Errorf("no message was lost, but %+v is reported", d) }
		s := mustOpen(t, cfg)
		fill := func() {
			for range 50 {
				var records []*message.Record
				for i := range 100 {
					records = append(records, tableRecord(fmt.Sprint(i%5), "v"))
				}
				appendRecords(t, s, records...)
			}
			awaitJanitor()
			compactAll(t, s)
			awaitJanitor()
		}
		fill()
		assert.Less(t, dirBytes(t, cfg.Dir), int64(32<<10), "of 600 KiB of log, 100 KiB of units and 600 KiB of index")
		mustKill(t, s)
		s = mustOpen(t, cfg)
		plain := put(t, s, "plain", 0, "kept")
		fill()
		assert.LessOrEqual(t, s.Positions().Min, plain.Position)
		assertBodies(t, s, "plain", 0, []string{"kept"})
		assert.Len(t, pairs(t, s), 5)
	})
}

func TestACompactionDoesNotReviveADeletedTopic(t *testing.T) {
	s := mustOpen(t, testConfig(t))
	set(t, s, "a=1")
	c := compaction(s, 1)
	write := c.Append
	c.Append = func(ctx context.Context, b *Batch) error {
		return errors.Join(s.DropTopic(ctx, table.Topic), write(ctx, b))
	}
	require.NoError(t, s.Compact(t.Context(), c))
	assert.Empty(t, s.CompactedQueues())
	assert.EqualValues(t, 2, s.Positions().Written)
}

func TestOrdinaryRecordsOfACompactedQueueExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Retention = time.Hour
		s := mustOpen(t, cfg)
		set(t, s, "a=1")
		put(t, s, table.Topic, 0, "x", "x")
		compactAll(t, s)
		assert.Equal(t, []string{"0:a=1", "1:kx=x", "2:kx=x"}, pairs(t, s))
		time.Sleep(time.Hour)
		compactAll(t, s)
		assert.Equal(t, []string{"0:a=1"}, pairs(t, s))
	})
}

func TestCheckComparesSurvivorsWithTheLog(t *testing.T) {
	s := mustOpen(t, testConfig(t))
	set(t, s, "a=1", "b=1")
	compactAll(t, s)
	require.NoError(t, s.Check(t.Context()))
	s.queues.Get(consumequeue.Key(table)).KeepSurvivors(4, 5)
	assert.ErrorContains(t, s.Check(t.Context()), "the queue has 1 compacted records below offset 2, but the log has 2")
	mustKill(t, s)
}

// corrupt flips a bit in the last occurrence of text in the log.
func corrupt(t *testing.T, dir, text string) {
	files := segments(t, dir)
	for i := range files {
		path := files[len(files)-1-i]
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		if at := strings.LastIndex(string(data), text); at >= 0 {
			data[at] ^= 1
			require.NoError(t, os.WriteFile(path, data, 0o600))
			return
		}
	}
	require.FailNow(t, "not in the log", "%q", text)
}

func salvage(t *testing.T, dir string) {
	plan, err := PlanSalvage(t.Context(), dir)
	require.NoError(t, err)
	require.EqualValues(t, 1, plan.LostRecords)
	_, err = plan.Apply(t.Context())
	require.NoError(t, err)
}

func TestSalvageLosesOnlyTheCorruptEntryOfACompaction(t *testing.T) {
	for text, want := range map[string][]string{
		"second":           {"0:a=first", "3:c=1", "4:d=1"},
		"\xDA\xA3\x20\xF5": {"0:a=first", "1:b=second", "3:c=1", "4:d=1"}, // the sweep
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := testConfig(t)
			s := mustOpen(t, cfg)
			set(t, s, "a=first", "b=second", "c="+strings.Repeat("x", MinFileSize))
			set(t, s, "c=1")
			compactAll(t, s)
			set(t, s, "d=1")
			awaitJanitor()
			require.Greater(t, s.Positions().Min, int64(1))
			mustClose(t, s)
			in, err := Inspect(t.Context(), cfg.Dir)
			require.NoError(t, err)
			assert.Empty(t, in.Findings)
			assert.Equal(t, []InspectedQueue{{Topic: table.Topic, Min: 4, Max: 5, Records: 1, Copies: 3}}, in.Queues)

			corrupt(t, cfg.Dir, text)
			salvage(t, cfg.Dir)
			s = mustOpen(t, cfg)
			assert.Equal(t, want, pairs(t, s))
			compactAll(t, s)
			assert.Equal(t, want, pairs(t, s))
		})
	}
}

func TestAReplicaKnowsThatItLacksSurvivors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := mustOpen(t, testConfig(t))
		set(t, master, "a=1", "b="+strings.Repeat("x", MinFileSize))
		compactAll(t, master)
		awaitJanitor()
		set(t, master, "c=1")
		begin, err := master.BeginningOfLastFile(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 3, begin.Position, "the first copy")
		cfg := testConfig(t)
		cfg.Begin = &begin
		slave := mustOpen(t, cfg)
		var partial []bool
		for at := begin.Position; at <= master.Positions().Written; at++ {
			b, err := master.ReadLog(at, 1)
			require.NoError(t, err)
			require.NoError(t, slave.Replicate(t.Context(), b))
			res, err := slave.Get(GetRequest{Topic: table.Topic})
			require.NoError(t, err)
			partial = append(partial, res.Partial)
		}
		assert.Equal(t, []bool{true, true, false, false}, partial, "two copies, the sweep and a record")
		assert.Equal(t, pairs(t, master), pairs(t, slave))
		assert.True(t, slave.HasState())
	})
}

func FuzzEntriesOfCompactedAndLightQueues(f *testing.F) {
	s := mustOpen(f, testConfig(f))
	appendRecords(f, s, withLight(tableRecord("k", "v"), "a", "b"))
	compactAll(f, s)
	log, err := s.ReadLog(1, 1<<20)
	require.NoError(f, err)
	for i, rec := range log.Records {
		f.Add(rec, int64(i+1))
	}
	shared := copyOf(log.Records[0])
	shared.assign(s.queues.All())
	entry := shared.appendTo(nil)
	patchCompaction(entry, 9, 1)
	f.Add(entry, int64(9))
	f.Fuzz(func(t *testing.T, rec []byte, position int64) {
		if served := RecordIn(message.LightQueue("a"), rec); served != nil {
			_, err := message.ParseView(served)
			require.NoError(t, err)
		}
		if !commitlog.Plausible(rec) {
			return
		}
		if r, err := slotOf("log", position, rec); err == nil && r.isMessage() {
			require.Equal(t, position, messageOf(rec).Position())
			for _, at := range r.light {
				require.True(t, isLight(at.key) && at.offset < position, "%+v", at)
			}
			for _, sharer := range r.sharers {
				require.True(t, isLight(sharer.key) && sharer.copy.Offset < position, "%+v", sharer)
			}
		}
	})
}
