package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// Brokers lists the registered broker groups, sorted by name. In Addrs, a master has the ID 0.
func (a *Admin) Brokers(ctx context.Context) ([]BrokerData, error) {
	groups, err := resultWithin(ctx, a, "list brokers", func(ctx context.Context) ([]protocol.BrokerData, error) { return a.impl.BrokerGroups(ctx) })
	return brokerData(groups), err
}

// StoppedBrokers lists the broker groups that have left the routes, until they return or RemoveBroker
// removes them. RocketMQ's name servers do not know them.
func (a *Admin) StoppedBrokers(ctx context.Context) ([]string, error) {
	return resultWithin(ctx, a, "list stopped brokers", func(ctx context.Context) ([]string, error) { return a.impl.StoppedBrokers(ctx) })
}

// RemoveBroker removes a stopped broker group from the cluster, with the changes that wait for it.
// Backups, resets and tables then work without it. Its directories stay. If it starts again, it
// rejoins without those changes. For a running group, the call discards the changes of accounts that
// wait for its stopped slaves. With an ACL it needs an administrator. New topics that have waited for
// the group's retention then follow that of their broker.
//
// Errors: ErrIllegalOperation while the group runs; ErrNotFound; ErrNotSupported from RocketMQ's name
// server; ErrUnreachable unless every name server responds. The call may be repeated.
func (a *Admin) RemoveBroker(ctx context.Context, broker string) error {
	return a.withTimeout(ctx, "remove broker group "+truncate.Name(broker), func(ctx context.Context) error { return a.impl.RemoveBroker(ctx, broker) })
}

func brokerData(groups []protocol.BrokerData) (list []BrokerData) {
	for _, b := range groups {
		list = append(list, BrokerData{b.Cluster, b.BrokerName, maps.Clone(b.Addrs)})
	}
	return list
}

// NameServerSettings returns the settings of each name server by its address, and then by RocketMQ's
// keys. If some name servers fail, the results of the others are returned with an error that names
// the failed ones. With an ACL it needs an administrator. Java: getNameServerConfig.
func (a *Admin) NameServerSettings(ctx context.Context) (map[string]map[string]string, error) {
	return resultWithin(ctx, a, "settings of the name servers", func(ctx context.Context) (map[string]map[string]string, error) {
		return a.impl.NameServerSettings(ctx)
	})
}

// BrokerSettings returns the settings of the broker at addr, by RocketMQ's keys. Those of
// RocketMQ's broker may include credentials. Java: getBrokerConfig.
func (a *Admin) BrokerSettings(ctx context.Context, addr string) (map[string]string, error) {
	return resultWithin(ctx, a, "settings of the broker at "+addr, func(ctx context.Context) (map[string]string, error) {
		resp, err := admin.Request(ctx, a.impl, addr, &protocol.GetBrokerConfigRequest{})
		return maps.Clone(cmp.Or(resp, new(protocol.GetBrokerConfigResponse)).Settings), err
	})
}

// UpdateBrokerSettings changes settings of the broker at addr, by RocketMQ's keys. A PocketMQ broker
// changes all or none, until its next start, and only those of BrokerConfig.UpdatableKeys. A key or
// value with a line break or a backslash is ErrInvalidConfig. Java: updateBrokerConfig.
func (a *Admin) UpdateBrokerSettings(ctx context.Context, addr string, settings map[string]string) error {
	var lines strings.Builder
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if strings.ContainsAny(key+settings[key], "\r\n\\") || strings.Contains(key, "=") {
			return fmt.Errorf("%w: setting %q: want a plain key and a value on one line, without a backslash", ErrInvalidConfig, truncate.Name(key))
		}
		fmt.Fprintf(&lines, "%s=%s\n", key, settings[key])
	}
	return a.withTimeout(ctx, "change settings of the broker at "+addr, func(ctx context.Context) error {
		_, err := admin.Request(ctx, a.impl, addr, &protocol.UpdateBrokerConfigRequest{Settings: lines.String()})
		return err
	})
}

// ReplicationStatus queries the broker at addr. Positions count records at PocketMQ, and bytes at
// RocketMQ 5. RocketMQ 4 returns ErrNotSupported. Java: getBrokerHAStatus.
func (a *Admin) ReplicationStatus(ctx context.Context, addr string) (*protocol.GetHAStatusResponse, error) {
	return resultWithin(ctx, a, "replication of the broker at "+addr, func(ctx context.Context) (*protocol.GetHAStatusResponse, error) {
		return admin.Request(ctx, a.impl, addr, &protocol.GetHAStatusRequest{})
	})
}

