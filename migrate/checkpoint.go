package migrate

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// checkpointSpace holds the checkpoints in the KV config of the target's name servers. They stand
// in for the last copies once retention or compaction has deleted them.
//
// A name server rewrites its whole KV config for each change, so a run stores all its topics in
// one bundle. A bundle has a random key and never changes, so that concurrent runs lose nothing.
// Older releases stored a JSON list of checkpoints under each topic's name.
const (
	checkpointNamespace = "POCKETMQ_MIGRATE"
	bundlePrefix        = "#" // no topic name has it
)

// checkpoint is the last copy of a source queue.
type checkpoint struct {
	Token, From, To    string // From and To are broker groups
	FromQueue, ToQueue int
	Copied             watermark
	End                int64 // of the target queue
	// Passed has, by group, the target offset below which runs have skipped finished messages.
	Passed map[string]int64 `json:",omitempty"`
}

// bundle has checkpoints by topic, with its namespace. It is stored as JSON, with zlib and base64.
type bundle map[string]revision

// revision is a version of a topic's checkpoints. The highest number in any bundle is the valid one.
type revision struct {
	Number  int64
	Streams []checkpoint
}

// checkpoints is what the name servers of a cluster have.
type checkpoints struct {
	*cluster
	latest  bundle
	bundles map[string]bundle // by key
}

// of returns the checkpoints of a topic.
func (c *checkpoints) of(topic string) []checkpoint { return c.latest[c.ns.Wrap(topic)].Streams }

func (cl *cluster) readCheckpoints(ctx context.Context) (*checkpoints, error) {
	c := &checkpoints{cl, make(bundle), make(map[string]bundle)}
	if err := cl.listKV(ctx, checkpointNamespace, c.add); err != nil {
		return nil, cl.errorf("%s: read the checkpoints: %w", cl.role, err)
	}
	return c, nil
}

// listKV calls f for the entries of each name server, one call at a time. One server must respond.
func (cl *cluster) listKV(ctx context.Context, namespace string, f func(key, value string)) error {
	ctx, cancel := context.WithTimeout(ctx, cl.cfg.Timeout)
	defer cancel()
	var mu sync.Mutex // guards f and responded
	responded := false
	err := cl.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		r, err := protocol.Call(ctx, conn, &protocol.ListKVConfigRequest{Namespace: namespace})
		mu.Lock()
		defer mu.Unlock()
		responded = responded || err == nil || rejected(err)
		if err == nil { // an empty namespace is rejected
			for key, value := range r.Table {
				f(key, value)
			}
		}
		return err
	})
	if responded {
		return nil
	}
	return err
}

// deleteKV deletes an entry where it can. A later run deletes what is left.
func (cl *cluster) deleteKV(ctx context.Context, namespace, key string) {
	_ = cl.client.TellNameServers(ctx, &protocol.DeleteKVConfigRequest{Namespace: namespace, Key: key})
}

// add skips an entry that it cannot read. The copies themselves then decide.
func (c *checkpoints) add(key, value string) {
	var b bundle
	if strings.HasPrefix(key, bundlePrefix) {
		text, err := base64.StdEncoding.DecodeString(value)
		if err == nil {
			text, err = c.codec.Inflate(text, message.FlagCompressed, maxLine)
		}
		if err != nil || json.Unmarshal(text, &b) != nil {
			return
		}
		c.bundles[key] = b
	} else if list := []checkpoint(nil); json.Unmarshal([]byte(value), &list) == nil {
		b = bundle{key: {Streams: list}}
	}
	for topic, r := range b {
		if have, ok := c.latest[topic]; !ok || r.Number > have.Number {
			c.latest[topic] = r
		}
	}
}

// save stores changed topics in a new bundle. That takes over the other topics of the bundles which
// had them, and these bundles are deleted.
func (c *checkpoints) save(ctx context.Context, changed bundle) error {
	next := make(bundle)
	var replaced []string
	for key, b := range c.bundles {
		if slices.ContainsFunc(sortedKeys(b), func(topic string) bool { return changed[topic].Number > 0 }) {
			replaced = append(replaced, key)
			for topic := range b {
				next[topic] = c.latest[topic]
			}
		}
	}
	maps.Copy(next, changed)
	text, _ := json.Marshal(next) // numbers and strings always encode
	packed, _, err := c.codec.Compress(nil, text, message.Zlib)
	if err != nil {
		return err
	}
	if err := c.putKV(ctx, checkpointNamespace, bundlePrefix+rand.Text(), base64.StdEncoding.EncodeToString(packed)); err != nil {
		return err
	}
	for _, key := range replaced {
		c.deleteKV(ctx, checkpointNamespace, key)
	}
	return nil
}

func (m *migration) saveCheckpoints(ctx context.Context) error {
	saved, err := m.target.readCheckpoints(ctx)
	if err != nil {
		return err
	}
	changed := make(bundle)
	for _, topic := range m.topics {
		old := saved.latest[m.target.ns.Wrap(topic)]
		if list := updatedCheckpoints(old.Streams, m.copiers[topic]); !reflect.DeepEqual(list, old.Streams) {
			changed[m.target.ns.Wrap(topic)] = revision{old.Number + 1, list}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	if err := saved.save(ctx, changed); err != nil {
		m.warn("no checkpoint was saved, so a run after the target has deleted the copies repeats them: %v", err)
	}
	return ctx.Err()
}

// updatedCheckpoints returns a topic's checkpoints after a run.
func updatedCheckpoints(old []checkpoint, copiers []*queueCopier) []checkpoint {
	list := slices.Clone(old)
	for _, qc := range copiers {
		c := checkpoint{qc.token, qc.from.name, qc.to.name, qc.from.id, qc.to.id, qc.copied.watermark, qc.copiesEnd, nil}
		if len(qc.skippedBelow) > 0 { // an empty map is read back as nil
			c.Passed = qc.skippedBelow
		}
		switch i := slices.IndexFunc(list, func(o checkpoint) bool { return o.To == c.To && o.ToQueue == c.ToQueue }); {
		case c.End > 0 && i >= 0:
			list[i] = c
		case c.End > 0:
			list = append(list, c)
		case i >= 0 && list[i].Token == c.Token: // the target has deleted all copies
			list[i].Passed = c.Passed
		}
	}
	return list
}
