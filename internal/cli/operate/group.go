package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/message"
)

func GroupCommand(env *command.Env) *cobra.Command {
	f := &ClientFlags{Env: env}
	ofGroup := func(name, short string, act action) *cobra.Command {
		return f.Command(&cobra.Command{
			Use: name + " GROUP", Short: short, Args: command.WantArgs("group"), Example: "  pocketmq group " + name + " billing",
		}, act, (*Session).groupNames)
	}
	cmd := command.Parent("group", "inspect and manage consumer groups",
		groupListCommand(f), groupSettingsCommand(f, true), groupSettingsCommand(f, false), groupResetCommand(f),
		deadLettersCommand(f), resendCommand(f), deleteDeadLettersCommand(f),
		ofGroup("describe", "show a group's settings, members and lag", describeGroup),
		groupLagCommand(f), liteLagCommand(f), groupJobsCommand(f), runJobCommand(f), cancelJobCommand(f),
		ofGroup("members", "show a group's members and their queues", showMembers),
		ofGroup("delete", "delete a group with its offsets and pending retries", deleteGroup))
	cmd.Example = "  pocketmq group list\n  pocketmq group lag billing"
	return f.Define(cmd)
}

func (s *Session) groupNames(ctx context.Context) (names []string, _ error) {
	configs, err := s.Admin.GroupConfigs(ctx, false)
	for _, c := range configs {
		names = append(names, c.Name)
	}
	return names, err
}

type GroupSettingsView struct {
	Group        string `json:"group"`
	Consume      bool   `json:"consume"`
	Broadcast    bool   `json:"broadcast"`
	MaxReconsume int    `json:"maxReconsume"`
	RetryQueues  int    `json:"retryQueues"`
}

// GroupView adds the settings for gRPC consumers, which are shown only if they are set.
type GroupView struct {
	GroupSettingsView
	FIFO        bool     `json:"fifo,omitempty"`
	RetryPolicy string   `json:"retryPolicy,omitempty"` // as for --retry-policy
	Lite        LiteView `json:"lite,omitzero"`
}

func settingsViewOf(c pocketmq.GroupConfig) *GroupView {
	settings := GroupSettingsView{c.Name, !c.ConsumeDisabled, !c.BroadcastDisabled, max(c.MaxReconsume, 0), max(c.RetryQueues, 0)}
	return &GroupView{settings, c.FIFO, formatRetryPolicy(c.RetryPolicy), LiteView(c.Lite)}
}

func settingsTable(views ...*GroupView) *format.Table {
	header, columns := "GROUP | CONSUME | BROADCAST | MAX RECONSUME | RETRY QUEUES", 5
	if slices.ContainsFunc(views, func(v *GroupView) bool { return v.FIFO || v.RetryPolicy != "" }) {
		header, columns = header+" | FIFO | RETRY POLICY", 7
	}
	t := format.NewTable(header)
	for _, v := range views {
		t.Add([]any{v.Group, v.Consume, v.Broadcast, v.MaxReconsume, v.RetryQueues, v.FIFO, cmp.Or(v.RetryPolicy, "default")}[:columns]...)
	}
	return t
}

func groupListCommand(f *ClientFlags) *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "list", Short: "list consumer groups with their settings", Args: command.WantArgs()}
	cmd.Example = "  pocketmq group list --json"
	cmd.Flags().BoolVar(&all, "all", false, "include system groups")
	return f.Command(cmd, func(ctx context.Context, s *Session, _ []string) error {
		configs, err := s.Admin.GroupConfigs(ctx, all)
		if err != nil && len(configs) == 0 {
			return err
		}
		views := []*GroupView{}
		for _, c := range configs {
			views = append(views, settingsViewOf(c))
		}
		return errors.Join(err, s.Show(views, settingsTable(views...)))
	})
}