// HasWritePerm reports whether the routes let producers send to a broker group.
// Errors: see WipeWritePerm.
func (a *Admin) HasWritePerm(ctx context.Context, broker string) (bool, error) {
	return callWithin(ctx, a, perRequest, "write permission of "+broker, func(ctx context.Context) (bool, error) {
		return a.impl.HasWritePerm(ctx, broker)
	})
}

// WipeWritePerm marks all topics of a broker group as not writable in every name
// server's routes, for example before the broker is removed. Producers send elsewhere
// after their next route refresh. Consumers are not affected.
//
// The broker itself still accepts sends, and producers of an ordered topic
// (TopicConfig.Order) keep using its queues. A topic regains its permission when its
// settings change on the broker. All topics do when the broker restarts or reconnects,
// or the name server restarts.
//
// Errors: ErrNotFound if no name server knows a topic of the broker group;
// ErrUnreachable, ErrTimeout. Name servers that were reached keep the change, and the
// call may be repeated. Java: wipeWritePermOfBroker.
//
// To make the broker refuse sends too, set its brokerPermission to 4 with UpdateBrokerSettings.
func (a *Admin) WipeWritePerm(ctx context.Context, broker string) error {
	return a.withTimeout(ctx, "wipe write permission of "+broker, func(ctx context.Context) error { return a.impl.SetWritePerm(ctx, broker, false) })
}

// AddWritePerm undoes WipeWritePerm: every name server's routes show each topic's own
// permission again. RocketMQ's name servers make all topics of the broker group readable
// and writable instead. Errors: see WipeWritePerm. Java: addWritePermOfBroker.
func (a *Admin) AddWritePerm(ctx context.Context, broker string) error {
	return a.withTimeout(ctx, "add write permission of "+broker, func(ctx context.Context) error { return a.impl.SetWritePerm(ctx, broker, true) })
}

// BrokerStats holds a running broker's statistics, as shown by mqadmin brokerStatus.
type BrokerStats struct {
	Name string // of the broker group
	ID   int64  // in the routes: 0 for the master
	Addr string
	Err  error // why the query failed; the fields below are then zero

	Version          string // of RocketMQ's protocol, such as "V5_3_3"
	Started          time.Time
	PutRate, GetRate float64           // messages per second, over the last minute
	DiskUsed         float64           // used fraction of the file system, 0 to 1; negative if unknown
	Oldest           time.Time         // store time of the first message; zero without one
	Values           map[string]string // all figures, by RocketMQ's names
}

// BrokerStats queries every master and slave in the routes, and sorts them by name and ID.
// It fails only if it cannot list the brokers. With an ACL it needs an administrator.
func (a *Admin) BrokerStats(ctx context.Context) ([]BrokerStats, error) {
	var brokers []*BrokerStats
	if err := a.withTimeout(ctx, "broker statistics", func(ctx context.Context) error {
		groups, err := a.impl.BrokerGroups(ctx)
		for _, g := range groups {
			for id, addr := range g.Addrs {
				brokers = append(brokers, &BrokerStats{Name: g.BrokerName, ID: id, Addr: addr})
			}
		}
		return errors.Join(err, node.Each(brokers, func(s *BrokerStats) error {
			resp, err := admin.Request(ctx, a.impl, s.Addr, &protocol.GetRuntimeInfoRequest{})
			s.Err = err
			if err == nil {
				s.parse(resp.Values)
			}
			return nil
		}))
	}); err != nil {
		return nil, err
	}
	list := make([]BrokerStats, len(brokers))
	for i, s := range brokers {
		list[i] = *s
	}
	slices.SortFunc(list, func(a, b BrokerStats) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list, nil
}

// parse leaves a field zero if its figure is missing or malformed.
func (s *BrokerStats) parse(values map[string]string) {
	number := func(text string, field int) (f float64) {
		if fields := strings.Fields(text); field < len(fields) {
			f, _ = strconv.ParseFloat(fields[field], 64)
		}
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return 0
		}
		return f
	}
	instant := func(key string) (t time.Time) {
		if ms := number(values[key], 0); ms > 0 {
			t = time.UnixMilli(int64(ms))
		}
		return t
	}
	s.Values, s.Version, s.DiskUsed = values, values["brokerVersionDesc"], number(values["commitLogDiskRatio"], 0)
	s.Started, s.Oldest = instant("bootTimestamp"), instant("earliestMessageTimeStamp")
	const minute = 1 // of the rates over 10 s, 1 min and 10 min
	s.PutRate, s.GetRate = number(values["putTps"], minute), number(cmp.Or(values["getTransferredTps"], values["getTransferedTps"]), minute)
}
