package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func TopicCommand(env *command.Env) *cobra.Command {
	f := &ClientFlags{Env: env}
	cmd := command.Parent("topic", "list, create, describe and delete topics",
		topicListCommand(f), topicCreateCommand(f), topicUpdateCommand(f),
		f.Command(&cobra.Command{
			Use: "describe TOPIC", Short: "show a topic's settings, queues and consumer groups", Args: command.WantArgs("topic"),
			Long:    "Shows a topic's settings, queues and consumer groups. A queue's MIN is its first\noffset, and MAX is the offset of its next message.",
			Example: "  pocketmq topic describe orders",
		}, describeTopic, (*Session).TopicNames),
		f.Command(&cobra.Command{
			Use: "delete TOPIC", Short: "delete a topic with its messages and offsets", Args: command.WantArgs("topic"),
			Example: "  pocketmq topic delete orders",
		}, deleteTopic, (*Session).TopicNames))
	cmd.Example = "  pocketmq topic list\n  pocketmq topic create payments --queues 4"
	return f.Define(cmd)
}

func topicListCommand(f *ClientFlags) *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "list", Short: "list topics", Args: command.WantArgs(), Example: "  pocketmq topic list --all"}
	cmd.Flags().BoolVar(&all, "all", false, "include system, retry and dead-letter topics")
	return f.Command(cmd, func(ctx context.Context, s *Session, _ []string) error {
		names, err := s.topics(ctx, all)
		if err != nil {
			return err
		}
		t := format.NewTable("")
		for _, name := range names {
			t.Add(name)
		}
		return s.Show(format.OrEmpty(names), t)
	})
}

func (s *Session) TopicNames(ctx context.Context) ([]string, error) { return s.topics(ctx, false) }

func (s *Session) topics(ctx context.Context, all bool) ([]string, error) {
	groups, err := s.BrokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	names, err := s.admin.Topics(ctx)
	if err != nil {
		return nil, err
	}
	var errs []error
	return slices.DeleteFunc(names, func(name string) bool {
		if !all && (message.IsRetryTopic(name) || message.IsDLQTopic(name) || slices.ContainsFunc(groups, func(g protocol.BrokerData) bool {
			return message.IsSystemTopic(name, g.Cluster, g.BrokerName)
		})) {
			return true
		}
		if s.cluster == "" {
			return false
		}
		_, err := s.route(ctx, name)
		if !errors.Is(err, pocketmq.ErrNoRoute) {
			errs = append(errs, err)
		}
		return err != nil
	}), errors.Join(errs...)
}

// route returns a topic's route within the chosen cluster.
func (s *Session) route(ctx context.Context, topic string) (*pocketmq.TopicRoute, error) {
	route, err := s.admin.Route(ctx, topic)
	if err != nil || s.cluster == "" {
		return route, err
	}
	route.Brokers = slices.DeleteFunc(route.Brokers, func(b pocketmq.BrokerData) bool { return b.Cluster != s.cluster })
	route.Queues = slices.DeleteFunc(route.Queues, func(q pocketmq.QueueData) bool { return brokerAddr(route, q.BrokerName) == "" })
	if len(route.Queues) == 0 {
		return nil, fmt.Errorf("topic %s is not in cluster %s: %w", topic, s.cluster, pocketmq.ErrNoRoute)
	}
	return route, nil
}

// brokerAddr returns where to query a broker group of a route, or "".
func brokerAddr(route *pocketmq.TopicRoute, name string) string {
	if i := slices.IndexFunc(route.Brokers, func(b pocketmq.BrokerData) bool { return b.BrokerName == name }); i >= 0 {
		return ReadableAddr(route.Brokers[i].Addrs)
	}
	return ""
}

// defineTopicFlags adds the settings that create and update share.
func defineTopicFlags(f *ClientFlags, cmd *cobra.Command, t *pocketmq.TopicConfig) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.Func("queues", "`N` queues on each broker group (new topics: 8)", format.PositiveFlag(&t.ReadQueues))
	flags.Func("write-queues", "send to only the first `N` queues (default: --queues)", format.PositiveFlag(&t.WriteQueues))
	flags.Func("perm", "`PERM`: rw, r or w (new topics: rw)", func(text string) error {
		if _, err := format.OneOf(text, "2", "4", "6"); err == nil { // mqadmin's form
			text = map[string]string{"2": "w", "4": "r", "6": "rw"}[strings.TrimSpace(text)]
		}
		i, err := format.OneOf(text, "rw", "r", "w")
		t.Perm = []pocketmq.Perm{pocketmq.PermRead | pocketmq.PermWrite, pocketmq.PermRead, pocketmq.PermWrite}[i]
		return err
	})
	flags.BoolVar(&t.Order, "order", false, "keep each sharding key on its queue even while the broker is down")
	types := []string{"normal", "fifo", "delay", "transaction", "priority", "mixed", "unspecified"}
	flags.Func("type", "the message `TYPE` that gRPC clients may send: "+strings.Join(types, ", ")+" (new topics: unspecified)", func(text string) error {
		i, err := format.OneOf(text, types...)
		t.MessageType = pocketmq.MessageType(strings.ToUpper(types[i]))
		return err
	})
	command.CompleteFlag(cmd, "type", cobra.FixedCompletions(types, cobra.ShellCompDirectiveNoFileComp))
	flags.Func("retention", "delete messages older than `TIME`, such as 90m, 30d, never or broker (new topics: broker)", func(text string) (err error) {
		t.Retention, err = format.ParseTopicRetention(text)
		return err
	})
	flags.Func("broker", "use only the broker group `NAME`; repeatable", func(text string) error {
		t.Brokers = append(t.Brokers, format.SplitList(text)...)
		return nil
	})
	command.CompleteFlag(cmd, "broker", f.Completion((*Session).brokerNames))
}

