package operate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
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
		names, err := s.Admin.ClusterTopics(ctx, all)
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

func (s *Session) TopicNames(ctx context.Context) ([]string, error) {
	return s.Admin.ClusterTopics(ctx, false)
}

func permFlag(perm *pocketmq.Perm) func(string) error {
	return func(text string) error {
		if _, err := format.OneOf(text, "2", "4", "6"); err == nil { // mqadmin's form
			text = map[string]string{"2": "w", "4": "r", "6": "rw"}[strings.TrimSpace(text)]
		}
		i, err := format.OneOf(text, "rw", "r", "w")
		if err != nil {
			return errors.New("want rw, r or w, or RocketMQ's 6, 4 or 2")
		}
		*perm = []pocketmq.Perm{pocketmq.PermRead | pocketmq.PermWrite, pocketmq.PermRead, pocketmq.PermWrite}[i]
		return nil
	}
}

// defineTopicFlags adds the settings that create and update share.
func defineTopicFlags(f *ClientFlags, cmd *cobra.Command, t *pocketmq.TopicConfig) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.Func("queues", "`N` queues on each broker group (new topics: 8)", format.PositiveFlag(&t.ReadQueues))
	flags.Func("write-queues", "send to only the first `N` queues (default: --queues)", format.PositiveFlag(&t.WriteQueues))
	flags.Func("perm", "`PERM`: rw, r or w (new topics: rw)", permFlag(&t.Perm))
	flags.BoolVar(&t.Order, "order", false, "keep each sharding key on its queue even while the broker is down")
	types := []string{"normal", "fifo", "delay", "transaction", "priority", "lite", "mixed", "unspecified"}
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
	flags.Func("max-age", "keep messages for `TIME`, consumed or not, as an event log (new topics: never)", func(text string) (err error) {
		t.MaxAge, err = format.ParseMaxAge(text)
		return err
	})
	flags.Func("lite-expiration", "delete a lite topic after `TIME` without a message: "+
		"15m to 30d, or never (new topics: never)", func(text string) (err error) {
		if t.LiteExpiration, err = format.ParseTopicRetention(text); err != nil || t.LiteExpiration == pocketmq.RetentionOfBroker {
			return errors.New("want a time from 15m to 30d, or never")
		}
		return nil
	})
	flags.Func("broker", "use only the broker group `NAME`; repeatable", func(text string) error {
		t.Brokers = append(t.Brokers, format.SplitList(text)...)
		return nil
	})
	command.CompleteFlag(cmd, "broker", f.Completion((*Session).brokerNames))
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
		return s.created(s.Admin.CreateTopic(ctx, t), ifMissing, "topic", t.Name)
	})
}

func topicUpdateCommand(f *ClientFlags) *cobra.Command {
	var t pocketmq.TopicConfig
	cmd := &cobra.Command{
		Use: "update TOPIC", Short: "change a topic's queues, permissions or type", Args: command.WantArgs("topic"),
		Long:    "Changes the given settings and keeps the others. --broker may name a broker group\nthat does not have the topic yet.",
		Example: "  pocketmq topic update orders --queues 16",
	}
	defineTopicFlags(f, cmd, &t)
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		return s.done(s.Admin.UpdateTopic(ctx, args[0], pocketmq.TopicUpdate{
			ReadQueues: ifGiven(cmd, "queues", t.ReadQueues), WriteQueues: ifGiven(cmd, "write-queues", t.WriteQueues),
			Order: ifGiven(cmd, "order", t.Order), Perm: t.Perm, MessageType: t.MessageType, Retention: t.Retention, Brokers: t.Brokers,
			LiteExpiration: t.LiteExpiration, MaxAge: t.MaxAge,
		}), "updated", "topic", args[0])
	}, (*Session).TopicNames)
}

func deleteTopic(ctx context.Context, s *Session, args []string) error {
	return s.done(s.Admin.DeleteTopic(ctx, args[0]), "deleted", "topic", args[0])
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
	route, err := s.Admin.Route(ctx, topic)
	if err != nil {
		return err
	}
	stats, failure := s.Admin.TopicStats(ctx, topic)
	if errors.Is(failure, pocketmq.ErrNoRoute) && len(stats) == 0 { // it is in another cluster
		return failure
	}
	settings, settingsErr := s.Admin.TopicSettings(ctx, topic)
	groups, groupsErr := s.Admin.TopicConsumers(ctx, topic)
	_, scheduled, err := s.Admin.Scheduled(ctx, topic, 1)
	for _, err := range []error{settingsErr, groupsErr, err} { // RocketMQ and other accounts show less
		if !errors.Is(err, pocketmq.ErrNotSupported) && !errors.Is(err, pocketmq.ErrAccessDenied) {
			failure = cmp.Or(failure, err)
		}
	}
	var retentions []string
	view := TopicView{Topic: topic, Ordered: route.OrderConf != "", Groups: format.OrEmpty(groups), Queues: []queueView{}, Scheduled: scheduled}
	brokers, queues := format.NewTable("BROKER | READ QUEUES | WRITE QUEUES | PERM | ATTRIBUTES"), format.NewTable("BROKER | QUEUE | MIN | MAX | LAST STORED")
	for _, q := range route.Queues {
		inCluster := func(b pocketmq.BrokerData) bool { return b.BrokerName == q.BrokerName && b.Cluster == s.cluster }
		if s.cluster != "" && !slices.ContainsFunc(route.Brokers, inCluster) {
			continue
		}
		b := TopicBrokerView{Broker: q.BrokerName, ReadQueues: q.ReadQueues, WriteQueues: q.WriteQueues, Perm: q.Perm.String()}
		if i := slices.IndexFunc(settings, func(t pocketmq.TopicSettings) bool { return t.Brokers[0] == b.Broker }); i >= 0 {
			b.Attributes = settings[i].Attributes
			if settings[i].Retention != 0 {
				retentions = append(retentions, format.FormatTopicRetention(settings[i].Retention))
			}
		}
		view.Brokers = append(view.Brokers, b)
		brokers.Add(b.Broker, b.ReadQueues, b.WriteQueues, b.Perm, pairs(b.Attributes))
	}
	for _, q := range sortedQueues(stats) {
		st := stats[q]
		view.Queues = append(view.Queues, queueView{q.BrokerName, q.QueueID, st.MinOffset, st.MaxOffset, st.LastStoreTime.UTC()})
		queues.Add(q.BrokerName, q.QueueID, st.MinOffset, st.MaxOffset, st.LastStoreTime)
	}
	if errors.Is(groupsErr, pocketmq.ErrAccessDenied) {
		view.Groups, groups = nil, []string{"(needs an admin account)"}
	}
	summary := format.NewTable("").Add("topic", topic).Add("ordered", view.Ordered).Add("groups", groups)
	if view.Scheduled > 0 {
		summary.Add("scheduled", view.Scheduled)
	}
	if retentions != nil {
		summary.Add("retention", slices.Compact(retentions))
	}
	return errors.Join(failure, s.Show(view, summary, brokers, queues))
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
