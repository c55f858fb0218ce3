package chaos

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// identity is equal for a message and its copies.
type identity struct {
	topic, key string
	checksum   uint32 // of the body, if there is no unique key
}

func identify(topic, uniqKey string, body []byte) identity {
	if uniqKey == "" {
		return identity{topic: strings.Clone(topic), checksum: crc32.ChecksumIEEE(body)}
	}
	return identity{topic: strings.Clone(topic), key: strings.Clone(uniqKey)}
}

// item is one message of a request.
type item struct {
	identity
	props string
	body  []byte
}

// content is a checksum of the body and the keys.
func (it item) content() uint32 {
	keys, _ := message.Property(it.props, message.PropKeys)
	return crc32.Update(crc32.ChecksumIEEE(it.body), crc32.IEEETable, []byte(keys))
}

func itemsOf(topic, props string, body []byte, batch bool) (items []item) {
	add := func(props string, body []byte) {
		key, _ := message.Property(props, message.PropUniqKey)
		items = append(items, item{identify(topic, key, body), props, body})
	}
	if !batch {
		add(props, body)
		return items
	}
	for it, err := range message.BatchItems(body) {
		if err != nil {
			return nil // the handler refuses the batch
		}
		add(string(it.Properties), it.Body)
	}
	return items
}

// topic is the state of one topic, over all brokers.
type topic struct {
	count      int
	plan       map[int]kinds // of the current range
	checked    bool          // the current range has had its early check
	duplicated bool          // some message has a duplicate, or the first ones get none
	messages   map[identity]*tracked
	failed     map[uint32]*tracked       // by content: those whose send was failed
	marks      map[message.Queue][]*mark // sorted by offset
}

// tracked is a message with a number.
type tracked struct {
	identity
	number  int
	content uint32 // see item.content
	label   string // how a reader recognizes it

	// Engine.mu guards the rest.
	faults   kinds         // not injected yet
	served   bool          // an attempt may have stored it
	entered  bool          // it is in a queue
	failed   bool          // its last attempt has not succeeded
	session  *node.Session // of that attempt
	restarts int           // run.restarts at that attempt
	queue    message.Queue // the first that it has entered

	reached    kinds // injected faults that the application has met
	unrepeated kinds // the injected failure, until the send is repeated
}

