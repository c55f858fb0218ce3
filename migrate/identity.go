package migrate

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// An advertised address may lead to another broker than the registered one: 127.0.0.1 does so from
// any other machine. Default names are equal in all clusters, so they do not show that.

const advertiseFix = "advertise an address that leads to the broker from this machine (brokerIP1, or BrokerConfig.AdvertiseAddr)"

// versionPause is the time between two comparisons of a broker with its registration.
const versionPause = time.Second

// identify checks the broker's names, and sets b.process.
func (b *broker) identify(ctx context.Context) error {
	name, cluster := b.settings["brokerName"], b.settings["brokerClusterName"]
	if name != "" && name != b.name || cluster != "" && cluster != b.cluster {
		return b.misdirected(fmt.Sprintf("broker %s of cluster %s", name, cluster))
	}
	info, err := call(ctx, b, &protocol.GetRuntimeInfoRequest{})
	if err != nil {
		return err
	}
	// RocketMQ and older releases of PocketMQ report no processId.
	b.process = strings.Join([]string{
		info.Values["processId"], info.Values["bootTimestamp"], b.cluster, b.name,
		b.settings["brokerIP1"], b.settings["listenPort"], b.settings["storePathRootDir"],
	}, " ")
	return nil
}

func (b *broker) misdirected(reached string) error {
	return fmt.Errorf("%w: the address %s of %s broker %s leads to %s; %s", protocol.ErrInvalidConfig, b.addr, b.role, b.name, reached, advertiseFix)
}

// sharedWith returns a broker that both sites reach, or nil.
func (s *site) sharedWith(other *site) *broker {
	for _, b := range s.brokers {
		if o := other.broker(b.name); o != nil && o.process == b.process {
			return b
		}
	}
	return nil
}

// connect loads a site that is used alone, and verifies its brokers.
func (s *site) connect(ctx context.Context) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	return each(ctx, s.brokers, (*broker).verify)
}

// verify checks that the broker is the one that has registered with the site's name servers. They
// keep the version of its topic table, which has the time of the last change. RocketMQ may register
// a change one period late.
func (b *broker) verify(ctx context.Context) error {
	deadline := time.Now().Add(b.cfg.Timeout + b.duration("registerNameServerPeriod", time.Millisecond))
	for seen := make(map[string]bool); ; {
		version, err := b.registeredVersion(ctx)
		if version == "" {
			return err
		}
		if seen[version] = true; b.isRegisteredWith(ctx, seen) {
			return ctx.Err()
		}
		if time.Now().After(deadline) {
			return b.misdirected(fmt.Sprintf("a broker of that name whose registration the %s's name servers do not have", b.role))
		}
		if err := node.Sleep(ctx, versionPause); err != nil {
			return err
		}
	}
}

// registeredVersion returns the version that the broker's name servers have or will get. It is ""
// for an older release of PocketMQ.
func (b *broker) registeredVersion(ctx context.Context) (string, error) {
	if b.apache {
		table, err := call(ctx, b, &protocol.GetAllTopicConfigRequest{Page: &protocol.Page{Most: 1}})
		if err != nil {
			return "", err
		}
		return versionText(table.Version), nil
	}
	info, err := call(ctx, b, &protocol.GetRuntimeInfoRequest{})
	if err != nil {
		return "", err
	}
	return info.Values["registeredVersion"], nil
}

// isRegisteredWith reports whether a name server has one of the versions, or none reports any.
func (b *broker) isRegisteredWith(ctx context.Context, versions map[string]bool) bool {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Timeout)
	defer cancel()
	var same, other atomic.Bool
	_ = b.client.EachNameServer(ctx, func(ctx context.Context, c protocol.Conn) error { // those that respond decide
		r, err := protocol.Call(ctx, c, &protocol.QueryDataVersionRequest{Cluster: b.cluster, BrokerName: b.name, Addr: b.addr})
		switch {
		case err != nil || r.Version == protocol.DataVersion{}:
		case versions[versionText(r.Version)]:
			same.Store(true)
		default:
			other.Store(true)
		}
		return err
	})
	return same.Load() || !other.Load()
}

// versionText leaves out the state version, which an election changes.
func versionText(v protocol.DataVersion) string { return fmt.Sprintf("%d/%d", v.Timestamp, v.Counter) }
