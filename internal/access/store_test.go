package access

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func rootConfig() *acl.Config {
	return &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: acl.NewSecret("s"), Admin: true}}}
}

func openIn(t *testing.T, dir string) *Policy {
	s, err := Open(nil, rootConfig(), dir)
	require.NoError(t, err)
	return s.Policy("C", "b")
}

func callerOf(t *testing.T, p *Policy, name string) *Caller {
	return p.Identify(t.Context(), netip.MustParseAddr("::ffff:10.0.0.1"), acl.NewCredentials(name, "s"))
}

func change(t *testing.T, p *Policy, q protocol.Request) error {
	_, err := p.Editor("b", nil).Change(t.Context(), callerOf(t, p, "root"), q)
	return err
}

func createBob() protocol.Request {
	return &protocol.CreateUserRequest{User: protocol.User{Name: "bob"}, Secret: acl.NewSecret("s")}
}

func TestOnlyAConfirmedChangeSurvivesAFaultAndAPowerLoss(t *testing.T) {
	for _, powerLoss := range []bool{false, true} {
		for failAt, confirmed := 1, false; !confirmed; failAt++ {
			dir, steps := t.TempDir(), 0
			p := openIn(t, dir)
			require.NoError(t, change(t, p, createBob()))
			step := func() error {
				steps++
				if steps == failAt {
					return errors.New("injected")
				}
				return nil
			}
			disk := vfs.Volatile()
			disk.SyncFile, disk.SyncDir = func(*os.File) error { return step() }, func(string) error { return step() }
			disk.BeforeWrite = func(string, string) error { return step() }
			p.store.disk = disk.Tracked()
			confirmed = change(t, p, &protocol.DeleteUserRequest{Name: "bob"}) == nil
			assert.Equal(t, steps < failAt, confirmed)
			assert.Equal(t, !confirmed, callerOf(t, p, "bob").Known(), "step %d", failAt)
			if powerLoss {
				require.NoError(t, p.store.disk.Tracker.PowerOff())
			}
			assert.Equal(t, !confirmed, callerOf(t, openIn(t, dir), "bob").Known(), "step %d, power loss %v", failAt, powerLoss)
		}
	}
}

func TestARevocationUsesTheReserveOfAFullDisk(t *testing.T) {
	dir := t.TempDir()
	reserve := filepath.Join(dir, FileName+".reserve")
	require.NoError(t, change(t, openIn(t, dir), createBob()))
	require.NoError(t, os.Remove(reserve)) // as in a directory of an earlier release
	p := openIn(t, dir)
	p.store.disk.BeforeWrite = func(string, string) error {
		if info, err := os.Stat(reserve); err != nil || info.Size() > 0 {
			return vfs.ErrNoSpace
		}
		return nil
	}
	assert.ErrorIs(t, change(t, p, &protocol.CreateUserRequest{User: protocol.User{Name: "eve"}, Secret: acl.NewSecret("s")}), vfs.ErrNoSpace)
	require.NoError(t, change(t, p, &protocol.UpdateUserRequest{Name: "bob", Secret: acl.NewSecret("new")}))
	assert.False(t, callerOf(t, openIn(t, dir), "bob").Known())
	require.NoError(t, change(t, p, &protocol.DeleteUserRequest{Name: "bob"}))
	assert.ErrorIs(t, p.store.disk.BeforeWrite("", ""), vfs.ErrNoSpace, "the reserve is filled again")
}

func TestAReplyToAnUnknownRequestNeedsAClientIDOfOneAccount(t *testing.T) {
	p, self := openIn(t, t.TempDir()), func(account string) string { return account }
	reply := message.EncodeProperties(map[string]string{message.PropReplyToClient: "id", message.PropCorrelationID: "1"})
	assert.Equal(t, []string{"eve", "eve"}, Requesters(p, reply, []string{"eve", "eve"}, self))
	assert.Empty(t, Requesters(p, reply, []string{"eve", "root"}, self))
	callerOf(t, p, "root").NoteRequest(reply)
	callerOf(t, p, "eve").NoteRequest(reply)
	assert.Equal(t, []string{"root"}, Requesters(p, reply, []string{"eve", "root"}, self))
}

