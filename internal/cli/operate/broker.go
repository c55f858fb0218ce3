package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
)

func BrokerCommand(env *command.Env) *cobra.Command {
	f := &ClientFlags{Env: env}
	ofGroup := func(name, short string, act action) *cobra.Command {
		return f.Command(&cobra.Command{
			Use: name + " NAME", Short: short, Args: command.WantArgs("broker group"), Example: "  pocketmq broker " + name + " broker-a",
		}, act, (*Session).brokerNames)
	}
	writes := func(result string, change func(*pocketmq.Admin, context.Context, string) error) action {
		return func(ctx context.Context, s *Session, args []string) error {
			if err := change(s.Admin, ctx, args[0]); err != nil {
				return err
			}
			return s.Show(map[string]string{"broker": args[0], "writes": result}, format.NewTable("").Add(result+" writes to "+args[0]))
		}
	}
	cmd := command.Parent("broker", "inspect, drain and remove brokers",
		f.Command(&cobra.Command{
			Use: "list", Short: "list the registered brokers, and whether producers may send to them", Args: command.WantArgs(),
			Example: "  pocketmq broker list",
		}, listBrokers),
		ofGroup("describe", "show a broker group's members and replication", describeBroker),
		brokerConfigCommand(f),
		brokerStatsCommand(f),
		ofGroup("disable-writes", "make producers avoid a broker group until it registers again", writes("disabled", (*pocketmq.Admin).WipeWritePerm)),
		ofGroup("enable-writes", "undo disable-writes", writes("enabled", (*pocketmq.Admin).AddWritePerm)),
		ofGroup("remove", "remove a stopped broker group from the cluster", func(ctx context.Context, s *Session, args []string) error {
			if err := s.Admin.RemoveBroker(ctx, args[0]); err != nil {
				return err
			}
			return s.Show(map[string]string{"removed": args[0]}, format.NewTable("").Add("removed "+args[0]))
		}))
	cmd.Example = "  pocketmq broker list\n  pocketmq broker describe broker-a"
	return f.Define(cmd)
}

func (s *Session) brokerNames(ctx context.Context) (names []string, err error) {
	groups, err := s.Admin.Brokers(ctx)
	for _, g := range groups {
		names = append(names, g.BrokerName)
	}
	return names, err
}

func (s *Session) brokerGroup(ctx context.Context, name string) (pocketmq.BrokerData, error) {
	groups, err := s.Admin.Brokers(ctx)
	if i := slices.IndexFunc(groups, func(g pocketmq.BrokerData) bool { return g.BrokerName == name }); i >= 0 {
		return groups[i], nil
	}
	if err == nil {
		err = fmt.Errorf("no broker group %s is registered: see pocketmq broker list", name)
	}
	return pocketmq.BrokerData{}, err
}

type BrokerView struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	ID      int64  `json:"id"` // in the routes, where every master has 0
	Role    string `json:"role"`
	Addr    string `json:"addr"`
}

func brokerViews(groups ...pocketmq.BrokerData) ([]BrokerView, *format.Table) {
	views, t := []BrokerView{}, format.NewTable("CLUSTER | BROKER | ID | ROLE | ADDRESS")
	for _, g := range groups {
		for _, id := range slices.Sorted(maps.Keys(g.Addrs)) {
			v := BrokerView{g.Cluster, g.BrokerName, id, "slave", g.Addrs[id]}
			if id == protocol.MasterID {
				v.Role = "master"
			}
			views = append(views, v)
			t.Add(v.Cluster, v.Name, v.ID, v.Role, v.Addr)
		}
	}
	return views, t
}

func listBrokers(ctx context.Context, s *Session, _ []string) error {
	groups, err := s.Admin.Brokers(ctx)
	if err != nil {
		return err
	}
	members, t := brokerViews(groups...)
	t.Rows[0] = append(t.Rows[0], "WRITABLE")
	views := []ListedBrokerView{}
	for i, m := range members {
		v, text := ListedBrokerView{m, new(false)}, ""
		if m.ID == protocol.MasterID {
			if *v.Writable, err = s.Admin.HasWritePerm(ctx, m.Name); err != nil {
				v.Writable = nil
			}
		}
		if v.Writable != nil {
			text = format.Cell(*v.Writable)
		}
		views, t.Rows[i+1] = append(views, v), append(t.Rows[i+1], format.Cell(text))
	}
	return s.Show(views, t)
}

type ListedBrokerView struct {
	BrokerView
	Writable *bool `json:"writable,omitempty"` // in the producers' routes; nil = unknown
}

// replicaView is a slave as its master sees it. Positions count records at PocketMQ, and
// bytes at RocketMQ.
type replicaView struct {
	Addr   string `json:"addr"` // of its replication connection
	Acked  int64  `json:"acked"`
	Lag    int64  `json:"lag"`
	InSync bool   `json:"inSync"`
}

