package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// An advertised address may lead to another broker than the registered one: 127.0.0.1 does so from
// any other machine. Default names are equal in all clusters, so they do not show that.

// AdvertiseFix is the remedy for such an address.
const AdvertiseFix = "advertise an address that leads to the broker from this machine (brokerIP1, or BrokerConfig.AdvertiseAddr)"

// versionPause is the time between two comparisons of a broker with its registration.
const versionPause = time.Second

// IsRegistered reports whether the broker at q.Addr is the one that has registered with the name servers.
// They keep the version of its topic table, which has the time of the last change. version queries the
// broker for its VersionText, and returns "" if it has none. timeout limits a request, and a
// registration may take that long plus delay.
func (c *Client) IsRegistered(ctx context.Context, q protocol.QueryDataVersionRequest, timeout, delay time.Duration,
	version func(context.Context) (string, error)) (bool, error) {
	deadline := time.Now().Add(timeout + delay)
	for seen := make(map[string]bool); ; {
		v, err := version(ctx)
		if v == "" {
			return true, err
		}
		seen[v] = true
		if c.hasVersion(ctx, q, timeout, seen) {
			return true, ctx.Err()
		}
		if time.Now().After(deadline) {
			return false, nil
		}
		if err := node.Sleep(ctx, versionPause); err != nil {
			return false, err
		}
	}
}

// hasVersion reports whether a name server has one of the versions, or none reports any.
func (c *Client) hasVersion(ctx context.Context, q protocol.QueryDataVersionRequest, timeout time.Duration, versions map[string]bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var same, other atomic.Bool
	_ = c.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error { // those that respond decide
		r, err := protocol.Call(ctx, conn, new(q))
		switch {
		case err != nil || r.Version == protocol.DataVersion{}:
		case versions[VersionText(r.Version)]:
			same.Store(true)
		default:
			other.Store(true)
		}
		return err
	})
	return same.Load() || !other.Load()
}

// VersionText has the format of registeredVersion in a broker's runtime info. It leaves out the
// state version, which an election changes.
func VersionText(v protocol.DataVersion) string { return fmt.Sprintf("%d/%d", v.Timestamp, v.Counter) }
