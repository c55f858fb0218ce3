package pocketmq_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// lagScene is a cluster in which the consumer group g reads topics of two queues.
type lagScene struct {
	*testing.T
	c *pocketmq.Cluster
}

// topic creates or changes a topic on the broker groups named.
func (s lagScene) topic(name string, queues int, brokers ...string) {
	require.NoError(s, s.c.Admin().CreateTopic(s.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: queues, Brokers: brokers}))
}

// send spreads n messages evenly over a topic's queues.
func (s lagScene) send(topic string, n int) {
	p := rig.Producer(s, s.c, pocketmq.ProducerConfig{})
	for i := range n {
		_, err := p.Send(s.Context(), &pocketmq.Message{Topic: topic, Tag: "other", Body: []byte(strconv.Itoa(i))})
		require.NoError(s, err)
	}
	require.NoError(s, p.Close())
}

func (s lagScene) start(cfg pocketmq.ConsumerConfig, topics ...string) *pocketmq.Consumer {
	cfg.Group = "g"
	if cfg.Handler == nil {
		cfg.Handler = new(rig.Inbox).Handler("")
	}
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = rig.All(topics...)
	}
	return rig.Consumer(s, s.c, cfg)
}

// deploy runs a consumer until it has consumed eight new messages of each topic.
func (s lagScene) deploy(topics ...string) *pocketmq.Consumer {
	co := s.start(pocketmq.ConsumerConfig{}, topics...)
	for _, topic := range topics {
		s.send(topic, 8)
	}
	mqtest.WaitConsumed(s, s.c, "g")
	return co
}

func (s lagScene) stop(co interface{ Close() error }) { require.NoError(s, co.Close()) }

func (s lagScene) kill(group string) {
	require.NoError(s, s.c.Kill(group, s.c.Master(group).ID()))
}

func (s lagScene) restart(group string) {
	s.kill(group)
	require.NoError(s, s.c.Restart(s.Context(), group, 0))
}

// assign sends 6 messages to OLD, and consumes the 3 in its first queue without a subscription.
func (s lagScene) assign() *pocketmq.PullConsumer {
	s.send("OLD", 6)
	co, err := s.c.StartPullConsumer(s.Context(), pocketmq.PullConsumerConfig{Group: "g"})
	require.NoError(s, err)
	require.NoError(s, co.Assign(s.Context(), rig.Queue("OLD", "broker-a", 0)))
	for n := 0; n < 3; {
		msgs, err := co.Poll(s.Context())
		require.NoError(s, err)
		n += len(msgs)
	}
	require.NoError(s, co.Commit(s.Context()))
	return co
}

// leaveOld leaves a stopped group that has moved from T and OLD to T. It lags by 4.
func (s lagScene) leaveOld() {
	s.stop(s.deploy("T", "OLD"))
	s.stop(s.deploy("T"))
	s.send("OLD", 10)
	s.send("T", 4)
}

func (s lagScene) api(path string, into any) {
	con, err := console.New(s.c, console.Config{})
	require.NoError(s, err)
	w := httptest.NewRecorder()
	con.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/api/"+path, nil))
	require.Equal(s, http.StatusOK, w.Code, w.Body.String())
	require.NoError(s, json.Unmarshal(w.Body.Bytes(), into))
}

// shownLag is a group's lag in one view.
type shownLag struct {
	Lag     int64
	Unknown bool
}