// groupSettingsCommand returns create or update.
func groupSettingsCommand(f *ClientFlags, create bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "update GROUP", Short: "change the given settings of a group", Args: command.WantArgs("group"),
		Example: "  pocketmq group update billing --consume=false",
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	consume := flags.Bool("consume", true, "allow the group to consume")
	broadcast := flags.Bool("broadcast", true, "allow broadcasting members")
	maxReconsume := flags.Uint("max-reconsume", 16, "retry a message `N` times before it becomes a dead letter")
	retryQueues := flags.Uint("retry-queues", 1, "`N` queues of the retry topic; 0 drops failed messages")
	fifo := flags.Bool("fifo", false, "deliver each queue in order to gRPC consumers")
	var policy *pocketmq.RetryPolicy
	flags.Func("retry-policy", "retry delays of gRPC push consumers. `POLICY` is a list such as 1s,10s,1m, "+
		"or exponential[:INITIAL,MAX,MULTIPLIER], or default for the delay levels", func(text string) (err error) {
		policy, err = parseRetryPolicy(text)
		return err
	})
	liteGroup := defineLiteFlags(cmd)
	ifMissing, complete := false, []lister{(*Session).groupNames}
	if create {
		cmd.Use, cmd.Short = "create GROUP", "create a consumer group on every master"
		cmd.Example = "  pocketmq group create shipping --max-reconsume 3\n  pocketmq group create ledger --fifo --retry-policy 1s,10s"
		flags.BoolVar(&ifMissing, "if-missing", false, "succeed without a change if the group exists")
		complete = nil
	}
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		lite, err := liteGroup()
		if err != nil {
			return err
		}
		if create {
			return s.created(s.Admin.CreateGroup(ctx, pocketmq.GroupConfig{
				Name: args[0], ConsumeDisabled: !*consume, BroadcastDisabled: !*broadcast, FIFO: *fifo, RetryPolicy: policy,
				MaxReconsume: cmp.Or(int(*maxReconsume), format.None), RetryQueues: cmp.Or(int(*retryQueues), format.None),
				Lite: *cmp.Or(lite, new(pocketmq.LiteGroup)),
			}), ifMissing, "group", args[0])
		}
		return s.done(s.Admin.UpdateGroup(ctx, args[0], pocketmq.GroupUpdate{
			Consume: ifGiven(cmd, "consume", *consume), Broadcast: ifGiven(cmd, "broadcast", *broadcast), FIFO: ifGiven(cmd, "fifo", *fifo),
			MaxReconsume: ifGiven(cmd, "max-reconsume", int(*maxReconsume)), RetryQueues: ifGiven(cmd, "retry-queues", int(*retryQueues)),
			RetryPolicy: policy, DefaultRetryPolicy: policy == nil && flags.Changed("retry-policy"), Lite: lite,
		}), "updated", "group", args[0])
	}, complete...)
}

func deleteGroup(ctx context.Context, s *Session, args []string) error {
	return s.done(s.Admin.DeleteGroup(ctx, args[0]), "deleted", "group", args[0])
}

type LagView struct {
	Lag     int64          `json:"lag"`
	Unknown string         `json:"lagUnknown,omitempty"` // why Lag is only a lower limit
	Queues  []queueLagView `json:"queues"`
}

type queueLagView struct {
	Topic        string    `json:"topic"`
	Broker       string    `json:"broker"`
	Queue        int       `json:"queue"`
	Committed    int64     `json:"committed"` // -1 = none
	MaxOffset    int64     `json:"maxOffset"`
	Lag          int64     `json:"lag"`
	InFlight     int64     `json:"inFlight"`
	LastConsumed time.Time `json:"lastConsumed,omitzero"`
}

const noOffsets = "the group has no offsets and no consumer that subscribes"

// lagOf takes the reason why queues is incomplete, or "".
func lagOf(queues []pocketmq.QueueLag, unknown string) (LagView, []*format.Table) {
	view := LagView{Unknown: unknown, Queues: []queueLagView{}}
	t := format.NewTable("TOPIC | BROKER | QUEUE | COMMITTED | MAX | LAG | IN FLIGHT | LAST CONSUMED")
	for _, l := range queues {
		v := queueLagView{l.Queue.Topic, l.Queue.BrokerName, l.Queue.QueueID, l.Committed, l.Max, l.Lag, l.InFlight + l.Pulled, l.LastConsumed.UTC()}
		view.Lag, view.Queues = view.Lag+v.Lag, append(view.Queues, v)
		t.Add(v.Topic, v.Broker, v.Queue, offsetCell(v.Committed), v.MaxOffset, v.Lag, v.InFlight, v.LastConsumed)
	}
	switch {
	case len(queues) == 0:
		view.Unknown = cmp.Or(unknown, noOffsets)
		return view, []*format.Table{format.NewTable("").Add("total lag", "unknown: "+view.Unknown)}
	case unknown != "":
		return view, []*format.Table{t, format.NewTable("").Add("total lag", "unknown: "+unknown)}
	}
	return view, []*format.Table{t, format.NewTable("").Add("total lag", view.Lag)}
}

func offsetCell(offset int64) string {
	if offset < 0 {
		return ""
	}
	return fmt.Sprint(offset)
}

func groupLagCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "lag GROUP", Short: "show a group's offset and lag in each queue"}
	cmd.Example = "  pocketmq group lag billing\n  pocketmq group lag --all"
	all := cmd.Flags().Bool("all", false, "show the total lag of every group, in place of one GROUP")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *all {
			return command.WantArgs()(cmd, args)
		}
		return command.WantArgs("group")(cmd, args)
	}
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		if *all {
			return showAllLags(ctx, s)
		}
		return showLag(ctx, s, args)
	}, (*Session).groupNames)
}

type groupLagView struct {
	Group   string   `json:"group"`
	Lag     int64    `json:"lag"`
	Unknown string   `json:"lagUnknown,omitempty"`
	Topics  []string `json:"topics"`
}

func showAllLags(ctx context.Context, s *Session) error {
	names, failure := s.groupNames(ctx)
	if failure != nil && len(names) == 0 {
		return failure
	}
	views, t := []groupLagView{}, format.NewTable("GROUP | LAG | TOPICS")
	for _, name := range names {
		v := groupLagView{Group: name, Topics: []string{}}
		queues, err := s.Admin.Lag(ctx, name)
		for _, q := range queues {
			v.Lag += q.Lag
			if !message.IsRetryTopic(q.Queue.Topic) && !slices.Contains(v.Topics, q.Queue.Topic) {
				v.Topics = append(v.Topics, q.Queue.Topic)
			}
		}
		lag := "unknown"
		switch {
		case err != nil:
			v.Unknown = s.textOf(err)
			if !errors.Is(err, pocketmq.ErrNotFound) {
				failure = cmp.Or(failure, err)
			}
		case len(queues) == 0:
			v.Unknown = noOffsets
		default:
			lag = fmt.Sprint(v.Lag)
		}
		views = append(views, v)
		t.Add(name, lag, v.Topics)
	}
	return errors.Join(failure, s.Show(views, t))
}

func showLag(ctx context.Context, s *Session, args []string) error {
	queues, err := s.Admin.Lag(ctx, args[0])
	var unknown string
	switch {
	case isUnknownGroup(err):
		return err
	case errors.Is(err, pocketmq.ErrNotFound): // a broadcasting group has stopped; nothing has failed
		unknown, err = s.textOf(err), nil
	case err != nil && len(queues) == 0:
		return fmt.Errorf("the lag is unknown: %w", err)
	case err != nil:
		unknown = s.textOf(err)
	}
	view, tables := lagOf(queues, unknown)
	return errors.Join(err, s.Show(view, tables...))
}

type MemberView struct {
	ClientID      string            `json:"clientId"`
	Addr          string            `json:"addr"`
	Subscriptions map[string]string `json:"subscriptions"`
	Queues        []string          `json:"queues"` // TOPIC/BROKER/ID
}

func membersOf(g pocketmq.GroupStatus) ([]MemberView, *format.Table) {
	views, t := []MemberView{}, format.NewTable("CLIENT | ADDRESS | SUBSCRIPTIONS | QUEUES")
	for _, m := range g.Members {
		v := MemberView{m.ClientID, m.Addr, m.Subscriptions, []string{}}
		for _, q := range m.Assigned {
			v.Queues = append(v.Queues, fmt.Sprintf("%s/%s/%d", q.Topic, q.BrokerName, q.QueueID))
		}
		views = append(views, v)
		t.Add(v.ClientID, v.Addr, pairs(v.Subscriptions), v.Queues)
	}
	return views, t
}

func showMembers(ctx context.Context, s *Session, args []string) error {
	g, err := s.Admin.Group(ctx, args[0])
	if err != nil && len(g.Members)+len(g.Queues) == 0 {
		return err
	}
	return errors.Join(err, s.Show(membersOf(g)))
}

