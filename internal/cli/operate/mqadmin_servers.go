package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// printValues prints one line for each key. layout has two verbs, for the key and its value.
func (m *mqadmin) printValues(heading, layout string, values map[string]string) error {
	var text strings.Builder
	if heading != "" {
		fmt.Fprintf(&text, "============%s============\n", format.Escaped(heading))
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(&text, layout+"\n", format.Escaped(key), format.Escaped(values[key]))
	}
	_, err := fmt.Fprint(m.Env.Out, text.String())
	return err
}

// The layouts of RocketMQ's mqadmin.
const (
	settingLayout = "%-50s=  %s"
	figureLayout  = "%-32s: %s"
)

func (m *mqadmin) getNamesrvConfig() *cobra.Command {
	return m.command("getNamesrvConfig", "print the name servers' settings", "", "broker list", nil, func(ctx context.Context, s *Session) error {
		settings, err := s.Admin.NameServerSettings(ctx)
		if err != nil {
			return err
		}
		for _, addr := range slices.Sorted(maps.Keys(settings)) {
			err = errors.Join(err, m.printValues(addr, settingLayout, settings[addr]))
		}
		return err
	})
}

func (m *mqadmin) getBrokerConfig() *cobra.Command {
	cmd := m.command("getBrokerConfig", "print the brokers' settings", "-c DefaultCluster", "broker config", nil, func(ctx context.Context, s *Session) error {
		show := func(heading, addr string) error {
			settings, err := s.Admin.BrokerSettings(ctx, addr)
			if err != nil {
				return err
			}
			return m.printValues(heading, settingLayout, settings)
		}
		if m.broker != "" {
			return show(m.broker, m.broker)
		}
		groups, err := m.masters(ctx, s)
		for _, g := range groups {
			for _, id := range slices.Sorted(maps.Keys(g.Addrs)) {
				role := "Slave: "
				if id == 0 {
					role = "Master: "
				}
				err = errors.Join(err, show(role+g.Addrs[id], g.Addrs[id]))
			}
		}
		return err
	})
	m.defineTarget(cmd)
	return cmd
}

func (m *mqadmin) brokerStatus() *cobra.Command {
	cmd := m.command("brokerStatus", "print the brokers' statistics", "-c DefaultCluster", "broker stats", nil, func(ctx context.Context, s *Session) error {
		isOther := func(pocketmq.BrokerStats) bool { return false }
		if m.broker != "" {
			settings, err := m.locateBroker(ctx, s, true) // with -b, RocketMQ's mqadmin ignores a wrong -n
			if err != nil {
				return err
			}
			isOther = func(b pocketmq.BrokerStats) bool { // by name, because only mqbroker reports its address
				return b.Name != settings["brokerName"] || fmt.Sprint(b.ID) != settings["brokerId"]
			}
		}
		brokers, err := s.Admin.BrokerStats(ctx)
		if err != nil {
			return err
		}
		brokers = slices.DeleteFunc(brokers, isOther)
		if len(brokers) == 0 {
			return fmt.Errorf("%w: see mqadmin clusterList", errNoBroker)
		}
		for _, b := range brokers {
			layout := figureLayout
			if m.broker == "" {
				layout = fmt.Sprintf("%-24s %s", strings.ReplaceAll(format.Escaped(b.Addr), "%", "%%"), figureLayout)
			}
			err = errors.Join(err, b.Err, m.printValues("", layout, b.Values))
		}
		return err
	})
	m.defineTarget(cmd)
	return cmd
}
