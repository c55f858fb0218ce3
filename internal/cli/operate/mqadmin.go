package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// mqadmin holds the flags that its commands share.
type mqadmin struct {
	ClientFlags
	broker string // the address of -b
}

// MQAdminCommand returns the commands of RocketMQ's mqadmin that test fixtures use.
func MQAdminCommand(env *command.Env) *cobra.Command {
	m := &mqadmin{ClientFlags: ClientFlags{Env: env, script: "mqadmin"}}
	cmd := command.Parent("mqadmin", "set up a cluster as Apache RocketMQ's image does",
		m.updateTopic(), m.deleteTopic(), m.topicList(), m.topicRoute(), m.topicStatus(), m.sendMessage(), m.queryMsgByID(),
		m.updateSubGroup(), m.deleteSubGroup(), m.consumerProgress(),
		m.clusterList(), m.brokerStatus(), m.getBrokerConfig(), m.updateBrokerConfig(), m.getNamesrvConfig())
	cmd.Long = "Stands in for Apache RocketMQ's script of this name in the container image.\nUnlike that script, it exits with 1 or 2 after a failure."
	cmd.Example = "  pocketmq mqadmin updateTopic -c DefaultCluster -t orders"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return command.Missing(cmd, args)
		}
		return command.Usagef("PocketMQ lacks the command %q: use pocketmq %s", truncate.Name(args[0]), counterpart(args[0]))
	}
	m.DefineNameServers(cmd.PersistentFlags(), "namesrvAddr", "n", "name server `ADDRS` (default: $NAMESRV_ADDR, those of -b, or 127.0.0.1:9876)")
	return cmd
}

// counterpart returns the pocketmq command that does the job of one of mqadmin's.
func counterpart(name string) string {
	for _, c := range [][2]string{ // a part of the name; the first match counts
		{"consumerconnection", "group members"}, {"consumerstatus", "group members"}, {"offsetbytime", "group reset"},
		{"skipaccumulated", "group reset"}, {"group", "group"}, {"consumerconfig", "group describe"},
		{"sendm", "send"}, {"consumemessage", "consume"}, {"printmsg", "consume"}, {"querymsg", "query"}, {"topicperm", "topic update"},
		{"topic", "topic describe"}, {"wipewrite", "broker disable-writes"}, {"addwrite", "broker enable-writes"},
		{"statsall", "broker stats"}, {"broker", "broker"}, {"hastatus", "broker describe"},
		{"user", "account"}, {"acl", "account"}, {"export", "export"},
	} {
		if strings.Contains(strings.ToLower(name), c[0]) {
			return c[1]
		}
	}
	return "help, which lists its own commands"
}

// command returns a command without flags. required has the short names of those that must be given.
// instead is the pocketmq command with more of them.
func (m *mqadmin) command(name, short, example, instead string, required []string, act func(context.Context, *Session) error) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Aliases: []string{strings.ToLower(name)}, Short: short, Example: strings.TrimRight("  pocketmq mqadmin "+name+" "+example, " "),
		Args: command.WantArgs(), Annotations: map[string]string{command.ExitCodes: clientExitCodes},
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, short := range required {
				if !cmd.Flags().ShorthandLookup(short).Changed {
					return command.Usagef("missing -%s", short)
				}
			}
			return m.run(cmd.Context(), act)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return command.Usagef("%w; pocketmq %s has more options", cmd.Root().FlagErrorFunc()(cmd, err), instead)
	})
	return cmd
}

// defineTarget adds -b and -c.
func (m *mqadmin) defineTarget(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&m.broker, "brokerAddr", "b", "", "use only the broker at `ADDR`")
	m.defineCluster(cmd)
}

func (m *mqadmin) defineCluster(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&m.cluster, "clusterName", "c", "", "use the brokers of the cluster `NAME` (default: all)")
}

// defineClusterWithAlias is for the commands in which RocketMQ has another long name for -c.
func (m *mqadmin) defineClusterWithAlias(cmd *cobra.Command) {
	m.defineCluster(cmd)
	cmd.Flags().StringVar(&m.cluster, "cluster", "", "the same as -c `NAME`")
}

