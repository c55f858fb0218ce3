package operate

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// LiteView is a pocketmq.LiteGroup.
type LiteView struct {
	Parent             string `json:"parent"`
	Exclusive          bool   `json:"exclusive"`
	Wildcard           bool   `json:"wildcard"`
	ResetOnTakeover    bool   `json:"resetOnTakeover"`
	ResetOnUnsubscribe bool   `json:"resetOnUnsubscribe"`
	Quota              int    `json:"quota"`
}

// defineLiteFlags adds a group's settings for lite topics. The result returns nil if none is given.
func defineLiteFlags(cmd *cobra.Command) func() (*pocketmq.LiteGroup, error) {
	var g pocketmq.LiteGroup
	flags := cmd.Flags()
	flags.StringVar(&g.Parent, "lite-parent", "", `bind the group to the lite topics of `+"`TOPIC`"+`, or with "" to none; replaces all --lite settings`)
	flags.BoolVar(&g.Exclusive, "lite-exclusive", false, "a subscriber takes a lite topic from the previous one")
	flags.BoolVar(&g.Wildcard, "lite-wildcard", false, "every client receives all lite topics")
	flags.BoolVar(&g.ResetOnTakeover, "lite-reset-on-takeover", false, "rewind a lite topic that changes its exclusive subscriber")
	flags.BoolVar(&g.ResetOnUnsubscribe, "lite-reset-on-unsubscribe", false, "rewind a lite topic that a client unsubscribes from")
	flags.Func("lite-quota", "a client may subscribe to `N` lite topics (default 2000)", format.PositiveFlag(&g.Quota))
	return func() (_ *pocketmq.LiteGroup, err error) {
		flags.Visit(func(f *pflag.Flag) {
			if strings.HasPrefix(f.Name, "lite-") && f.Name != "lite-parent" && g.Parent == "" {
				err = command.Usagef("--%s needs --lite-parent TOPIC", f.Name)
			}
		})
		return ifGiven(cmd, "lite-parent", g), err
	}
}

// LiteLagView is a pocketmq.LiteLag.
type LiteLagView struct {
	Name   string    `json:"name"`
	Broker string    `json:"broker"`
	Lag    int64     `json:"lag"`
	Oldest time.Time `json:"oldest,omitzero"`
}

func liteLagCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "lite-lag GROUP", Short: "show the lite topics in which a group lags most", Args: command.WantArgs("group")}
	cmd.Example = "  pocketmq group lite-lag agents --limit 5"
	limit := cmd.Flags().Int("limit", 20, "show at most `N` lite topics")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		lags, err := s.Admin.LiteLag(ctx, args[0], *limit)
		if err != nil && len(lags) == 0 {
			return err
		}
		views, t := []LiteLagView{}, format.NewTable("LITE TOPIC | BROKER | LAG | OLDEST")
		for _, l := range lags {
			l.Oldest = l.Oldest.UTC()
			views = append(views, LiteLagView(l))
			t.Add(l.Name, l.Broker, l.Lag, l.Oldest)
		}
		return errors.Join(err, s.Show(views, t))
	}, (*Session).groupNames)
}