// shown returns the lag of g in Prometheus, in the console's overview and on its group page.
func (s lagScene) shown() (exported, overview, page shownLag) {
	scrape := httptest.NewRecorder()
	prometheus.Handler(s.c).ServeHTTP(scrape, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, m := range regexp.MustCompile(`(?m)^(\w+)\{.*consumer_group="g".*\} (\d+)$`).FindAllStringSubmatch(scrape.Body.String(), -1) {
		switch n, _ := strconv.ParseInt(m[2], 10, 64); m[1] {
		case "rocketmq_consumer_lag_messages":
			exported.Lag += n
		case "pocketmq_consumer_lag_unknown":
			exported.Unknown = n == 1
		}
	}
	type entry struct {
		Name, LagUnknown string
		Lag              int64
		Queues           []struct{ Lag int64 }
	}
	var list struct{ Groups []entry }
	s.api("overview", &list)
	require.Len(s, list.Groups, 1)
	var group entry
	s.api("groups/g", &group)
	for _, q := range group.Queues {
		group.Lag += q.Lag
	}
	return exported, shownLag{list.Groups[0].Lag, list.Groups[0].LagUnknown != ""}, shownLag{group.Lag, group.LagUnknown != ""}
}

func TestEveryViewOfLagAgrees(t *testing.T) {
	t.Parallel()
	failover := []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}
	two := groups("broker-a", "broker-b")
	broadcasting := pocketmq.ConsumerConfig{Model: pocketmq.Broadcasting}
	for name, tt := range map[string]struct {
		groups  []pocketmq.BrokerGroup
		do      func(s lagScene)
		lag     int64 // the known part
		unknown error // of Admin.Lag
	}{
		"running": {groups: two, do: func(s lagScene) { s.deploy("T") }},
		"stopped": {groups: two, lag: 8, do: func(s lagScene) { s.stop(s.deploy("T")); s.send("T", 8) }},
		"left a topic": {do: func(s lagScene) {
			s.stop(s.deploy("T", "OLD"))
			s.deploy("T")
			s.send("OLD", 10)
		}},
		"left a topic in a rolling deployment": {do: func(s lagScene) {
			s.deploy("T")
			s.start(pocketmq.ConsumerConfig{}, "T")
			s.stop(s.start(pocketmq.ConsumerConfig{}, "OLD"))
			s.send("OLD", 10)
		}},
		"unsubscribed and stopped": {groups: two, do: func(s lagScene) {
			co := s.deploy("T", "OLD")
			require.NoError(s, co.Unsubscribe(s.Context(), "OLD"))
			s.stop(co)
			s.send("OLD", 10)
		}},
		"unsubscribed from the last topic": {lag: 10, do: func(s lagScene) {
			s.stop(s.deploy("OLD"))
			co, err := s.c.StartSimpleConsumer(s.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("OLD")})
			require.NoError(s, err)
			require.NoError(s, co.Unsubscribe(s.Context(), "OLD"))
			s.send("OLD", 10)
		}},
		"left a topic and stopped": {groups: two, lag: 4, do: lagScene.leaveOld},
		"left a topic, restart": {lag: 4, do: func(s lagScene) {
			s.leaveOld()
			time.Sleep(6 * time.Second) // offsets are saved
			s.restart("broker-a")
		}},
		"left a topic, failover": {groups: failover, lag: 4, do: func(s lagScene) {
			s.leaveOld()
			time.Sleep(15 * time.Second) // slaves copy the offsets
			s.kill("broker-a")
			_, err := s.c.WaitInSync(s.Context(), "broker-a")
			require.NoError(s, err)
			time.Sleep(time.Second)
		}},
		"left a topic, settings replaced": {lag: 4, do: func(s lagScene) {
			s.leaveOld()
			require.NoError(s, s.c.Admin().CreateGroup(s.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 3}))
		}},
		"moved to another broker and back": {groups: two, lag: 4, do: func(s lagScene) {
			s.topic("A", 2, "broker-a")
			s.topic("B", 2, "broker-b")
			for _, topic := range []string{"A", "B", "A"} {
				s.stop(s.deploy(topic))
			}
			s.send("A", 4)
			s.send("B", 10)
		}},
		"too many topics to save": {lag: 4, do: func(s lagScene) {
			s.stop(s.deploy("T"))
			member := protocol.ConsumerData{Group: "g", Model: protocol.Clustering}
			for i := range 300 {
				member.Subscriptions = append(member.Subscriptions, protocol.Subscription{Topic: "U" + strconv.Itoa(i)})
			}
			conn := rig.Dial(s, s.c, "broker-a")
			_, err := conn.Heartbeat(s.Context(), &protocol.HeartbeatRequest{ClientID: "many", Consumers: []protocol.ConsumerData{member}})
			require.NoError(s, err)
			s.stop(conn)
			s.send("T", 4)
		}},
		"left a topic just before a failover": {groups: failover, lag: 4, do: func(s lagScene) {
			s.stop(s.start(pocketmq.ConsumerConfig{}, "T", "OLD"))
			time.Sleep(15 * time.Second)
			s.stop(s.start(pocketmq.ConsumerConfig{}, "T"))
			s.send("OLD", 10)
			s.send("T", 4)
			synctest.Wait()
			s.kill("broker-a")
			_, err := s.c.WaitInSync(s.Context(), "broker-a")
			require.NoError(s, err)
			time.Sleep(time.Second)
		}},
		"queues added":   {lag: 12, do: func(s lagScene) { s.stop(s.deploy("T")); s.topic("T", 4); s.send("T", 12) }},
		"queues removed": {lag: 3, do: func(s lagScene) { s.stop(s.deploy("T")); s.topic("T", 1); s.send("T", 3) }},
		"broker group added": {lag: 12, do: func(s lagScene) {
			s.stop(s.deploy("T"))
			require.NoError(s, s.c.AddGroup(s.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
			s.topic("T", 2)
			s.send("T", 12)
		}},
		"no commit before a crash": {lag: 6, do: func(s lagScene) {
			s.stop(s.start(pocketmq.ConsumerConfig{}, "T"))
			s.restart("broker-a")
			s.send("T", 6)
		}},
		"offset set in one queue": {groups: two, lag: 7, do: func(s lagScene) {
			s.send("T", 8)
			require.NoError(s, s.c.Admin().CreateGroup(s.Context(), pocketmq.GroupConfig{Name: "g"}))
			require.NoError(s, s.c.Admin().SetOffset(s.Context(), "g", rig.Queue("T", "broker-a", 0), 1))
		}},
		"assigned queues after a subscription": {lag: 3, do: func(s lagScene) {
			s.stop(s.deploy("T"))
			s.stop(s.assign())
			s.send("OLD", 6)
		}},
		"one assigned queue": {do: func(s lagScene) { s.assign() }},
		"one assigned queue, restart": {do: func(s lagScene) {
			s.stop(s.assign())
			time.Sleep(6 * time.Second) // offsets are saved
			s.restart("broker-a")
		}},
		"assigned next to a subscriber": {lag: 2, do: func(s lagScene) { s.deploy("T"); s.assign(); s.send("OLD", 4) }},
		"assigned next to a subscriber, both stopped": {lag: 2, do: func(s lagScene) {
			subscriber := s.deploy("T")
			co := s.assign()
			s.stop(subscriber)
			s.stop(co)
			s.send("OLD", 4)
		}},
		"assigned, then subscribed to another topic": {do: func(s lagScene) { s.stop(s.assign()); s.deploy("T"); s.send("OLD", 4) }},
		"broadcasting, and a member has not pulled": {unknown: pocketmq.ErrNotFound, do: func(s lagScene) {
			s.start(broadcasting, "T")
			s.send("T", 8)
			member := protocol.ConsumerData{Group: "g", Model: protocol.Broadcasting, Subscriptions: []protocol.Subscription{{Topic: "T"}}}
			_, err := rig.Dial(s, s.c, "broker-a").Heartbeat(s.Context(), &protocol.HeartbeatRequest{ClientID: "idle", Consumers: []protocol.ConsumerData{member}})
			require.NoError(s, err)
		}},
		"skipped by tag": {do: func(s lagScene) {
			s.start(pocketmq.ConsumerConfig{Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("wanted")}})
			time.Sleep(time.Second)
			s.send("T", 8)
			time.Sleep(5 * time.Second)
		}},
		"skipped by SQL": {do: func(s lagScene) {
			s.start(pocketmq.ConsumerConfig{Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("a > 1")}})
			time.Sleep(time.Second)
			s.send("T", 8)
			time.Sleep(5 * time.Second)
		}},
		"skipped by a filter with POP": {do: func(s lagScene) {
			s.start(pocketmq.ConsumerConfig{Pop: true, Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("wanted")}})
			time.Sleep(time.Second)
			s.send("T", 8)
			time.Sleep(5 * time.Second)
		}},
		"popped and acknowledged out of order": {lag: 1, do: func(s lagScene) {
			co, err := s.c.StartSimpleConsumer(s.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T")})
			require.NoError(s, err)
			s.send("T", 8)
			var got []*pocketmq.ReceivedMessage
			for len(got) < 8 {
				msgs, err := co.Receive(s.Context(), 8, time.Hour)
				require.NoError(s, err)
				got = append(got, msgs...)
			}
			require.NoError(s, co.Ack(s.Context(), got[1:]...))
		}},
		"retries are due": {lag: 4, do: func(s lagScene) {
			co := s.start(pocketmq.ConsumerConfig{Handler: func(context.Context, []*pocketmq.MessageExt) error { return errors.New("no") }}, "T")
			s.send("T", 4)
			time.Sleep(time.Second)
			s.stop(co)
			time.Sleep(time.Minute)
		}},
		"retention": {
			groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{Retention: time.Minute}}},
			lag:    2, do: func(s lagScene) {
				s.stop(s.deploy("T"))
				s.topic("T", 4)
				s.send("T", 8)
				time.Sleep(10 * time.Minute)
				s.send("T", 2)
			},
		},
		"broadcasting": {groups: two, do: func(s lagScene) {
			s.start(broadcasting, "T")
			s.start(broadcasting, "T")
			s.send("T", 8)
		}},
		"broadcasting and stopped": {unknown: pocketmq.ErrNotFound, do: func(s lagScene) {
			s.stop(s.start(broadcasting, "T"))
			s.send("T", 8)
		}},
		"one of two brokers is down": {groups: two, lag: 4, unknown: pocketmq.ErrUnreachable, do: func(s lagScene) {
			s.stop(s.deploy("T"))
			s.send("T", 8)
			s.kill("broker-b")
		}},
		"the topic's only broker is down": {groups: two, unknown: pocketmq.ErrUnreachable, do: func(s lagScene) {
			s.topic("B", 2, "broker-b")
			s.stop(s.deploy("B"))
			s.kill("broker-b")
		}},
		"only a slave runs": {groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, unknown: pocketmq.ErrUnreachable, do: func(s lagScene) {
			s.stop(s.deploy("T"))
			s.kill("broker-a")
		}},
		"all brokers are down": {unknown: pocketmq.ErrUnreachable, do: func(s lagScene) { s.stop(s.deploy("T")); s.kill("broker-a") }},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Groups: tt.groups, Topics: map[string]int{"T": 2, "OLD": 2}})}
				tt.do(s)
				synctest.Wait()
				want := shownLag{tt.lag, tt.unknown != nil}
				exported, overview, page := s.shown()
				assert.Equal(t, want, exported, "Prometheus")
				assert.Equal(t, want, overview, "the console's overview")
				assert.Equal(t, want, page, "the console's group page")
				if tt.unknown == nil {
					assert.Equal(t, tt.lag, toolLag(t, s.c, "g"), "mqadmin")
					assert.Equal(t, tt.lag, agreedLag(t, s.c, "g"))
					return
				}
				queues, err := s.c.Admin().Lag(t.Context(), "g")
				require.ErrorIs(t, err, tt.unknown)
				for _, q := range queues {
					tt.lag -= q.Lag
				}
				assert.Zero(t, tt.lag, "Admin.Lag returns the known part")
				st, _ := s.c.Admin().Group(t.Context(), "g")
				assert.NotEmpty(t, st.LagUnknown, "Admin.Group")
				assert.NotEmpty(t, mergedGroup(t, s.c, "g").LagUnknown, "WaitGroup")
				for b := range s.c.Brokers() {
					if st, ok := b.Group("g"); ok {
						assert.NotEmpty(t, st.LagUnknown, "Broker.Group")
					}
				}
				assert.ErrorIs(t, waitConsumedFor(s.c, "g", time.Second), context.DeadlineExceeded)
			})
		})
	}
}