// run calls act in a session in which a change replaces what exists. It waits for servers that are
// starting, because a fixture's first call follows the container's start at once.
func (m *mqadmin) run(ctx context.Context, act func(context.Context, *Session) error) error {
	const patience, poll = 5 * time.Second, 50 * time.Millisecond
	m.unguarded = true
	if err := m.readEnvironment(); err != nil {
		return command.UsageError{Err: err}
	}
	for limit := time.Now().Add(patience); ; {
		s, err := m.Open(ctx)
		if err != nil {
			return command.UsageError{Err: err}
		}
		err = act(ctx, s)
		s.Close()
		if errors.Is(err, errReopen) {
			continue
		}
		refusal, _ := errors.AsType[*pocketmq.Error](err)
		starting := errors.Is(err, pocketmq.ErrUnreachable) || errors.Is(err, errNoBroker) || refusal != nil && refusal.Remark == protocol.RemarkStarting
		mayHaveActed := errors.Is(err, pocketmq.ErrUnknownOutcome) // a send must not be repeated
		if !starting || mayHaveActed || time.Now().After(limit) || node.Sleep(ctx, poll) != nil {
			if errors.Is(err, pocketmq.ErrAccessDenied) {
				return fmt.Errorf("%w; mqadmin takes its account from conf/tools.yml, or from POCKETMQ_ACCESS_KEY and POCKETMQ_SECRET_KEY", err)
			}
			return s.Explain(err)
		}
	}
}

// readEnvironment applies the options and the file that RocketMQ's mqadmin reads.
func (m *mqadmin) readEnvironment() (err error) {
	launch := conf.NewLaunch(m.Env.Vars)
	if err := m.readJavaOptions(launch); err != nil {
		return err
	}
	if m.Env.Vars["POCKETMQ_ACCESS_KEY"] == "" {
		m.accessKey, m.secretKey, err = launch.ToolCredentials()
	}
	return err
}

var (
	errReopen   = errors.New("the broker of -b has changed the session's addresses")
	errNoBroker = errors.New("no such broker is registered")
)

// locateBroker returns the settings of the broker of -b. Its first success is errReopen. Later sessions
// reach the broker at -b, because its address in the routes is often meant for another host. They use
// its name servers unless others are given, and with always in addition to those.
func (m *mqadmin) locateBroker(ctx context.Context, s *Session, always bool) (map[string]string, error) {
	settings, err := s.Admin.BrokerSettings(ctx, m.broker)
	if err != nil || m.redirect.To != "" {
		return settings, err
	}
	m.redirect.From = net.JoinHostPort(settings["brokerIP1"], settings["listenPort"])
	m.redirect.To = m.broker
	given := m.NameServers != nil || m.Env.Vars["NAMESRV_ADDR"] != ""
	switch {
	case settings["namesrvAddr"] == "":
	case !given:
		m.NameServers = format.SplitList(settings["namesrvAddr"])
	case always:
		all := slices.Concat(s.NameServers, format.SplitList(settings["namesrvAddr"]))
		m.NameServers = slices.Compact(slices.Sorted(slices.Values(all)))
	}
	return nil, errReopen
}

// masters returns the broker groups of -b or -c that have a master.
func (m *mqadmin) masters(ctx context.Context, s *Session) ([]pocketmq.BrokerData, error) {
	groups, _, err := m.selectMasters(ctx, s)
	return groups, err
}

// selectMasters also reports whether the cluster has other broker groups.
func (m *mqadmin) selectMasters(ctx context.Context, s *Session) (groups []pocketmq.BrokerData, others bool, err error) {
	var name string
	if m.broker != "" {
		settings, err := m.locateBroker(ctx, s, false)
		if err != nil {
			return nil, false, err
		}
		name = settings["brokerName"]
	}
	all, err := s.Admin.Brokers(ctx)
	groups = slices.DeleteFunc(slices.Clone(all), func(g pocketmq.BrokerData) bool {
		return g.Addrs[protocol.MasterID] == "" || name != "" && g.BrokerName != name
	})
	if err == nil && len(groups) == 0 {
		err = fmt.Errorf("%s: %w: see mqadmin clusterList", cmp.Or(name, m.cluster, "any cluster"), errNoBroker)
	}
	return groups, len(all) > len(groups), err
}

// allMasters is masters for a change of a consumer group, which cannot be limited to one broker.
func (m *mqadmin) allMasters(ctx context.Context, s *Session) ([]pocketmq.BrokerData, error) {
	groups, others, err := m.selectMasters(ctx, s)
	if err == nil && others && m.broker != "" {
		return nil, command.Usagef("a consumer group has the same settings on all brokers: replace -b with -c %s", groups[0].Cluster)
	}
	return groups, err
}

// succeeded prints a line for each group. Fixtures look for the word "success".
func (m *mqadmin) succeeded(err error, text string, groups []pocketmq.BrokerData) error {
	for i := 0; err == nil && i < len(groups); i++ {
		_, err = fmt.Fprintf(m.Env.Out, text+"\n", format.Escaped(cmp.Or(m.broker, groups[i].Addrs[protocol.MasterID])))
	}
	return err
}

// boolFlag is a flag that takes its value as the next argument.
func boolFlag(cmd *cobra.Command, name, short, usage string, set func(bool)) {
	cmd.Flags().FuncP(name, short, "`BOOL`: "+usage, func(text string) error {
		on, err := format.ParseBool(text)
		set(on)
		return err
	})
}

