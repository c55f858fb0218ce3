package replication_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const (
	replayTopic    = "replay" // the operator's groups are reset in it
	replayMessages = 5
	parentTopic    = "parent" // of the operator's lite group
	liteGroup      = "lite"
	noValue        = "none"
)

var (
	operatorTopics = []string{"made0", "made1"}
	operatorGroups = []string{"group0", "group1"}
)

// facts are the settings of one broker, such as "made0 retention". A missing one is noValue.
type facts map[string]string

// possibleFacts has the values that each fact may have. A missing one is noValue.
type possibleFacts map[string][]string

func (p possibleFacts) of(fact string) []string {
	if values, ok := p[fact]; ok {
		return values
	}
	return []string{noValue}
}

// operator changes topics and consumer groups during a history, one change at a time. A change that
// returned nil must hold at every master that serves later, and in the end at every slave. One that
// failed may take effect, or be undone, until the next change of the same fact succeeds.
type operator struct {
	*historyRun
	rnd       *rand.Rand
	admin     *pocketmq.Admin
	possible  map[string]possibleFacts // by broker group
	first     []string                 // the broker groups that have replayTopic
	revivable map[string]bool          // by fact; see deleteGroup
	wrong     bool                     // a violation was reported, so the model is void
}

// newOperator creates the topics that stay. Call it before the first fault.
func (r *historyRun) newOperator() *operator {
	o := &operator{historyRun: r, rnd: rand.New(rand.NewPCG(r.seed, 5)), admin: r.cluster.Admin(), possible: make(map[string]possibleFacts)}
	o.revivable = make(map[string]bool)
	for _, topic := range []string{replayTopic, parentTopic} {
		require.NoError(r.t, o.admin.CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1}), r.what())
	}
	for _, b := range r.everyBroker() {
		o.possible[b.Name()] = make(possibleFacts)
		if b.Role() == pocketmq.RoleMaster {
			o.first = append(o.first, b.Name())
			for range replayMessages {
				require.NoError(r.t, o.sendTo(b, replayTopic), r.what())
			}
		}
	}
	return o
}

// work makes changes until ctx ends.
func (o *operator) work(ctx context.Context) {
	changes := []func(){
		o.createTopic, o.createTopic, o.updateTopic, o.updateTopic, o.deleteTopic, o.fillTopic, o.createGroup, o.updateGroup, o.deleteGroup,
		o.bindGroup, o.setMode, o.reset, o.reset, o.subscribe, o.subscribe,
	}
	if o.grows {
		changes = append(changes, o.addGroup, o.backUp)
	}
	for ctx.Err() == nil {
		rig.Pick(o.rnd, changes)()
		select {
		case <-time.After(o.pace(time.Duration(o.rnd.Int64N(int64(time.Second))))):
		case <-ctx.Done():
		}
		o.checkMasters()
	}
}

// did adds the outcome of a change to the model of some broker groups; none stands for all.
func (o *operator) did(what string, err error, changed facts, groups ...string) {
	o.note("%s %v: %v", what, changed, err)
	for group, possible := range o.possible {
		if len(groups) > 0 && !slices.Contains(groups, group) {
			continue
		}
		for fact, value := range changed {
			values := []string{value}
			if err != nil || group == historyGroup && !o.promise.Kept { // an asynchronous master takes its last changes with it
				values = slices.Compact(slices.Sorted(slices.Values(append(values, possible.of(fact)...))))
			}
			possible[fact] = values
		}
	}
}

func (o *operator) someRetention() time.Duration {
	return rig.Pick(o.rnd, []time.Duration{-1, time.Duration(1+o.rnd.IntN(1000)) * time.Hour})
}

func (o *operator) createTopic() {
	c := pocketmq.TopicConfig{Name: rig.Pick(o.rnd, operatorTopics), ReadQueues: 1 + o.rnd.IntN(8), Retention: o.someRetention()}
	o.did("create topic", o.admin.CreateTopic(o.t.Context(), c), facts{c.Name + " queues": fmt.Sprint(c.ReadQueues), c.Name + " retention": c.Retention.String()})
}

// updateTopic changes a topic where it exists.
func (o *operator) updateTopic() {
	topic, retention := rig.Pick(o.rnd, operatorTopics), o.someRetention()
	err := o.admin.UpdateTopic(o.t.Context(), topic, pocketmq.TopicUpdate{Retention: retention})
	for _, group := range slices.Sorted(maps.Keys(o.possible)) {
		switch queues := o.possible[group].of(topic + " queues"); {
		case !slices.Contains(queues, noValue):
			o.did("update topic at "+group, err, facts{topic + " retention": retention.String()}, group)
		case len(queues) > 1:
			o.did("update topic at "+group, errors.Join(err, errors.New("it may not exist")), facts{topic + " retention": retention.String()}, group)
		}
	}
}

