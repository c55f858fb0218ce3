package serve

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
)

// checkServers warns once of each reason why mqproxy cannot use its servers. It returns when the
// registered masters have responded, a server has denied access, or ctx has ended.
func checkServers(ctx context.Context, remote *grpcproxy.Remote, note func(format string, args ...any)) error {
	const poll = 2 * time.Second
	admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: remote.NameServers, Transport: remote.Transport})
	if err != nil {
		return err
	}
	defer admin.Close() // it changes nothing
	if err := admin.Start(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	warned := make(map[string]bool)
	warn := func(err error, remedy string) {
		if !warned[remedy] && ctx.Err() == nil {
			note("%s; %s", advice.WithJavaOptions(err.Error()), remedy)
		}
		warned[remedy] = true
	}
	awaitNameServer(ctx, remote.NameServers)
	for {
		groups, listErr := admin.Brokers(ctx)
		err := errors.Join(listErr, queryMasters(ctx, admin, groups))
		switch {
		case errors.Is(err, pocketmq.ErrAccessDenied): // its text advises an account, which mqproxy cannot take
			note("a server has access control, which mqproxy does not support: use mqbroker --enable-proxy")
			return nil
		case listErr != nil:
			warn(err, "requests fail until a name server responds: check -n or NAMESRV_ADDR")
		case errors.Is(err, pocketmq.ErrUnreachable):
			warn(err, "requests fail until mqproxy reaches the broker: check its brokerIP1")
		case err == nil && len(groups) > 0:
			return nil
		}
		if node.Sleep(ctx, poll) != nil {
			return nil
		}
	}
}

// queryMasters sends each master a request that needs an account if access control is on.
func queryMasters(ctx context.Context, admin *pocketmq.Admin, groups []pocketmq.BrokerData) error {
	return node.Each(groups, func(g pocketmq.BrokerData) error {
		addr := g.Addrs[protocol.MasterID]
		if addr == "" {
			return nil
		}
		_, err := admin.BrokerSettings(ctx, addr)
		return err
	})
}