// fixedFlag accepts only the value that describes what PocketMQ does.
func fixedFlag(cmd *cobra.Command, name, short, value string) {
	cmd.Flags().FuncP(name, short, "only the `VALUE` "+value, func(text string) error {
		_, err := format.OneOf(text, value)
		return err
	})
}

func (m *mqadmin) updateTopic() *cobra.Command {
	t := pocketmq.TopicConfig{ReadQueues: format.DefaultQueues, WriteQueues: format.DefaultQueues}
	cmd := m.command("updateTopic", "create a topic, or replace its settings", "-c DefaultCluster -t orders -a +message.type=FIFO", "topic create",
		[]string{"t"}, func(ctx context.Context, s *Session) error {
			groups, err := m.masters(ctx, s)
			if err != nil {
				return err
			}
			if m.broker != "" {
				t.Brokers = []string{groups[0].BrokerName}
			}
			return m.succeeded(s.Admin.CreateTopic(ctx, t), "create topic to %s success.", groups)
		})
	flags := cmd.Flags()
	m.defineTarget(cmd)
	flags.StringVarP(&t.Name, "topic", "t", "", "the topic's `NAME`")
	flags.FuncP("readQueueNums", "r", "`N` queues to read (default: 8)", format.PositiveFlag(&t.ReadQueues))
	flags.FuncP("writeQueueNums", "w", "`N` queues to write (default: 8)", format.PositiveFlag(&t.WriteQueues))
	flags.FuncP("perm", "p", "`PERM`: 6 is read and write, 4 read, 2 write (default: 6)", permFlag(&t.Perm))
	boolFlag(cmd, "order", "o", "keep each sharding key on its queue", func(on bool) { t.Order = on })
	fixedFlag(cmd, "unit", "u", "false")
	fixedFlag(cmd, "hasUnitSub", "s", "false")
	flags.FuncP("attributes", "a", "`LIST` of +message.type=TYPE and +cleanup.policy=DELETE or COMPACTION", func(text string) error {
		for entry := range strings.SplitSeq(text, ",") {
			switch name, value, _ := strings.Cut(strings.TrimSpace(entry), "="); {
			case name == "+message.type":
				t.MessageType = pocketmq.MessageType(value)
			case name == "+cleanup.policy" && (value == "COMPACTION" || value == "DELETE"):
				t.Compacted = value == "COMPACTION"
			default:
				return errors.New("want +message.type=TYPE, +cleanup.policy=DELETE or +cleanup.policy=COMPACTION")
			}
		}
		return nil
	})
	return cmd
}

func (m *mqadmin) deleteTopic() *cobra.Command {
	var topic string
	cmd := m.command("deleteTopic", "delete a topic", "-t orders", "topic delete", []string{"t"}, func(ctx context.Context, s *Session) error {
		groups, err := m.masters(ctx, s)
		if err == nil {
			err = s.Admin.DeleteTopic(ctx, topic)
		}
		if err == nil {
			_, err = fmt.Fprintf(m.Env.Out, "delete topic [%s] from cluster [%s] success.\n", topic, format.Escaped(groups[0].Cluster))
		}
		return err
	})
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "the topic's `NAME`")
	m.defineCluster(cmd)
	return cmd
}

// routeView has the field names of Java's TopicRouteData.
type routeView struct {
	Brokers   []routeBrokerView `json:"brokerDatas"`
	OrderConf string            `json:"orderTopicConf,omitempty"`
	Queues    []routeQueueView  `json:"queueDatas"`
}

type routeBrokerView struct {
	Cluster    string           `json:"cluster"`
	BrokerName string           `json:"brokerName"`
	Addrs      map[int64]string `json:"brokerAddrs"`
}

type routeQueueView struct {
	BrokerName  string `json:"brokerName"`
	Perm        int    `json:"perm"`
	ReadQueues  int    `json:"readQueueNums"`
	WriteQueues int    `json:"writeQueueNums"`
}

func (m *mqadmin) topicRoute() *cobra.Command {
	var topic string
	cmd := m.command("topicRoute", "print a topic's route as JSON", "-t orders", "topic describe", []string{"t"}, func(ctx context.Context, s *Session) error {
		route, err := s.Admin.Route(ctx, topic)
		if err != nil {
			return err
		}
		view := routeView{OrderConf: route.OrderConf}
		for _, b := range route.Brokers {
			view.Brokers = append(view.Brokers, routeBrokerView(b))
		}
		for _, q := range route.Queues {
			view.Queues = append(view.Queues, routeQueueView{q.BrokerName, int(q.Perm), q.ReadQueues, q.WriteQueues})
		}
		return format.WriteJSON(m.Env.Out, view)
	})
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "the topic's `NAME`")
	return cmd
}