func describeBroker(ctx context.Context, s *Session, args []string) error {
	g, err := s.brokerGroup(ctx, args[0])
	if err != nil {
		return err
	}
	members, memberTable := brokerViews(g)
	view := struct {
		Members []BrokerView  `json:"members"`
		LogEnd  *int64        `json:"logEnd,omitempty"` // of the master
		Slaves  []replicaView `json:"slaves"`
	}{Members: members, Slaves: []replicaView{}}
	master, ok := g.Addrs[protocol.MasterID]
	if !ok {
		return errors.Join(fmt.Errorf("%s has no master", g.BrokerName), s.Show(view, memberTable))
	}
	status, err := s.Admin.ReplicationStatus(ctx, master)
	if errors.Is(err, pocketmq.ErrNotSupported) { // RocketMQ 4
		return s.Show(view, memberTable)
	} else if err != nil {
		return errors.Join(err, s.Show(view, memberTable))
	}
	view.LogEnd = &status.End
	tables, slaves := []*format.Table{memberTable, format.NewTable("").Add("log end", status.End)}, format.NewTable("SLAVE CONNECTION | ACKED | LAG | IN SYNC")
	for _, slave := range status.Slaves {
		view.Slaves = append(view.Slaves, replicaView{slave.Addr, slave.Acked, slave.Lag, slave.InSync})
		slaves.Add(slave.Addr, slave.Acked, slave.Lag, slave.InSync)
	}
	if len(status.Slaves) > 0 {
		tables = append(tables, slaves)
	}
	return s.Show(view, tables...)
}

func brokerConfigCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "config NAME", Short: "show a broker's settings", Args: command.WantArgs("broker group")}
	cmd.Example = "  pocketmq broker config broker-a"
	id := cmd.Flags().Int64("id", 0, "the member with this `ID` in pocketmq broker list (default: the master)")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		g, err := s.brokerGroup(ctx, args[0])
		if err != nil {
			return err
		}
		addr, ok := g.Addrs[*id]
		if !ok {
			return fmt.Errorf("%s has no member %d: see pocketmq broker list", g.BrokerName, *id)
		}
		values, err := s.Admin.BrokerSettings(ctx, addr)
		if err != nil {
			return err
		}
		t := format.NewTable("")
		for _, key := range slices.Sorted(maps.Keys(values)) {
			if conf.IsSecretKey(key) && values[key] != "" { // RocketMQ reports its credentials
				values[key] = "[redacted]"
			}
			t.Add(key, values[key])
		}
		return s.Show(values, t)
	}, (*Session).brokerNames)
}

type BrokerStatsView struct {
	Name     string            `json:"name"`
	ID       int64             `json:"id"`
	Addr     string            `json:"addr"`
	Version  string            `json:"version"`
	Started  time.Time         `json:"started,omitzero"`
	PutRate  float64           `json:"putRate"` // messages per second
	GetRate  float64           `json:"getRate"`
	DiskUsed float64           `json:"diskUsed"` // 0 to 1; negative if unknown
	Oldest   time.Time         `json:"oldest,omitzero"`
	Values   map[string]string `json:"values"`
}

func brokerStatsCommand(f *ClientFlags) *cobra.Command {
	return f.Command(&cobra.Command{
		Use: "stats", Short: "show each broker's rates and disk use", Args: command.WantArgs(), Example: "  pocketmq broker stats",
		Long: "Shows each broker's messages per second, disk use and oldest message, the size and\n" +
			"limit of its directory, and the room for sends. A full broker adds why it refuses\n" +
			"them. --json adds all figures of mqadmin brokerStatus.",
	}, func(ctx context.Context, s *Session, _ []string) error {
		all, err := s.Admin.BrokerStats(ctx)
		if err != nil {
			return err
		}
		var errs []error
		views, t := []BrokerStatsView{}, format.NewTable("BROKER | ID | VERSION | STARTED | IN/S | OUT/S | DISK | OLDEST MESSAGE | DIRECTORY | LIMIT | ROOM")
		tables := []*format.Table{t}
		for _, b := range all {
			if b.Err != nil {
				errs = append(errs, fmt.Errorf("broker %s %d: %w", b.Name, b.ID, b.Err))
				continue
			}
			disk := ""
			if b.DiskUsed >= 0 {
				disk = fmt.Sprintf("%.0f%%", 100*b.DiskUsed)
			}
			views = append(views, BrokerStatsView{b.Name, b.ID, b.Addr, b.Version, b.Started.UTC(), b.PutRate, b.GetRate, b.DiskUsed, b.Oldest.UTC(), b.Values})
			t.Add(b.Name, b.ID, b.Version, b.Started, fmt.Sprintf("%.1f", b.PutRate), fmt.Sprintf("%.1f", b.GetRate), disk, b.Oldest,
				sizeCell(b.Values["dirBytes"]), sizeCell(b.Values["maxBytes"]), sizeCell(b.Values["roomBytes"]))
			if reason := b.Values["diskFull"]; reason != "" {
				tables = append(tables, format.NewTable("").Add(b.Name+" refuses sends: "+advice.ReplaceGoNames(reason)))
			}
		}
		return errors.Join(append(errs, s.Show(views, tables...))...)
	})
}

// sizeCell formats a figure in bytes, or returns "" if the broker does not report it.
func sizeCell(figure string) string {
	n, err := strconv.ParseInt(figure, 10, 64)
	if err != nil {
		return ""
	}
	return format.Size(n)
}
