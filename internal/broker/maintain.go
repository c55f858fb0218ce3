package broker

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/store"
)

// shrinkPause limits how often a full broker rewrites its metadata.
const shrinkPause = 30 * time.Second

// metadataMaintainer returns the task that maintains the subscription records. While sends are
// refused, it also frees the space of deleted metadata.
func (b *Broker) metadataMaintainer() func(context.Context) {
	maintain := b.progress.Maintainer()
	var shrunkAt time.Time
	return func(ctx context.Context) {
		starting := func(src progress.Source) bool { return src.Down && src.Name != b.env.Name && !b.knowsSibling(src.Name) }
		if slices.ContainsFunc(b.lagSources(), starting) { // its first members may be outdated, so copy nothing yet
			return
		}
		freesSpace := time.Since(shrunkAt) >= shrinkPause && b.lacksSpace()
		if err := maintain(ctx, freesSpace); err != nil && ctx.Err() == nil {
			b.env.Log.Error("subscriptions not persisted", "err", err, risk.Unprotected())
		}
		if !freesSpace {
			return
		}
		shrunkAt = time.Now()
		if err := b.meta.Shrink(); err != nil && !store.IsDiskFull(err) { // a full disk is reported anyway
			b.env.Log.Warn("cannot rewrite the metadata files to free space; retrying later", "err", err)
		}
	}
}

// noteRefusal follows a send that was refused for lack of space. It requests the work that frees
// space outside the log: the expiry of empty lite topics, and the rewrite of the metadata.
func (b *Broker) noteRefusal() {
	b.refusedSend.Store(true)
	b.lite.NoteRefusal()
}

// lacksSpace reports whether the store is full, or a send was refused since the last call.
func (b *Broker) lacksSpace() bool {
	return b.refusedSend.Swap(false) || store.IsDiskFull(b.storage.Store().Err())
}
