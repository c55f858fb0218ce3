package retain

import (
	"context"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// tombstoneGrowth is the most by which a tombstone may exceed the record whose place it takes, in bytes.
	tombstoneGrowth = 64
	// maxVersions limits the search for a key's latest record. A moved older one may follow it in the log.
	maxVersions = 8
)

// Tombstone returns the purpose of a tombstone of some size. One that releases a value takes its
// place, so a broker accepts it also in a deficit.
func (p *Policy) Tombstone(ctx context.Context, q store.QueueID, keys string, bytes int) store.Purpose {
	if !store.IsDiskFull(p.Storage.Store().Err()) {
		return store.ForReplacement
	}
	latest := p.latestOf(ctx, q, keys)
	if latest == nil || bytes > len(latest)+tombstoneGrowth {
		return store.ForReplacement
	}
	rule := p.Rules()[q]
	if rule.Hold && rule.From <= latest.QueueOffset() {
		return store.ForReplacement
	}
	return store.ForDelivery
}

// latestOf returns the latest record of a key in a compacted queue, or nil.
func (p *Policy) latestOf(ctx context.Context, q store.QueueID, keys string) (latest message.View) {
	indexed, _, _ := strings.Cut(keys, " ")
	query := store.KeyQuery{Topic: q.Topic, Key: indexed, Max: maxVersions}
	records, _ := p.Storage.Store().QueryKey(ctx, query) // an unreadable value is not released
	for _, record := range records {
		v := message.View(record)
		stored, _ := message.PropertyBytes(v.Properties(), message.PropKeys)
		isVersion := int(v.QueueID()) == q.ID && string(stored) == keys
		if isVersion && (latest == nil || v.QueueOffset() > latest.QueueOffset()) {
			latest = v
		}
	}
	return latest
}
