package migrate

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// identify checks the broker's names, and sets b.process.
func (b *broker) identify(ctx context.Context) error {
	name, cluster := b.settings["brokerName"], b.settings["brokerClusterName"]
	if name != "" && name != b.name || cluster != "" && cluster != b.clusterName {
		return b.wrongAddress(fmt.Sprintf("broker %s of cluster %s", name, cluster))
	}
	info, err := call(ctx, b, &protocol.GetRuntimeInfoRequest{})
	if err != nil {
		return err
	}
	// RocketMQ and older releases of PocketMQ report no processId.
	b.process = strings.Join([]string{
		info.Values["processId"], info.Values["bootTimestamp"], b.clusterName, b.name,
		b.settings["brokerIP1"], b.settings["listenPort"], b.settings["storePathRootDir"],
	}, " ")
	return nil
}

func (b *broker) wrongAddress(reached string) error {
	return fmt.Errorf("%w: the address %s of %s broker %s leads to %s; %s", protocol.ErrInvalidConfig, b.addr, b.role, b.name, reached, client.AdvertiseFix)
}

// sharedWith returns a broker that both clusters reach, or nil.
func (cl *cluster) sharedWith(other *cluster) *broker {
	for _, b := range cl.brokers {
		if o := other.broker(b.name); o != nil && o.process == b.process {
			return b
		}
	}
	return nil
}

// connect loads a cluster that is used alone, and verifies its brokers.
func (cl *cluster) connect(ctx context.Context) error {
	if err := cl.load(ctx); err != nil {
		return err
	}
	return each(ctx, cl.brokers, (*broker).verify)
}

// verify checks that the broker is the one that has registered with the cluster's name servers.
// RocketMQ may register a change one period late.
func (b *broker) verify(ctx context.Context) error {
	q := protocol.QueryDataVersionRequest{Cluster: b.clusterName, BrokerName: b.name, Addr: b.addr}
	period := b.duration("registerNameServerPeriod", time.Millisecond)
	if ok, err := b.client.IsRegistered(ctx, q, b.cfg.Timeout, period, b.registeredVersion); ok || err != nil {
		return err
	}
	return b.wrongAddress(fmt.Sprintf("a broker of that name whose registration the %s's name servers do not have", b.role))
}

// registeredVersion returns the version that the broker's name servers have or will get. It is ""
// for an older release of PocketMQ.
func (b *broker) registeredVersion(ctx context.Context) (string, error) {
	if b.apache {
		table, err := call(ctx, b, &protocol.GetAllTopicConfigRequest{Page: &protocol.Page{Most: 1}})
		if err != nil {
			return "", err
		}
		return client.VersionText(table.Version), nil
	}
	info, err := call(ctx, b, &protocol.GetRuntimeInfoRequest{})
	if err != nil {
		return "", err
	}
	return info.Values["registeredVersion"], nil
}
