package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/protocol"
)

// Server is a gRPC endpoint with one broker, named broker-a.
type Server struct {
	Conn      grpc.ClientConnInterface
	Endpoint  *pb.Endpoints
	Transport protocol.Transport
	Broker    string // its address, at which the topics and groups are created
	// Lag is how long the effect of a call may take to show in the next one.
	Lag         time.Duration
	Concurrency int // of scenarios; -1 = all
}

// Run runs the scenarios whose names match.
func Run(ctx context.Context, s Server, match func(name string) bool) (differential.Outcomes, error) {
	all, err := readScenarios()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(sc *scenario) bool { return !match(sc.name) })
	if len(all) == 0 {
		return nil, nil
	}
	if err := create(ctx, s, all); err != nil {
		return nil, fmt.Errorf("create the topics and groups: %w", err)
	}
	time.Sleep(5 * s.Lag)
	var mu sync.Mutex // guards outcomes
	var running errgroup.Group
	outcomes := make(differential.Outcomes)
	running.SetLimit(s.Concurrency)
	for _, sc := range slices.Backward(all) { // the slow transactions first
		running.Go(func() error {
			lines, err := sc.run(ctx, s)
			mu.Lock()
			defer mu.Unlock()
			outcomes[sc.name] = lines
			return err
		})
	}
	return outcomes, running.Wait()
}

func create(ctx context.Context, s Server, all []*scenario) error {
	topics, groups := new(protocol.CreateTopicListRequest), new(protocol.UpdateGroupListRequest)
	for _, sc := range all {
		t, g := sc.configs()
		topics.Configs, groups.Configs = append(topics.Configs, t...), append(groups.Configs, g...)
	}
	broker, err := s.Transport.DialBroker(ctx, protocol.Dial{Addr: s.Broker})
	if err != nil {
		return err
	}
	defer broker.Close()
	if _, err = broker.CreateTopicList(ctx, topics); err == nil {
		_, err = broker.UpdateGroupList(ctx, groups)
	}
	return err
}

func (sc *scenario) configs() (topics []protocol.TopicConfig, groups []protocol.GroupConfig) {
	topic := protocol.TopicConfig{Name: sc.unique("T"), ReadQueues: 1, WriteQueues: 1, Perm: protocol.PermRead | protocol.PermWrite,
		Attributes: protocol.AttributesOf(map[string]string{"+message.type": "NORMAL"})}
	group := protocol.DefaultGroupConfig(sc.unique("G"))
	otherTopic, otherGroup := topic, protocol.DefaultGroupConfig(sc.unique("H"))
	otherTopic.Name = sc.unique("U")
	for name, value := range sc.options {
		switch name {
		case "type":
			topic.Attributes = protocol.AttributesOf(map[string]string{"+message.type": value})
			if value == "" {
				topic.Attributes = protocol.AttributesOf(nil)
			}
		case "lite":
			topic.Attributes = protocol.AttributesOf(map[string]string{"+message.type": "LITE"})
			group.Attributes["+lite.bind.topic"] = topic.Name
			if value == "both" {
				otherTopic.Attributes, otherGroup.Attributes["+lite.bind.topic"] = topic.Attributes, topic.Name
			}
		case "queues":
			topic.ReadQueues, topic.WriteQueues = must(strconv.Atoi(value)), must(strconv.Atoi(cmp.Or(sc.options["write"], value)))
		case "write":
			topic.WriteQueues = must(strconv.Atoi(value))
		case "perm":
			topic.Perm = protocol.Perm(must(strconv.Atoi(value)))
		case "fifo":
			group.ConsumeMessageOrderly = true
		case "disabled":
			group.ConsumeEnable = false
		case "retries":
			group.RetryMaxTimes = must(strconv.Atoi(value))
		case "backoff":
			group.RetryPolicy = &protocol.RetryPolicy{Type: protocol.RetryCustomized, Customized: &protocol.CustomizedRetry{Next: []int64{500, 4000}}}
			if value == "exponential" {
				group.RetryPolicy = &protocol.RetryPolicy{Type: protocol.RetryExponential,
					Exponential: &protocol.ExponentialRetry{Initial: 2000, Max: 8000, Multiplier: 2}}
			}
		default:
			if !strings.HasPrefix(name, "lite.") {
				panic("unknown option " + name)
			}
			group.Attributes["+"+name] = sc.words(value)[0]
		}
	}
	if sc.mentions("U") {
		topics = append(topics, otherTopic)
	}
	if sc.mentions("H") {
		groups = append(groups, otherGroup)
	}
	return append(topics, topic), append(groups, group)
}