func describeGroup(ctx context.Context, s *Session, args []string) error {
	g, err := s.Admin.Group(ctx, args[0])
	if err != nil && len(g.Members)+len(g.Queues) == 0 {
		return err
	}
	var settings *GroupView
	configs, _ := s.Admin.GroupConfigs(ctx, true) // they need an admin account, and Group reports other errors
	if i := slices.IndexFunc(configs, func(c pocketmq.GroupConfig) bool { return c.Name == args[0] }); i >= 0 {
		settings = settingsViewOf(configs[i])
	}
	members, memberTable := membersOf(g)
	lag, lagTables := lagOf(g.Queues, advice.ReplaceGoNames(g.LagUnknown))
	view := struct {
		Group    string       `json:"group"`
		Model    string       `json:"model"`
		Orderly  bool         `json:"orderly"`
		Conflict string       `json:"conflict,omitempty"` // between the members' subscriptions
		Settings *GroupView   `json:"settings,omitempty"`
		Members  []MemberView `json:"members"`
		LagView
	}{args[0], strings.ToLower(fmt.Sprint(g.Model)), g.Orderly, g.Differ, settings, members, lag}
	summary := format.NewTable("").Add("group", view.Group).Add("model", view.Model).Add("orderly", view.Orderly)
	if settings != nil {
		summary.Add("consume", settings.Consume).Add("broadcast", settings.Broadcast)
		summary.Add("max reconsume", settings.MaxReconsume).Add("retry queues", settings.RetryQueues)
		if l := settings.Lite; l.Parent != "" {
			summary.Add("lite parent", l.Parent).Add("lite exclusive", l.Exclusive).Add("lite wildcard", l.Wildcard).Add("lite quota", l.Quota)
			summary.Add("lite reset on takeover", l.ResetOnTakeover).Add("lite reset on unsubscribe", l.ResetOnUnsubscribe)
		}
	}
	if g.Differ != "" {
		summary.Add("conflict", g.Differ)
	}
	return errors.Join(err, s.Show(view, append([]*format.Table{summary, memberTable}, lagTables...)...))
}

type ResetView struct {
	Broker string `json:"broker"`
	Queue  int    `json:"queue"`
	From   int64  `json:"from"` // -1 = no commit
	To     int64  `json:"to"`
}

func groupResetCommand(f *ClientFlags) *cobra.Command {
	var to pocketmq.ConsumeFrom
	var toPlace string
	var dryRun bool
	cmd := &cobra.Command{
		Use: "reset GROUP TOPIC --to POSITION", Short: "move a group's offsets in a topic", Args: command.WantArgs("group", "topic"),
		Long: "Moves a group's offsets in all queues of a topic. Running members follow at once.\n" +
			"--to BROKER/QUEUE@OFFSET moves it in one queue only.\n\n" + positionHelp,
		Example: "  pocketmq group reset billing orders --to first\n  pocketmq group reset billing orders --to 2h --dry-run\n" +
			"  pocketmq group reset billing orders --to broker-a/0@1",
	}
	definePosition(cmd, "to", "the new `POSITION`; required", func(text string) error {
		toPlace = ""
		if strings.Contains(text, "@") {
			toPlace = text
			return nil
		}
		return setPosition(&to)(text)
	})
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "print the new offsets without moving the group")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		group, topic := args[0], args[1]
		if !cmd.Flags().Changed("to") {
			return command.Usagef("missing --to: first, last or a time")
		}
		move := pocketmq.OffsetMove{To: to, DryRun: dryRun}
		if toPlace != "" {
			q, offset, err := parsePlace(topic, toPlace)
			if err != nil {
				return err
			}
			move = pocketmq.OffsetMove{Broker: q.BrokerName, QueueID: q.QueueID, Offset: offset, DryRun: dryRun}
		}
		before, err := s.Admin.Offsets(ctx, group, topic)
		if err != nil {
			return err
		}
		s.warnIfUnread(ctx, group, topic)
		after, err := s.Admin.MoveOffsets(ctx, group, topic, move)
		if err != nil && len(after) == 0 {
			return err
		}
		views, t := []ResetView{}, format.NewTable("BROKER | QUEUE | FROM | TO")
		for _, q := range sortedQueues(after) {
			from, ok := before[q]
			if !ok {
				from = format.None
			}
			views = append(views, ResetView{q.BrokerName, q.QueueID, from, after[q]})
			t.Add(q.BrokerName, q.QueueID, offsetCell(from), after[q])
		}
		return errors.Join(err, s.Show(views, t))
	}, (*Session).groupNames, (*Session).TopicNames)
}

// warnIfUnread warns if a group reads other topics, but not this one.
func (s *Session) warnIfUnread(ctx context.Context, group, topic string) {
	queues, err := s.Admin.Lag(ctx, group)
	if err == nil && len(queues) > 0 && !slices.ContainsFunc(queues, func(q pocketmq.QueueLag) bool { return q.Queue.Topic == topic }) {
		fmt.Fprintf(s.Env.Err, "warning: group %s does not read topic %s, whose messages count as its lag after a reset: "+
			"see pocketmq group lag %[1]s\n", group, topic)
	}
}