func (m *mqadmin) updateSubGroup() *cobra.Command {
	g := pocketmq.GroupConfig{BroadcastDisabled: true}
	cmd := m.command("updateSubGroup", "create a consumer group, or replace its settings", "-c DefaultCluster -g billing -o true", "group create",
		[]string{"g"}, func(ctx context.Context, s *Session) error {
			groups, err := m.allMasters(ctx, s)
			if err != nil {
				return err
			}
			return m.succeeded(s.Admin.CreateGroup(ctx, g), "create subscription group to %s success.", groups)
		})
	count := func(v *int) func(string) error {
		return func(text string) (err error) {
			if *v, err = strconv.Atoi(text); err != nil || *v < 0 {
				return errors.New("want 0 or a positive number")
			}
			*v = cmp.Or(*v, -1) // none
			return nil
		}
	}
	m.defineTarget(cmd)
	cmd.Flags().StringVarP(&g.Name, "groupName", "g", "", "the group's `NAME`")
	boolFlag(cmd, "consumeEnable", "s", "allow consuming (default: true)", func(on bool) { g.ConsumeDisabled = !on })
	boolFlag(cmd, "consumeBroadcastEnable", "d", "allow broadcasting (default: false)", func(on bool) { g.BroadcastDisabled = !on })
	boolFlag(cmd, "consumeMessageOrderly", "o", "gRPC consumers receive in order (default: false)", func(on bool) { g.FIFO = on })
	cmd.Flags().FuncP("retryQueueNums", "q", "`N` retry queues (default: 1)", count(&g.RetryQueues))
	cmd.Flags().FuncP("retryMaxTimes", "r", "`N` retries of a message (default: 16)", count(&g.MaxReconsume))
	boolFlag(cmd, "consumeFromMinEnable", "m", "no broker reads this setting, also at RocketMQ", func(bool) {})
	fixedFlag(cmd, "notifyConsumerIdsChanged", "a", "true")
	return cmd
}

func (m *mqadmin) deleteSubGroup() *cobra.Command {
	var group string
	var removeOffsets bool
	cmd := m.command("deleteSubGroup", "delete a consumer group, its retries and dead letters", "-c DefaultCluster -g billing -r true", "group delete",
		[]string{"g"}, func(ctx context.Context, s *Session) error {
			groups, err := m.allMasters(ctx, s)
			if err != nil {
				return err
			}
			deleteGroup := s.Admin.DeleteGroupKeepingOffsets
			if removeOffsets {
				deleteGroup = s.Admin.DeleteGroup
			}
			err = deleteGroup(ctx, group)
			if err == nil && m.broker == "" { // with -b, RocketMQ keeps them too
				err = s.Admin.DeleteTopic(ctx, message.DLQTopic(group))
			}
			literal := strings.NewReplacer("%", "%%").Replace
			text := "delete subscription group [" + literal(group) + "] from broker [%s]"
			if m.broker == "" && m.cluster != "" {
				text += " in cluster [" + literal(format.Escaped(m.cluster)) + "]"
			}
			return m.succeeded(err, text+" success.", groups)
		})
	m.defineTarget(cmd)
	cmd.Flags().StringVarP(&group, "groupName", "g", "", "the group's `NAME`")
	boolFlag(cmd, "removeOffset", "r", "also delete its offsets (default: false)", func(on bool) { removeOffsets = on })
	return cmd
}

func (m *mqadmin) updateBrokerConfig() *cobra.Command {
	var key, value string
	cmd := m.command("updateBrokerConfig", "change a setting until the broker's next start", "-k brokerPermission -v 4", "broker config",
		[]string{"k", "v"}, func(ctx context.Context, s *Session) (err error) {
			groups := []pocketmq.BrokerData{{}} // -b needs no name server
			if m.broker == "" {
				groups, err = m.masters(ctx, s)
			}
			for i := 0; err == nil && i < len(groups); i++ {
				err = s.Admin.UpdateBrokerSettings(ctx, cmp.Or(m.broker, groups[i].Addrs[protocol.MasterID]), map[string]string{key: value})
			}
			return m.succeeded(err, "update broker config success, %s", groups)
		})
	m.defineTarget(cmd)
	cmd.Flags().StringVarP(&key, "key", "k", "", "the setting's `KEY`")
	cmd.Flags().StringVarP(&value, "value", "v", "", "its new `VALUE`")
	return cmd
}

func (m *mqadmin) clusterList() *cobra.Command {
	cmd := m.command("clusterList", "list the registered brokers", "", "broker stats", nil, func(ctx context.Context, s *Session) error {
		groups, err := s.Admin.Brokers(ctx)
		if err != nil {
			return err
		}
		members, _ := brokerViews(groups...)
		t := format.NewTable("#Cluster Name | #Broker Name | #BID | #Addr")
		for _, b := range members {
			t.Add(b.Cluster, b.Name, b.ID, b.Addr)
		}
		return s.Show(nil, t)
	})
	m.defineCluster(cmd)
	return cmd
}