// run is a running scenario.
type run struct {
	*scenario
	server  Server
	stub    pb.MessagingServiceClient
	ctx     context.Context // ends the streams
	clients map[string]*client
	readers sync.WaitGroup // of the streams
	sent    int
	known   map[string]*known // by short ID, such as m1
	latest  string
}

// known is what the responses have told of a message.
type known struct {
	transactionID, recallHandle string
	liteTopic                   *string
	handles                     []string // the oldest first
}

// call is one step.
type call struct {
	*run
	*client
	ctx      context.Context // has the headers
	deadline time.Duration   // 0 = the verb's own
	parts    [][]string      // the arguments of each message or entry
	shown    []string
}

func (sc *scenario) run(ctx context.Context, s Server) (lines []string, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	r := &run{scenario: sc, server: s, stub: pb.NewMessagingServiceClient(s.Conn), ctx: ctx, clients: make(map[string]*client), known: make(map[string]*known)}
	defer r.readers.Wait()
	defer cancel()
	for _, step := range sc.steps {
		words := sc.words(step)
		if words[0] == "wait" {
			time.Sleep(must(time.ParseDuration(words[1])))
			continue
		}
		name, prefixed := strings.CutSuffix(words[0], ":")
		if prefixed {
			words = words[1:]
		}
		v, ok := verbs[words[0]]
		if !ok {
			return nil, fmt.Errorf("scenario %s: unknown verb %s", sc.name, words[0])
		}
		if !prefixed {
			if name = v.client; name == "c" && sc.isLite() {
				name = "l"
			}
		}
		cl, err := r.clientOf(name)
		if err != nil {
			return nil, fmt.Errorf("scenario %s: %w", sc.name, err)
		}
		lines = append(lines, step+" => "+strings.ReplaceAll(v.do(r.newCall(cl, words[1:])), sc.unique(""), ""))
		time.Sleep(s.Lag)
	}
	return lines, nil
}

func (r *run) newCall(cl *client, args []string) *call {
	c := &call{run: r, client: cl, parts: make([][]string, 1)}
	headers := map[string]string{"x-mq-client-id": cl.id, "x-mq-language": "JAVA", "x-mq-protocol": "v2", "x-mq-client-version": "5.2.2"}
	for _, arg := range args {
		switch name, value, _ := strings.Cut(arg, "="); {
		case arg == "+":
			c.parts = append(c.parts, nil)
		case name == "@deadline":
			c.deadline = must(time.ParseDuration(value))
		case arg[0] == '@':
			headers["x-mq-"+name[1:]] = value
		case arg[0] == '?':
			c.shown = append(c.shown, arg[1:])
		default:
			c.parts[len(c.parts)-1] = append(c.parts[len(c.parts)-1], arg)
		}
	}
	c.ctx = metadata.NewOutgoingContext(r.ctx, metadata.New(headers))
	return c
}

// patience is the deadline of a call beyond its wait. It is longer than the SDKs', for a busy machine.
const patience = 20 * time.Second

func (c *call) within(wait time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, cmp.Or(c.deadline, wait+patience))
}

// take removes the argument name=value, and returns its value or the default.
func take(args *[]string, name, otherwise string) string {
	for i, arg := range *args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			*args = slices.Delete(*args, i, i+1)
			return value
		}
	}
	return otherwise
}

// subject returns the message that arguments refer to, and its handle.
func (r *run) subject(args *[]string) (id string, k *known, handle string) {
	short, number, numbered := strings.Cut(take(args, "of", r.latest), "#")
	k = r.message(short)
	n := len(k.handles)
	if numbered {
		n = min(n, must(strconv.Atoi(number)))
	}
	if n > 0 {
		handle = k.handles[n-1]
	}
	return r.unique(short), k, handle
}

// message returns the record of a message, whose ID may be short.
func (r *run) message(id string) *known {
	id = strings.TrimSuffix(id, r.unique(""))
	if r.known[id] == nil {
		r.known[id] = new(known)
	}
	return r.known[id]
}

func (r *run) resource(short string) *pb.Resource { return &pb.Resource{Name: r.unique(short)} }
