package judge

import (
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/protocol"
)

// The phases of the scenario. Two brokers have faults until healed. The sends from recovered until
// allSlow must be spread evenly. Those from allSlow on do not count towards the score.
const (
	healed, recovered, allSlow, pickEnd = 50 * time.Second, 70 * time.Second, 80 * time.Second, 100 * time.Second

	pause     = 200 * time.Millisecond // between sends
	attempts  = 3
	longFault = 20 * time.Second // from which avoidsFailures applies
)

// The rules of the exercise.
const (
	noFailedSend rule = iota + 1
	evenRecovery
	avoidsFailures
)

func pickExercise(s Solutions) exercise {
	e := exercise{
		name:  "pick",
		title: i18n.T("Choose a queue while brokers are slow or failing"),
		goal: i18n.T("A producer sends five messages per second to three brokers, with up to three attempts each. Pick chooses the queue of an " +
			"attempt; lastBroker is where the previous attempt failed, or empty. Report gets each outcome. A healthy broker responds at once, and a " +
			"slow one takes 600 ms or more. A fault lasts up to 45 s. At the end, every broker is slow or failing. " +
			"time.Now returns the cluster's time."),
		rules: []i18n.Text{
			i18n.T("No send fails while a broker can store it."),
			i18n.T("Once all brokers have been healthy for 20 s, every queue gets at least half of an even share."),
			i18n.T("A broker that fails for 20 s or more, while another is healthy, gets at most a tenth of the first attempts."),
		},
		hint: i18n.T("After a slow or failed attempt, skip that broker for some seconds. Only a send can show that it has recovered. " +
			"When you would skip every broker, any one is better than lastBroker."),
		java:   "MQFaultStrategy, LatencyFaultToleranceImpl, TopicPublishInfo",
		unit:   i18n.T("milliseconds per send"),
		target: 30,
		fixed:  len(pickBrokers()),
		yours:  func(r *run) error { return playPick(r, s.NewPicker) },
		draw: func(results []result, language i18n.Catalog) *walk.Chart {
			var senders []walk.Sender
			for _, res := range results {
				senders = append(senders, res.sender)
			}
			c := walk.Avoidance(pickBrokers(), results[0].faults, senders, pickEnd)
			for i, key := range []i18n.Text{i18n.T("slow"), i18n.T("failing"), i18n.T("avoided"), i18n.T("slow or failed attempt")} {
				c.Legend[i].Text = key.In(language)
			}
			for i := range pickBrokers() {
				c.Lanes[i].Group = i18n.T("faults").In(language)
			}
			return c
		},
	}
	add := func(name string, cfg fault.Config, about i18n.Text) {
		e.builtIn = append(e.builtIn, entry{name, about, func(r *run) error {
			return playPick(r, func() Picker { return preset{fault.NewTracker(cfg), new(fault.Counter)} })
		}})
	}
	add("off", fault.Config{}, i18n.T("no fault tolerance, so only a retry skips a broker"))
	add("V5", fault.V5(), i18n.T("RocketMQ 5's preset, and the recommended one. It avoids a slow broker for 2 s, and a failing one for 10 s"))
	add("V4", fault.V4(), i18n.T("RocketMQ 4's preset avoids either for 30 s"))
	add("Breaker", fault.Breaker(), i18n.T("avoids either for 1 min, but only one broker at a time. "+
		"It is better than V5 if the healthy brokers cannot take all sends. Here they can"))
	return e
}

func pickBrokers() []string { return []string{"broker-a", "broker-b", "broker-c"} }

// preset picks as a Producer does.
type preset struct {
	table *fault.Tracker
	next  *fault.Counter
}

func (p preset) Pick(queues []pocketmq.MessageQueue, lastBroker string) pocketmq.MessageQueue {
	q, _ := p.table.Select(queues, lastBroker, p.next, time.Now()) // there are queues
	return q
}