// retentionOf returns the TopicConfig.Retention of a topic's attributes.
func retentionOf(a protocol.Attributes) time.Duration {
	d, _ := time.ParseDuration(a.Map()["retention.ms"] + "ms") // 0 without one
	return max(d, format.None)
}

func topicCreateCommand(f *ClientFlags) *cobra.Command {
	var t pocketmq.TopicConfig
	var ifMissing bool
	cmd := &cobra.Command{
		Use: "create TOPIC", Short: "create a topic on every master", Args: command.WantArgs("topic"),
		Example: "  pocketmq topic create payments --queues 4\n  pocketmq topic create orders --if-missing",
	}
	defineTopicFlags(f, cmd, &t)
	cmd.Flags().BoolVar(&t.Compacted, "compacted", false, "keep only the latest message of each key")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without a change if the topic exists")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		t.Name = args[0]
		switch _, err := s.route(ctx, t.Name); {
		case err == nil && ifMissing:
			return s.done("kept", "topic", t.Name)
		case err == nil:
			return fmt.Errorf("topic %s exists: change it with pocketmq topic update", t.Name)
		case !errors.Is(err, pocketmq.ErrNoRoute):
			return err
		}
		if err := s.admin.CreateTopic(ctx, t); err != nil {
			return err
		}
		return s.done("created", "topic", t.Name)
	})
}

func topicUpdateCommand(f *ClientFlags) *cobra.Command {
	var change pocketmq.TopicConfig
	cmd := &cobra.Command{
		Use: "update TOPIC", Short: "change a topic's queues, permissions or type", Args: command.WantArgs("topic"),
		Long:    "Changes the given settings and keeps the others. --broker may name a broker group\nthat does not have the topic yet.",
		Example: "  pocketmq topic update orders --queues 16",
	}
	defineTopicFlags(f, cmd, &change)
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		route, err := s.route(ctx, args[0])
		if err != nil {
			return err
		}
		brokers := change.Brokers
		for _, q := range route.Queues {
			if change.Brokers == nil {
				brokers = append(brokers, q.BrokerName)
			}
		}
		for _, name := range brokers {
			model := route.Queues[max(0, slices.IndexFunc(route.Queues, func(q pocketmq.QueueData) bool { return q.BrokerName == name }))]
			// The route's permissions would include those of broker disable-writes.
			old, err := Request(ctx, s, brokerAddr(route, model.BrokerName), &protocol.GetTopicConfigRequest{Topic: args[0]})
			if err != nil {
				return err
			}
			t := pocketmq.TopicConfig{
				Name: args[0], Brokers: []string{name}, Perm: cmp.Or(change.Perm, old.Config.Perm), Order: old.Config.Order,
				ReadQueues: cmp.Or(change.ReadQueues, old.Config.ReadQueues), WriteQueues: cmp.Or(change.WriteQueues, change.ReadQueues, old.Config.WriteQueues),
				Compacted:   old.Config.Attributes.Map()["cleanup.policy"] == "COMPACTION",
				MessageType: cmp.Or(change.MessageType, pocketmq.MessageType(old.Config.Attributes.Map()["message.type"])),
				Retention:   cmp.Or(change.Retention, retentionOf(old.Config.Attributes)),
			}
			if t.Perm == 0 || t.ReadQueues == 0 || t.WriteQueues == 0 { // CreateTopic would take its defaults
				return fmt.Errorf("topic %s is out of service on %s, with no permissions or no queues: give --perm and --queues too", t.Name, name)
			}
			if cmd.Flags().Changed("order") {
				t.Order = change.Order
			}
			if err := s.admin.CreateTopic(ctx, t); err != nil {
				return err
			}
		}
		return s.done("updated", "topic", args[0])
	}, (*Session).TopicNames)
}

func deleteTopic(ctx context.Context, s *Session, args []string) error {
	_, err := s.route(ctx, args[0])
	if err == nil {
		err = s.admin.DeleteTopic(ctx, args[0])
	}
	if err != nil {
		return err
	}
	return s.done("deleted", "topic", args[0])
}