func TestLagInANamespace(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"dev%T": 2, "T": 2}})}
		s.stop(s.start(pocketmq.ConsumerConfig{Namespace: "dev"}, "T"))
		s.send("dev%T", 4)
		s.send("T", 6)
		assert.EqualValues(t, 4, agreedLag(t, s.c, "dev%g"))
		admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{Namespace: "dev", NameServers: s.c.NameServerAddrs(), Transport: over})
		require.NoError(t, err)
		require.NoError(t, admin.Start(t.Context()))
		defer s.stop(admin)
		queues, err := admin.Lag(t.Context(), "g")
		require.NoError(t, err)
		require.Len(t, queues, 2)
		assert.Equal(t, []any{rig.Queue("T", "broker-a", 1), int64(2)}, []any{queues[1].Queue, queues[1].Lag})
	})
}

func TestLagIsKnownWhileAnUnrelatedBrokerIsDown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b")})}
		s.topic("A", 2, "broker-a")
		s.stop(s.deploy("A"))
		s.kill("broker-b")
		synctest.Wait()
		queues, err := s.c.Admin().Lag(t.Context(), "g")
		require.NoError(t, err)
		assert.Len(t, queues, 2)
		assert.Empty(t, s.c.UnknownLag())
		assert.NoError(t, waitConsumedFor(s.c, "g", time.Second))
	})
}