func (o *operator) deleteTopic() {
	topic := rig.Pick(o.rnd, operatorTopics)
	o.did("delete topic", o.admin.DeleteTopic(o.t.Context(), topic), facts{topic + " queues": noValue, topic + " retention": noValue, topic + " messages": noValue})
}

// fillTopic stores a message, which a deletion must remove and nothing else.
func (o *operator) fillTopic() {
	topic := rig.Pick(o.rnd, operatorTopics)
	for _, b := range o.everyBroker() {
		if b.Status().Writable && o.possible[b.Name()] != nil && (!o.grows || o.isRouted(b)) {
			o.did("send to "+b.Name(), o.sendTo(b, topic), facts{topic + " messages": "some"}, b.Name())
		}
	}
}

func (o *operator) createGroup() {
	c := pocketmq.GroupConfig{Name: rig.Pick(o.rnd, operatorGroups), MaxReconsume: 17 + o.rnd.IntN(1000)}
	o.did("create group", o.admin.CreateGroup(o.t.Context(), c), facts{c.Name + " retries": fmt.Sprint(c.MaxReconsume)})
}

func (o *operator) updateGroup() {
	group, retries := rig.Pick(o.rnd, operatorGroups), 17+o.rnd.IntN(1000)
	o.did("update group", o.admin.UpdateGroup(o.t.Context(), group, pocketmq.GroupUpdate{MaxReconsume: &retries}), facts{group + " retries": fmt.Sprint(retries)})
}

func (o *operator) deleteGroup() {
	group := rig.Pick(o.rnd, append([]string{liteGroup}, operatorGroups...))
	changed := facts{group + " retries": noValue, group + " wildcard": noValue, group + " pops": noValue, group + " offset": noValue}
	for _, topic := range operatorTopics {
		fact := group + " declares " + topic
		changed[fact] = noValue
		// The record of a deleted subscription goes with its consumer group. A broker that restarts afterwards
		// can copy the subscription from an outdated slave of another broker group that has no master.
		_, declared := o.possible[historyGroup][fact]
		o.revivable[fact] = o.revivable[fact] || o.grows && declared
	}
	o.did("delete group", o.admin.DeleteGroup(o.t.Context(), group), changed)
}

func (o *operator) bindGroup() {
	err := o.admin.CreateGroup(o.t.Context(), pocketmq.GroupConfig{Name: liteGroup, Lite: pocketmq.LiteGroup{Parent: parentTopic, Wildcard: true}})
	o.did("bind group", err, facts{liteGroup + " wildcard": parentTopic})
}

func (o *operator) setMode() {
	group, pop := rig.Pick(o.rnd, operatorGroups), o.rnd.IntN(2) == 0
	err := o.admin.SetConsumeMode(o.t.Context(), group, replayTopic, pocketmq.ConsumeMode{Pop: pop})
	changed := facts{group + " pops": map[bool]string{true: "yes", false: noValue}[pop]}
	o.did("set consume mode", errors.New("a broker group without the topic may still inherit it"), changed)
	o.did("set consume mode", err, changed, o.first...)
}

func (o *operator) reset() {
	group := rig.Pick(o.rnd, operatorGroups)
	if o.rnd.IntN(2) == 0 {
		o.did("skip backlog", o.admin.SkipBacklog(o.t.Context(), group, replayTopic), facts{group + " offset": fmt.Sprint(replayMessages)}, o.first...)
	} else {
		o.did("reset offsets", rig.ErrorOf(o.admin.ResetOffsets(o.t.Context(), group, replayTopic, o.begin.Add(-time.Hour))), facts{group + " offset": "0"}, o.first...)
	}
}

func (o *operator) subscribe() {
	group, topic := rig.Pick(o.rnd, operatorGroups), rig.Pick(o.rnd, operatorTopics)
	if fact := group + " declares " + topic; o.rnd.IntN(2) == 0 {
		o.did("create subscription", o.admin.CreateSubscription(o.t.Context(), group, topic), facts{fact: "yes"})
	} else {
		o.did("delete subscription", o.admin.DeleteSubscription(o.t.Context(), group, topic), facts{fact: noValue})
	}
}

// checkMasters checks every broker that serves as a master. A lease check precedes each response.
// Among several broker groups it must also accept sends: with a full disk it cannot catch up, and serves reads.
func (o *operator) checkMasters() {
	for _, b := range o.everyBroker() {
		if before := b.Status(); before.Writable && !o.wrong && (!o.grows || o.isRouted(b) && !o.mayBeUninformed(b) && o.sendTo(b, parentTopic) == nil) {
			wrong, err := o.differences(b)
			if after := b.Status(); err == nil && wrong != "" && after.Writable && after.Epoch == before.Epoch {
				o.wrong = true
				o.t.Errorf("%s: at %v the master %s/%d has %s", o.what(), o.now(), b.Name(), b.ID(), wrong)
			}
		}
	}
}