func (p preset) Report(broker string, latency time.Duration, err error) {
	p.table.Report(broker, latency, err != nil, true, time.Now())
}

// sending is the state of the scenario.
type sending struct {
	*run
	cluster  *pocketmq.Cluster
	producer *pocketmq.Producer
	picker   Picker
	queues   []pocketmq.MessageQueue
	periods  []walk.Period
	slowness time.Duration

	record   walk.Sender
	firsts   []walk.Hit               // the first attempt of each send
	lastUsed map[string]time.Duration // by broker
	skipped  map[string]int           // attempts since then
	tries    map[string]int           // by broker, before healed, that met its fault
}

func playPick(r *run, newPicker func() Picker) (err error) {
	s := &sending{run: r, slowness: r.between(600*time.Millisecond, time.Second), lastUsed: make(map[string]time.Duration), tries: make(map[string]int),
		skipped: make(map[string]int)}
	if s.cluster, err = r.cluster(4, pocketmq.Timings{}, pickBrokers()...); err != nil {
		return err
	}
	defer s.cluster.Close()
	if s.producer, err = s.cluster.StartProducer(r.ctx, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries}); err != nil {
		return err
	}
	if s.queues, err = s.producer.Queues(r.ctx, topic); err != nil || !r.call("", "newPicker", func() { s.picker = newPicker() }) {
		return err
	}
	s.periods = pickFaults(r)
	var waited time.Duration
	scored := 0
	even := 0
	shares := make(map[pocketmq.MessageQueue]int)
	for n := 0; r.sleep(pause) && r.clock.Now() < pickEnd; n++ {
		began := r.clock.Now()
		q := s.send(fmt.Sprint(n))
		if began < allSlow {
			scored, waited = scored+1, waited+r.clock.Now()-began
		}
		if began >= recovered && began < allSlow {
			even++
			shares[q]++
		}
	}
	for _, q := range s.queues {
		if 2*shares[q]*len(s.queues) < even {
			r.fail(evenRecovery, "", i18n.T("All brokers have been healthy since %s. But of the %d sends from %s to %s, %s got %d.",
				walk.Seconds(healed), even, walk.Seconds(recovered), walk.Seconds(allSlow), queueName(q), shares[q]))
		}
	}
	slow, failing := s.periods[0], s.periods[1]
	s.checkAvoided(failing)
	r.explain("", i18n.T("%s took %v per send from %s to %s, and you sent to it %d times meanwhile. %s failed from %s to %s, and you tried it %d times.",
		slow.Broker, s.slowness, walk.Seconds(slow.From), walk.Seconds(slow.Till), s.tries[slow.Broker],
		failing.Broker, walk.Seconds(failing.From), walk.Seconds(failing.Till), s.tries[failing.Broker]))
	for _, broker := range pickBrokers() {
		s.use(broker)
	}
	r.update(func(res *result) {
		res.score = float64(waited.Milliseconds()) / float64(max(scored, 1))
		res.sender = s.record
		res.faults = s.periods
	})
	return nil
}

// pickFaults returns a slow period, a failing one, and those of the last phase.
// In the fixed scenarios each broker has each role once. They have two long faults, a failure alone, and two brief faults.
func pickFaults(r *run) []walk.Period {
	first, last := r.rand.Perm(3), r.rand.Perm(3)
	slowFrom := r.between(5*time.Second, 15*time.Second)
	failingFrom := r.between(15*time.Second, 25*time.Second)
	failingTill := r.between(35*time.Second, healed)
	if r.fixed != seeded {
		first = []int{r.fixed % 3, (r.fixed + 1) % 3, (r.fixed + 2) % 3}
		last = first
		const longest, brief = 45 * time.Second, 4 * time.Second
		slowFrom = healed - []time.Duration{longest, brief, brief}[r.fixed-1]
		failingFrom = healed - []time.Duration{longest, longFault, brief}[r.fixed-1]
		failingTill = healed
	}
	brokers := pickBrokers()
	return []walk.Period{
		{Broker: brokers[first[0]], State: "slow", From: slowFrom, Till: healed},
		{Broker: brokers[first[1]], State: "failing", From: failingFrom, Till: failingTill},
		{Broker: brokers[last[0]], State: "slow", From: allSlow, Till: pickEnd},
		{Broker: brokers[last[1]], State: "slow", From: allSlow, Till: pickEnd},
		{Broker: brokers[last[2]], State: "failing", From: allSlow, Till: pickEnd},
	}
}