// send injects the faults of a send. Those of the queues follow in Entering.
func (r *run) send(ctx context.Context, b Broker, s *node.Session, q *protocol.SendMessageRequest, serve inject.ServeFunc) (any, error) {
	env := b.Env()
	if !q.Oneway {
		if err := r.awaitRestart(ctx, b, s); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	if _, transaction := message.Property(q.Properties, message.PropTransactionPrepared); transaction || isRequest(q) || q.Oneway {
		r.noRetries[s] = true
	}
	var msgs []*tracked
	if !message.HoldsCopies(q.Topic) && !message.IsSystemTopic(q.Topic, env.Cluster, env.Name) {
		msgs = r.trackLocked(s, q)
	}
	if q.Shared && slices.ContainsFunc(msgs, func(m *tracked) bool { return m.faults != 0 }) {
		r.mu.Unlock()
		return nil, sharedsend.ForFault() // the messages keep their numbers and faults
	}
	victim, failure := takeFailure(msgs)
	if failure != 0 {
		for _, m := range msgs {
			r.topics[q.Topic].failed[m.content] = m
		}
	}
	r.mu.Unlock()

	switch {
	case failure != 0 && r.cfg.OwnFaults():
		if r.spec.named {
			r.report(b, victim, failure, "was spared, because the test has injected faults of its own")
		}
		failure = 0
	case failure == busy:
		r.noteFailure(victim, busy)
		r.report(b, victim, busy, "was refused once, because the broker was busy%s", withBatch(len(msgs)))
		code := protocol.SystemError // several official clients do not retry SystemBusy
		if r.spec.named {
			code = protocol.SystemBusy
		}
		return nil, protocol.Errorf(code, "broker busy, start flow control for a while (injected by chaos): repeat the send")
	case failure.has(disconnect|restart) && r.interrupt(ctx, b, s, victim, failure):
		return nil, protocol.Errorf(protocol.SystemError, "the connection has broken (injected by chaos): repeat the send")
	}
	r.update(msgs, func(m *tracked) {
		if m.served {
			r.copies[m.identity]++
		}
	}, func(m *tracked) { m.served = true })
	resp, err := serve(ctx, q)
	if err != nil {
		return resp, err
	}
	if failure == lostResponse {
		r.noteFailure(victim, lostResponse)
		r.report(b, victim, lostResponse, "was stored, but its producer got an error in place of the response%s. A repeated send stores it again",
			withBatch(len(msgs)))
		if r.spec.named {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return nil, protocol.Errorf(protocol.SystemError, "the response is lost (injected by chaos): the message may be stored")
	}
	check := false
	r.update(msgs, func(m *tracked) { check, m.faults, m.failed = m.faults.has(earlyCheck), m.faults&^earlyCheck, false })
	if check {
		r.checkEarly(ctx, b, s, msgs[0], resp.(*protocol.SendMessageResponse))
	}
	return resp, nil
}

func isRequest(q *protocol.SendMessageRequest) bool {
	_, ok := message.Property(q.Properties, message.PropReplyToClient)
	return ok
}

// noteFailure precedes the failure of a send, and so its repetition.
func (r *run) noteFailure(m *tracked, k kinds) {
	r.update([]*tracked{m}, func(m *tracked) { m.unrepeated = k })
}

// update applies one change after the other to all msgs, which may list a message twice.
func (r *run) update(msgs []*tracked, changes ...func(*tracked)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, change := range changes {
		for _, m := range msgs {
			change(m)
		}
	}
}

// trackLocked returns the messages of a send. It leaves out new ones after lastNumber, unless
// they share the request with an earlier one.
func (r *run) trackLocked(s *node.Session, q *protocol.SendMessageRequest) (msgs []*tracked) {
	t := r.topics[q.Topic]
	if t == nil {
		t = &topic{
			duplicated: r.spec.deliversOnce(),
			messages:   make(map[identity]*tracked), failed: make(map[uint32]*tracked), marks: make(map[message.Queue][]*mark),
		}
		r.topics[strings.Clone(q.Topic)] = t
	}
	open := t.count < lastNumber
	outageSince := func(m *tracked) bool { return r.broken[m.session] || r.broken[s] || m.restarts != r.restarts }
	for _, it := range itemsOf(q.Topic, q.Properties, q.Body, q.Batch) {
		// Java reuses the key when a Message is sent again. An outage may have lost a response.
		if m := t.messages[it.identity]; m != nil && (m.failed || m.session != s && outageSince(m)) {
			msgs = append(msgs, m)
		} else if m := t.failed[it.content()]; m != nil && m.failed { // the application has built it again
			delete(t.failed, m.content)
			m.reached, m.unrepeated = m.reached|m.unrepeated, 0
			again := *m
			again.identity = it.identity
			again.served = false
			m.faults = 0
			msgs = append(msgs, &again)
		} else if open {
			msgs = append(msgs, t.add(r.spec, q, it))
		}
	}
	for _, m := range slices.Backward(msgs) {
		t.messages[m.identity] = m
		m.failed = true
		m.session = s
		m.restarts = r.restarts
		m.unrepeated = 0
	}
	return msgs
}

// add gives a message its number and its faults.
func (t *topic) add(spec Spec, q *protocol.SendMessageRequest, it item) *tracked {
	t.count++
	if first, _ := rangeOf(t.count); first == t.count && first <= lastNumber {
		t.plan, t.checked = spec.plan(q.Topic, first), false
	}
	m := &tracked{identity: it.identity, number: t.count, content: it.content(), faults: t.plan[t.count]}
	property := func(name string) string {
		value, _ := message.Property(it.props, name)
		return value
	}
	const maxLabel = 40
	if keys := strings.TrimSpace(property(message.PropKeys)); keys != "" {
		m.label = fmt.Sprintf(" (key %q)", truncate.To(keys, maxLabel))
	} else if q.SysFlag&message.FlagCompressed == 0 {
		m.label = fmt.Sprintf(" (body %#q)", truncate.To(string(it.body), maxLabel))
	}
	switch {
	case q.Oneway, isRequest(q):
		m.faults &^= sendFailure
	case !q.Batch && strings.EqualFold(property(message.PropTransactionPrepared), "true"):
		// An unknown outcome would stay open until a check, and only SystemBusy is a certain one.
		m.faults &^= sendFailure &^ busy
		if !spec.named {
			m.faults &^= busy
		}
		if !t.checked && property(message.PropCheckImmunityTime) == "" {
			t.checked, m.faults = true, m.faults|spec.kinds&earlyCheck
		}
	case it.key == "" && !q.Batch, // the broker would give each attempt another key
		property(message.PropTimerDelaySec)+property(message.PropTimerDelayMs)+property(message.PropTimerDeliverMs) != "": // a recall could miss one
		m.faults &^= lostResponse
	}
	return m
}

// takeFailure returns the failure of a request. A batch gets only one, and busy before the others.
func takeFailure(msgs []*tracked) (victim *tracked, failure kinds) {
	for _, m := range msgs {
		if k := m.faults & sendFailure; k != 0 && (failure == 0 || k < failure) {
			victim, failure = m, k
		}
		m.faults &^= sendFailure
	}
	return victim, failure
}

func withBatch(messages int) string {
	if messages == 1 {
		return ""
	}
	return fmt.Sprintf(" (with its batch of %d)", messages)
}

// checkEarly checks a transaction before its producer gets the response. To the application,
// that is a local transaction that stalls at its start.
func (r *run) checkEarly(ctx context.Context, b Broker, s *node.Session, m *tracked, resp *protocol.SendMessageResponse) {
	_, position, err := message.ParseOffsetMsgID(resp.MsgID)
	if err != nil {
		return
	}
	outcome := ""
	if b.CheckTransaction(ctx, position, s) == 0 {
		outcome = ". No producer responded in time"
	} else {
		r.update([]*tracked{m}, func(m *tracked) { m.reached |= earlyCheck })
	}
	r.report(b, m, earlyCheck, "had its transaction checked twice before the local transaction had a result%s", outcome)
}