// checkAll checks all brokers once the faults have ended. Slaves get some time.
func (o *operator) checkAll() {
	o.checkMasters()
	limit := time.Now().Add(o.slack(time.Minute))
	for _, b := range o.everyBroker() {
		for wrong, err := o.differences(b); !o.wrong && (wrong != "" || err != nil); wrong, err = o.differences(b) {
			if o.wrong = time.Now().After(limit); o.wrong {
				o.t.Errorf("%s: in the end %s/%d has %s (%v)", o.what(), b.Name(), b.ID(), wrong, err)
			}
			time.Sleep(o.pace(time.Second))
		}
	}
}

// differences describes the facts of a broker that the model excludes, or returns "".
func (o *operator) differences(b *pocketmq.Broker) (string, error) {
	found, possible := make(facts), o.possible[b.Name()]
	if err := o.talkTo(b, found.read); err != nil {
		return "", err
	}
	for fact := range possible {
		if found[fact] == "" {
			found[fact] = noValue
		}
	}
	var wrong []string
	for _, fact := range slices.Sorted(maps.Keys(found)) {
		if !slices.Contains(possible.of(fact), found[fact]) && !(o.revivable[fact] && found[fact] == "yes") {
			wrong = append(wrong, fmt.Sprintf("%s = %s, not one of %v", fact, found[fact], possible.of(fact)))
		}
	}
	return strings.Join(wrong, "; "), nil
}

// read queries a broker without changing it.
func (f facts) read(ctx context.Context, conn protocol.Handler) error {
	for _, topic := range operatorTopics {
		c, err := protocol.Call(ctx, conn, &protocol.GetTopicConfigRequest{Topic: topic})
		if errors.Is(err, pocketmq.ErrNoRoute) {
			continue
		} else if err != nil {
			return err
		}
		f[topic+" queues"], f[topic+" retention"] = fmt.Sprint(c.Config.ReadQueues), topics.Retention(c.Config.Attributes).String()
		end, err := protocol.Call(ctx, conn, &protocol.GetMaxOffsetRequest{Topic: topic})
		if err != nil {
			return err
		} else if end.Offset > 0 {
			f[topic+" messages"] = "some"
		}
	}
	groups, err := protocol.Call(ctx, conn, &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	if err != nil {
		return err
	}
	for _, c := range groups.Groups {
		if bound := lite.GroupOf(c.Attributes); bound.Wildcard {
			f[c.Name+" wildcard"] = bound.Parent
		}
		if !slices.Contains(operatorGroups, c.Name) {
			continue
		}
		if c.RetryMaxTimes != protocol.DefaultGroupConfig("").RetryMaxTimes {
			f[c.Name+" retries"] = fmt.Sprint(c.RetryMaxTimes)
		}
		if c.RequestModes[replayTopic].Pop {
			f[c.Name+" pops"] = "yes"
		}
		for _, record := range c.Records {
			if record.State == protocol.SubscriptionDeclared {
				f[c.Name+" declares "+record.Topic] = "yes"
			}
		}
	}
	for _, group := range operatorGroups {
		switch at, err := protocol.Call(ctx, conn, &protocol.QueryConsumerOffsetRequest{Group: group, Topic: replayTopic, CommittedOnly: true}); {
		case err == nil:
			f[group+" offset"] = fmt.Sprint(at.Offset)
		case protocol.AsError(err).Code != protocol.QueryNotFound:
			return err
		}
	}
	return nil
}

// sendTo sends to the first queue of a topic at one broker. It creates no topic.
func (o *operator) sendTo(b *pocketmq.Broker, topic string) error {
	return o.talkTo(b, func(ctx context.Context, conn protocol.Handler) error {
		return rig.ErrorOf(protocol.Call(ctx, conn, &protocol.SendMessageRequest{
			ProducerGroup: "operator", Topic: topic, Body: []byte("x"), BornTime: time.Now(), Properties: "WAIT\x01true\x02",
		}))
	})
}

func (o *operator) talkTo(b *pocketmq.Broker, talk func(context.Context, protocol.Handler) error) error {
	ctx, cancel := context.WithTimeout(o.t.Context(), 2*time.Second)
	defer cancel()
	conn, err := o.cluster.Transport().DialBroker(ctx, protocol.Dial{Node: "operator", Addr: b.Addr()})
	if err != nil {
		return err
	}
	defer conn.Close()
	return talk(ctx, protocol.FromBrokerConn(conn))
}
