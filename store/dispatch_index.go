package store

import (
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// maxUnwritten is the number of sealed key-index tables that may wait in memory for a failing
// disk. More fence the store.
const maxUnwritten = 64

// indexed holds the properties of a record that the dispatcher needs.
type indexed struct {
	tags       int64  // hash of the tag; see message.View.TagsCode
	uniq, keys string // UNIQ_KEY and KEYS
	light      string // INNER_MULTI_DISPATCH
}

// indexedOf reads the properties in one pass. Of duplicate names, the last one counts.
func indexedOf(properties string) (x indexed) {
	for name, value := range message.Properties(properties) {
		switch name {
		case message.PropTags:
			x.tags = int64(message.TagHash(value))
		case message.PropUniqKey:
			x.uniq = value
		case message.PropKeys:
			x.keys = value
		case message.PropInnerMultiDispatch:
			x.light = value
		}
	}
	return x
}

// appendHashes appends the hash of each key. topic is a topicHash. Java: IndexService.buildIndex.
func (x indexed) appendHashes(dst []uint32, topic uint32) []uint32 {
	if x.uniq != "" {
		dst = append(dst, keyindex.KeyHash(topic, x.uniq))
	}
	for rest := x.keys; rest != ""; {
		var key string
		key, rest, _ = strings.Cut(rest, keySeparator)
		if key != "" {
			dst = append(dst, keyindex.KeyHash(topic, key))
		}
	}
	return dst
}

// has reports whether key is one of the keys.
func (x indexed) has(key string) bool {
	if key == "" {
		return false
	}
	if x.uniq == key {
		return true
	}
	for one := range strings.SplitSeq(x.keys, keySeparator) {
		if one == key {
			return true
		}
	}
	return false
}

// keySeparator separates the keys in a record's KEYS property.
const keySeparator = " "

// durable returns the last position that is both synced and dispatched. No index run may go beyond it.
func (d *dispatcher) durable() int64 { return min(d.dispatched.Load(), d.log.Synced()) }

// indexRecord indexes a replayed record, and writes full tables.
func (d *dispatcher) indexRecord(r slot, rec []byte) {
	d.replayed.hashes = r.appendHashes(d.replayed.hashes[:0], rec)
	if d.index.Add(r.unit.Position, r.time, d.replayed.hashes) {
		d.writeIndex()
	}
}

// appendHashes appends the hashes of the keys of the entry that r was read from. A lost record has none.
func (r slot) appendHashes(dst []uint32, rec []byte) []uint32 {
	if r.kind == slotLost {
		return dst
	}
	if r.copy != nil {
		return copyOf(rec).appendHashes(dst)
	}
	return indexedOf(string(message.View(rec).Properties())).appendHashes(dst, keyindex.TopicHash(r.key.Topic))
}

// appendHashes appends the hashes of the message's keys. A carried message is also found by its first position.
func (c copyRecord) appendHashes(dst []uint32) []uint32 {
	topic := string(c.message.Topic())
	dst = indexedOf(string(c.message.Properties())).appendHashes(dst, keyindex.TopicHash(topic))
	if !isCompacted(c.message.SysFlag(), topic) {
		dst = append(dst, originHash(c.origin))
	}
	return dst
}

func originHash(position int64) uint32 { return keyindex.KeyHash(0, strconv.FormatInt(position, 10)) }

// writeIndex writes sealed tables as runs, for the janitor or for replay. A failed write is retried later.
func (d *dispatcher) writeIndex() {
	err := d.index.Flush(d.durable(), d.signals.janitorStopping)
	if err == nil {
		return
	}
	d.cfg.Logger.Warn("store: cannot write a part of the key index; keeping it in memory and retrying later", "dir", d.cfg.Dir, "err", err)
	if d.index.Unwritten() > maxUnwritten {
		_ = d.health.fence(err) // reported by Err and Config.Fenced
	}
}

// indexBatch indexes a batch that was just written. It reports whether a table was sealed.
func (d *dispatcher) indexBatch(b *Batch) bool {
	return d.index.AddBatch(b.position, b.storeTime, b.hashes, len(b.records), func(i int) int { return b.records[i].keys })
}