func TestACorruptOrConflictingFileStopsTheStart(t *testing.T) {
	dir, cfg := t.TempDir(), rootConfig()
	require.NoError(t, change(t, openIn(t, dir), createBob()))
	cfg.Accounts[0].AccessKey = "bob"
	_, err := Open(nil, cfg, dir)
	assert.ErrorContains(t, err, `account "bob" is also configured`)
	require.NoError(t, os.Truncate(filepath.Join(dir, FileName), 40))
	_, err = Open(nil, rootConfig(), dir)
	assert.ErrorContains(t, err, "restore the file from a copy")
}

func TestARestoredFileMayHaveOtherLineEnds(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, change(t, openIn(t, dir), createBob()))
	data, err := os.ReadFile(filepath.Join(dir, FileName))
	require.NoError(t, err)
	for _, text := range []string{strings.TrimSpace(string(data)), string(data) + "\n", strings.ReplaceAll(string(data), "\n", "\r\n")} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, FileName), []byte(text), 0o600))
		assert.Contains(t, openIn(t, dir).listed(), "bob")
	}
}

func TestWideEntriesOpenNoCopies(t *testing.T) {
	p := openIn(t, "")
	q := &protocol.CreateACLRequest{Subject: "User:bob"}
	for _, text := range []string{"* All", "Group:G Sub", "Group:H Sub deny", "Topic:written Pub deny", "Topic:rmq_sys_x Sub", "Topic:far All deny 10.0.0.0/24"} {
		words := append(strings.Fields(text), "")
		q.Entries = append(q.Entries, protocol.ACLEntry{Resource: words[0], Actions: words[1:2], Allow: words[2] == "", SourceIPs: words[3:max(3, len(words)-1)]})
	}
	require.NoError(t, errors.Join(change(t, p, createBob()), change(t, p, q)))
	bob := callerOf(t, p, "bob")
	for topic, want := range map[string]bool{
		"x": true, "written": true, "far": false, "": false, "%RETRY%G": true, "%RETRY%H": false, "%DLQ%G": true, "%DLQ%other": false,
		"SCHEDULE_TOPIC_XXXX": false, "C_REPLY_TOPIC": false, "b": false, "rmq_sys_x": true,
	} {
		assert.Equal(t, want, bob.Authorize(Read, &protocol.QueryMessageRequest{Topic: topic}) == nil, topic)
	}
	assert.NoError(t, bob.Authorize(DescribeTopic, &protocol.GetMaxOffsetRequest{Topic: "written"}))
}

func TestAccountsAreLimited(t *testing.T) {
	p := openIn(t, "")
	require.NoError(t, change(t, p, createBob()))
	q := &protocol.CreateACLRequest{Subject: "User:bob"}
	for i := range maxEntries + 1 {
		q.Entries = append(q.Entries, protocol.ACLEntry{Resource: fmt.Sprint("Topic:", i), Actions: []string{"Pub"}})
	}
	assert.ErrorContains(t, change(t, p, q), "at most 1000")
	q.Entries[0].SourceIPs, q.Entries = slices.Repeat([]string{"1111:2222:3333:4444:5555:6666:7777:8888"}, 110_000), q.Entries[:1]
	assert.ErrorContains(t, change(t, p, q), "4 MiB")
	assert.Empty(t, p.Entries(&protocol.ListACLsRequest{}))
}

func FuzzAccountsFile(f *testing.F) {
	f.Add(`{"version":1,"accounts":[{"name":"a","secret":"s","entries":[{"resource":"topic:a*","actions":["pub"],"sourceIps":["::1","10.0.0.0/8"]}]}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		first, second := newStore(rootConfig()), newStore(rootConfig())
		if first.decode([]byte(text)) == nil {
			require.NoError(t, second.decode(first.encode(first.opened)))
			require.Equal(t, first.opened, second.opened)
		}
	})
}
