package pocketmq_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var auditAttributes = map[string]string{"retention.ms": "-1", "message.type": "FIFO"}

// spreadRig has a topic with auditAttributes on broker-a, and a second broker group without it.
type spreadRig struct {
	t     *testing.T
	c     *pocketmq.Cluster
	cfg   pocketmq.ClusterConfig
	topic string
}

func newSpreadRig(t *testing.T, topic string) *spreadRig {
	r := &spreadRig{t: t, topic: topic, cfg: pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Pair(0, pocketmq.BrokerConfig{})}}
	r.c = rig.Run(t, r.cfg)
	require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1, Retention: -1, MessageType: "FIFO"}))
	added := pocketmq.BrokerGroup{Name: "broker-b"}
	require.NoError(t, r.c.AddGroup(t.Context(), added))
	r.cfg.Groups = append(r.cfg.Groups, added)
	return r
}

func (r *spreadRig) at(b *pocketmq.Broker) redialing { return redialing{r.c.Transport(), b.Addr()} }

func (r *spreadRig) attributesAt(b *pocketmq.Broker) map[string]string {
	resp, err := protocol.Call(r.t.Context(), r.at(b), &protocol.GetTopicConfigRequest{Topic: r.topic})
	require.NoError(r.t, err)
	return resp.Config.Attributes.Map()
}

func (r *spreadRig) update() {
	require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: r.topic, ReadQueues: 2}))
}

// createAt sends what mqadmin updateTopic -b does.
func (r *spreadRig) createAt(b *pocketmq.Broker, changes map[string]string) {
	_, err := protocol.Call(r.t.Context(), r.at(b), &protocol.CreateTopicRequest{Config: protocol.TopicConfig{
		Name: r.topic, ReadQueues: 1, WriteQueues: 1, Perm: protocol.PermRead | protocol.PermWrite, Attributes: protocol.AttributesOf(changes),
	}})
	require.NoError(r.t, err)
}

func TestATopicBringsItsAttributesToAnotherBrokerGroup(t *testing.T) {
	t.Parallel()
	for name, arrive := range map[string]func(*spreadRig){
		"Admin":   (*spreadRig).update,
		"mqadmin": func(r *spreadRig) { r.createAt(r.c.Master("broker-b"), nil) },
		"while the first group is down": func(r *spreadRig) {
			require.NoError(r.t, r.c.Kill("broker-a", 0))
			r.createAt(r.c.Master("broker-b"), nil)
		},
		"send": func(r *spreadRig) {
			require.NoError(r.t, r.c.Kill("broker-a", 0))
			time.Sleep(3 * time.Minute)
			_, err := rig.Producer(r.t, r.c, pocketmq.ProducerConfig{}).Send(r.t.Context(), rig.Text(r.topic, "first"))
			require.NoError(r.t, err)
		},
		"config": func(r *spreadRig) {
			rig.Stop(r.t, r.c)
			r.cfg.Topics = map[string]int{r.topic: 1}
			r.c = rig.Run(r.t, r.cfg)
			time.Sleep(15 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newSpreadRig(t, "audit")
				arrive(r)
				assert.Equal(t, auditAttributes, r.attributesAt(r.c.Master("broker-b")))
			})
		})
	}
}

func TestATopicBringsItsAttributesToABrokerOfAnotherProcess(t *testing.T) {
	t.Parallel()
	for name, topics := range map[string]map[string]int{"mqadmin": nil, "config": {"audit": 1}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newSpreadRig(t, "audit")
				b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
					Name: "broker-c", Dir: t.TempDir(), NameServers: r.c.NameServerAddrs(), Transport: r.c.Transport(), Topics: topics,
				})
				require.NoError(t, err)
				require.NoError(t, b.Start(t.Context()))
				defer b.Close()
				time.Sleep(15 * time.Second)
				if topics == nil {
					r.createAt(b, nil)
				}
				assert.Equal(t, auditAttributes, r.attributesAt(b))
			})
		})
	}
}

func TestADeadLetterTopicBringsItsRetentionToAnotherBrokerGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSpreadRig(t, message.DLQTopic("g"))
		require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.DeadLetter(errors.New("bad"))
		}})
		_, err := rig.Producer(t, r.c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "broker-b", 0), rig.Text("T", "bad"))
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		assert.Equal(t, auditAttributes, r.attributesAt(r.c.Master("broker-b")))
	})
}

func TestARequestChangesTheAttributesThatATopicBrings(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSpreadRig(t, "audit")
		for _, group := range []string{"broker-a", "broker-b"} {
			r.createAt(r.c.Master(group), map[string]string{"-message.type": "", "+queue.type": "BatchCQ"})
			assert.Equal(t, map[string]string{"retention.ms": "-1", "queue.type": "BatchCQ"}, r.attributesAt(r.c.Master(group)))
		}
	})
}

func TestATopicInheritsNothingFromADeletedOne(t *testing.T) {
	t.Parallel()
	for name, down := range map[string]bool{"all running": false, "a group misses the deletion": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newSpreadRig(t, "audit")
				r.update()
				if down {
					require.NoError(t, r.c.Kill("broker-a", 0))
					time.Sleep(3 * time.Minute)
				}
				require.NoError(t, r.c.Admin().DeleteTopic(t.Context(), "audit"))
				r.update()
				assert.Empty(t, r.attributesAt(r.c.Master("broker-b")))
			})
		})
	}
}