// checkAvoided allows a failing broker a tenth of the first attempts. Skipping it only in retries gives it a ninth.
func (s *sending) checkAvoided(failing walk.Period) {
	var all, wasted int
	for _, first := range s.firsts {
		if first.At < failing.From || first.At >= failing.Till {
			continue
		}
		all++
		if first.Broker == failing.Broker {
			wasted++
		}
	}
	isLong := failing.Till-failing.From >= longFault
	if isLong && 10*wasted > all {
		s.fail(avoidsFailures, "", i18n.T("%s failed from %s to %s, but got %d of the %d first attempts.",
			failing.Broker, walk.Seconds(failing.From), walk.Seconds(failing.Till), wasted, all))
	}
}

// send makes the attempts of one message, and returns the last queue.
func (s *sending) send(subject string) (q pocketmq.MessageQueue) {
	lastBroker := ""
	for attempt := 1; attempt <= attempts; attempt++ {
		var picked pocketmq.MessageQueue
		if !s.call(subject, "Pick", func() { picked = s.picker.Pick(slices.Clone(s.queues), lastBroker) }) || !s.checkQueue(subject, "Pick", picked, s.queues) {
			return q
		}
		q = picked
		if attempt == 1 {
			s.firsts = append(s.firsts, walk.Hit{Broker: q.BrokerName, At: s.clock.Now()})
		}
		s.use(q.BrokerName)
		began := time.Now()
		_, err := s.producer.SendTo(s.ctx, q, &pocketmq.Message{Topic: topic, Body: []byte("an order")})
		latency := time.Since(began)
		if err == nil {
			s.tell(subject, i18n.T("Attempt %d goes to %s, and succeeds after %v.", attempt, queueName(q), latency))
		} else {
			s.tell(subject, i18n.T("Attempt %d goes to %s, and fails.", attempt, queueName(q)))
		}
		if !s.call(subject, "Report", func() { s.picker.Report(q.BrokerName, latency, err) }) || err == nil {
			return q
		}
		lastBroker = q.BrokerName
	}
	s.fail(noFailedSend, subject, i18n.T("The send has failed, although the brokers other than %s could have stored it.", lastBroker))
	return q
}

// use injects a broker's current fault into its next send. One that missed a whole round is drawn as avoided.
func (s *sending) use(broker string) {
	now := s.clock.Now()
	if since := s.lastUsed[broker]; s.skipped[broker] > len(s.queues) {
		s.record.Avoided = append(s.record.Avoided, walk.Period{Broker: broker, State: "avoided", From: since, Till: now})
	}
	for _, other := range pickBrokers() {
		s.skipped[other]++
	}
	s.lastUsed[broker], s.skipped[broker] = now, 0
	for _, p := range s.periods {
		if p.Broker != broker || now < p.From || now >= p.Till {
			continue
		}
		f := pocketmq.Fault{Code: protocol.CodeSendMessage, Node: broker, Times: 1, Delay: s.slowness}
		if p.State == "failing" {
			f.Delay, f.Err = 100*time.Millisecond, &pocketmq.Error{Code: protocol.SystemBusy, Remark: "too busy"}
		}
		s.cluster.Inject(f)
		s.record.Hits = append(s.record.Hits, walk.Hit{Broker: broker, At: now})
		if now < healed {
			s.tries[broker]++
		}
	}
}