type TopicView struct {
	Topic   string            `json:"topic"`
	Ordered bool              `json:"ordered"`
	Groups  []string          `json:"groups"` // empty without an admin account
	Brokers []TopicBrokerView `json:"brokers"`
	Queues  []queueView       `json:"queues"`

	Scheduled int `json:"scheduled,omitempty"` // messages that are not due, and so in no queue yet
}

type TopicBrokerView struct {
	Broker      string            `json:"broker"`
	ReadQueues  int               `json:"readQueues"`
	WriteQueues int               `json:"writeQueues"`
	Perm        string            `json:"perm"`
	Attributes  map[string]string `json:"attributes,omitempty"`
}

type queueView struct {
	Broker     string    `json:"broker"`
	Queue      int       `json:"queue"`
	MinOffset  int64     `json:"minOffset"`
	MaxOffset  int64     `json:"maxOffset"`
	LastStored time.Time `json:"lastStored,omitzero"`
}

func describeTopic(ctx context.Context, s *Session, args []string) error {
	topic := args[0]
	route, err := s.route(ctx, topic)
	if err != nil {
		return err
	}
	stats, err := s.admin.TopicStats(ctx, topic)
	errs, denied := []error{err}, false
	var retentions []string
	view := TopicView{Topic: topic, Ordered: route.OrderConf != "", Groups: []string{}, Queues: []queueView{}}
	brokers, queues := format.NewTable("BROKER | READ QUEUES | WRITE QUEUES | PERM | ATTRIBUTES"), format.NewTable("BROKER | QUEUE | MIN | MAX | LAST STORED")
	for _, q := range route.Queues {
		b := TopicBrokerView{Broker: q.BrokerName, ReadQueues: q.ReadQueues, WriteQueues: q.WriteQueues, Perm: q.Perm.String()}
		addr := brokerAddr(route, q.BrokerName)
		config, err := Request(ctx, s, addr, &protocol.GetTopicConfigRequest{Topic: topic})
		if err == nil {
			b.Attributes = config.Config.Attributes.Map()
			if d := retentionOf(config.Config.Attributes); d != 0 {
				retentions = append(retentions, format.FormatTopicRetention(d))
			}
		}
		if err == nil || errors.Is(err, pocketmq.ErrNotSupported) { // RocketMQ 4 has no attributes
			var consumers *protocol.GetTopicConsumersResponse
			if consumers, err = Request(ctx, s, addr, &protocol.GetTopicConsumersRequest{Topic: topic}); err == nil {
				view.Groups = append(view.Groups, consumers.Groups...)
			}
		}
		if err == nil {
			err = s.eachScheduled(ctx, addr, topic, func(protocol.ScheduledRecord) error { view.Scheduled++; return nil })
			if errors.Is(err, pocketmq.ErrNotSupported) || errors.Is(err, pocketmq.ErrAccessDenied) || errors.Is(err, pocketmq.ErrNotMaster) {
				err = nil
			}
		}
		if !errors.Is(err, pocketmq.ErrAccessDenied) {
			errs = append(errs, err)
		} else {
			denied = true
		}
		view.Brokers = append(view.Brokers, b)
		brokers.Add(b.Broker, b.ReadQueues, b.WriteQueues, b.Perm, pairs(b.Attributes))
	}
	slices.Sort(view.Groups)
	view.Groups = slices.Compact(view.Groups)
	if i := slices.Index(view.Groups, topic); i >= 0 { // RocketMQ 5.3 lists a subscribed topic among its own groups
		if _, unknown := s.groupSettings(ctx, topic); unknown != nil {
			view.Groups = slices.Delete(view.Groups, i, i+1)
		}
	}
	for _, q := range sortedQueues(stats) {
		st := stats[q]
		view.Queues = append(view.Queues, queueView{q.BrokerName, q.QueueID, st.MinOffset, st.MaxOffset, st.LastStoreTime.UTC()})
		queues.Add(q.BrokerName, q.QueueID, st.MinOffset, st.MaxOffset, st.LastStoreTime)
	}
	groups := view.Groups
	if denied {
		view.Groups, groups = nil, []string{"(needs an admin account)"}
	}
	summary := format.NewTable("").Add("topic", topic).Add("ordered", view.Ordered).Add("groups", groups)
	if view.Scheduled > 0 {
		summary.Add("scheduled", view.Scheduled)
	}
	if retentions != nil {
		summary.Add("retention", slices.Compact(retentions))
	}
	return errors.Join(append(errs, s.Show(view, summary, brokers, queues))...)
}

func sortedQueues[V any](m map[pocketmq.MessageQueue]V) []pocketmq.MessageQueue {
	return slices.SortedFunc(maps.Keys(m), pocketmq.MessageQueue.Compare)
}

// pairs returns NAME=VALUE, sorted.
func pairs(m map[string]string) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, name+"="+m[name])
	}
	return list
}