func TestDeletedGroupHasNoLag(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}})}
		s.stop(s.deploy("T"))
		require.NoError(t, s.c.Admin().DeleteGroup(t.Context(), "g"))
		assert.Zero(t, agreedLag(t, s.c, "g"))
		assert.Empty(t, mergedGroup(t, s.c, "g").Queues)
	})
}

func TestSeparateBrokersLearnTheGroupsOfEachOther(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 2, "OLD": 2}})}
		s.stop(s.deploy("T", "OLD"))
		s.stop(s.deploy("T"))
		b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: "broker-b", Dir: t.TempDir(), NameServers: s.c.NameServerAddrs(), Transport: over})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		defer s.stop(b)
		s.topic("T", 2)
		s.topic("OLD", 2)
		s.send("T", 12)
		s.send("OLD", 8)
		time.Sleep(6 * time.Second)
		assert.Equal(t, []pocketmq.GroupMetrics{{Group: "g", Topic: "T", Lag: 6, Ready: 6, LagAge: 6 * time.Second, ReadyAge: 6 * time.Second}}, b.Metrics().Groups)
		assert.Contains(t, s.c.UnknownLag()["g"], "broker-b")
		assert.Contains(t, mergedGroup(t, s.c, "g").LagUnknown, "broker-b")
		for id := range 2 {
			q := rig.Queue("T", "broker-a", id)
			require.NoError(t, s.c.Admin().SetOffset(t.Context(), "g", q, 11))
		}
		assert.ErrorContains(t, waitConsumedFor(s.c, "g", time.Second), "its lag is 6")
		s.stop(s.deploy("T"))

		s.kill("broker-a")
		time.Sleep(time.Minute)
		queues, err := s.c.Admin().Lag(t.Context(), "g")
		require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.ErrorContains(t, err, "broker-a")
		assert.Len(t, queues, 2)
	})
}

func TestWaitConsumedAfterACrashCoversQueuesWithoutACommit(t *testing.T) {
	t.Parallel()
	for round := range testenv.Size(4, 200) {
		synctest.Test(t, func(t *testing.T) {
			s := lagScene{t, rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 8}})}
			var got rig.Inbox
			s.start(pocketmq.ConsumerConfig{Handler: got.Handler("")}, "T")
			p := rig.Producer(t, s.c, pocketmq.ProducerConfig{})
			for i, body := range []string{"first", "second"} {
				_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", (round+i*(1+round/8))%8), rig.Text("T", "%s", body))
				require.NoError(t, err)
				if i == 1 { // without the heartbeat that Cluster.WaitConsumed requests
					st := mergedGroup(t, s.c, "g")
					require.Len(t, st.Queues, 8)
				}
				require.NoError(t, waitConsumedFor(s.c, "g", 5*time.Minute))
				require.Contains(t, strings.Join(got.Bodies(), " "), body, "round %d", round)
				if i == 0 {
					time.Sleep(time.Duration(round%7) * time.Second)
					s.restart("broker-a")
				}
			}
		})
	}
}
