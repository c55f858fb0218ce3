package dropin

import (
	"context"
	"errors"
	"net/netip"
	"regexp"

	"github.com/pocketmq/pocketmq/internal/chaos"
)

// Broker configures a broker outside a Cluster. Every setting that can change at run time is then
// open to updates, and so is its address in the routes.
type Broker struct {
	Host  string        // in the routes, where a name is left for clients to look up
	Chaos *chaos.Engine // may be nil
}

type key struct{}

// With returns the context in which to start the broker.
func With(ctx context.Context, b Broker) context.Context { return context.WithValue(ctx, key{}, &b) }

// Of returns what With has added to ctx, or nil.
func Of(ctx context.Context) *Broker {
	b, _ := ctx.Value(key{}).(*Broker)
	return b
}

// CheckHost accepts what clients could dial.
func CheckHost(host string) error {
	ip, err := netip.ParseAddr(host)
	if err == nil && !ip.IsUnspecified() || len(host) <= 253 && regexp.MustCompile(`^[\w.-]*[A-Za-z][\w.-]*$`).MatchString(host) {
		return nil
	}
	return errors.New("must be the IP address or host name that clients dial, without a port")
}
