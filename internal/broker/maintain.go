package broker

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// shrinkPause limits how often a full broker rewrites its metadata.
const shrinkPause = 30 * time.Second

// maintainMetadata is the task that maintains the subscription records. While sends are refused, it also
// frees the space of deleted metadata. That awaits no tick, because a short run of a program has none.
func (b *Broker) maintainMetadata(ctx context.Context) {
	maintainer := b.progress.Maintainer()
	maintain := func(freesSpace bool) {
		if err := maintainer(ctx, freesSpace); err != nil && ctx.Err() == nil {
			b.env.Log.Error("subscriptions not persisted", "err", err, risk.Unprotected())
		}
	}
	ticker := time.NewTicker(b.cfg.PersistInterval)
	defer ticker.Stop()
	var shrunkAt time.Time
	isTick := false
	for {
		switch {
		case b.gate.Pass(ctx) != nil || b.awaitsSibling():
		case time.Since(shrunkAt) >= shrinkPause && b.lacksSpace():
			b.expireLightQueueOffsets() // an offset keeps the record of its deleted subscription
			maintain(true)
			shrunkAt = time.Now()
			if err := b.meta.Shrink(); err != nil && !store.IsDiskFull(err) { // a full disk is reported anyway
				b.env.Log.Warn("cannot rewrite the metadata files to free space; retrying later", "err", err)
			}
			// The last measurement may include the rewrite's temporary file. After an error, the periodic one follows.
			_ = b.storage.Store().Measure(ctx)
		case isTick:
			maintain(false)
		}
		select {
		case <-ticker.C:
			isTick = true
		case <-b.refusals:
			isTick = false
		case <-ctx.Done():
			return
		}
	}
}

// awaitsSibling reports whether another broker group is starting. Its first members may be outdated, so
// their records must not be copied yet.
func (b *Broker) awaitsSibling() bool {
	return slices.ContainsFunc(b.lagSources(), func(src progress.Source) bool {
		return src.Down && src.Name != b.env.Name && !b.knowsSibling(src.Name)
	})
}

// expireRestarts removes the resets of deleted queues. It depends on a group's members, so it must not
// run right after a start, when only some of them have reconnected.
func (b *Broker) expireRestarts() {
	b.meta.Offsets.ExpireRestarts(func(group, topic string, committed bool) bool {
		if committed && (!message.IsLightQueue(topic) || b.storage.Store().NextOffset(topic, 0) > 0) {
			return false // the topic exists again; a light queue accepts commits even if it does not
		}
		topics := b.members.MemberTopics(group)
		return len(topics) > 0 && !slices.Contains(topics, topic)
	})
}

// expireLightQueueOffsets removes what deleted light queues have left in the table of offsets.
func (b *Broker) expireLightQueueOffsets() {
	b.meta.Offsets.ExpireLightQueues(func(group, queue string) bool {
		return b.storage.Store().NextOffset(queue, 0) == 0 && b.meta.HasGivenUp(group, queue)
	})
}

// noteRefusal follows a send that was refused for lack of space. It requests the work that frees
// space outside the log: the expiry of empty lite topics, and the rewrite of the metadata.
func (b *Broker) noteRefusal() {
	if isNew := b.retention.NoteRefusal(); !isNew {
		return
	}
	b.refusedSend.Store(true)
	node.Signal(b.refusals)
	b.lite.NoteRefusal()
}

// lacksSpace reports whether the store is full, or a send was refused since the last call.
func (b *Broker) lacksSpace() bool {
	return b.refusedSend.Swap(false) || store.IsDiskFull(b.storage.Store().Err())
}
