package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// probeTimeout limits the first request to another replica.
const probeTimeout = time.Second

// peer is another replica of the group that has responded.
type peer struct {
	addr string
	conn protocol.Conn
	log  *protocol.ReadReplicaResponse
}

// dialPeers returns the replicas that respond to q, the one with the latest log first.
// absent is why others did not. closePeers must follow.
func (r *Replica) dialPeers(ctx context.Context, q protocol.ReadReplicaRequest) (peers []peer, absent error) {
	var mu sync.Mutex // guards peers
	absent = node.Each(r.peerAddrs(ctx), func(addr string) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		conn, err := r.dialBroker(ctx, addr)
		if err != nil {
			return err
		}
		log, err := protocol.Call(ctx, conn, &q)
		if err != nil {
			_ = conn.Close() // no request is pending
			return fmt.Errorf("replica at %s: %w", addr, err)
		}
		mu.Lock()
		defer mu.Unlock()
		peers = append(peers, peer{addr, conn, log})
		return nil
	})
	slices.SortFunc(peers, func(a, b peer) int {
		return cmp.Or(cmp.Compare(b.log.LastEpoch, a.log.LastEpoch), cmp.Compare(b.log.End, a.log.End), cmp.Compare(a.addr, b.addr))
	})
	return peers, absent
}

// allOthers reports whether so many replicas are the rest of the group. If its size is unknown, one is.
func (r *Replica) allOthers(replicas int) bool { return replicas >= max(1, r.cfg.GroupSize-1) }

func closePeers(peers []peer) {
	for _, p := range peers {
		_ = p.conn.Close() // no request is pending
	}
}

// peerAddrs returns the addresses of the other running replicas, as the controller or any
// name server knows them.
func (r *Replica) peerAddrs(ctx context.Context) []string {
	if r.Failover() {
		addrs, _ := r.cfg.Controller.Others(r.env.ID)
		return addrs
	}
	addrs, _ := r.listedSlaves(ctx)
	return addrs
}

// listedSlaves returns the other slaves that any name server lists, and whether one responded.
func (r *Replica) listedSlaves(ctx context.Context) (_ []string, reached bool) {
	ctx, cancel := context.WithTimeout(ctx, registrar.Timeout)
	defer cancel()
	var mu sync.Mutex // guards addrs and reached
	addrs := make(map[string]bool)
	_ = node.Each(r.cfg.NameServers, func(server string) error { // the registrar reports unreachable ones
		conn, err := r.cfg.Transport.DialNameServer(ctx, protocol.Dial{Node: r.env.Node(), Addr: server})
		if err != nil {
			return err
		}
		defer conn.Close()
		group, err := conn.GetBrokerMemberGroup(ctx, &protocol.GetBrokerMemberGroupRequest{Cluster: r.env.Cluster, BrokerName: r.env.Name})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		reached = true
		for id, addr := range group.Addrs {
			if id != protocol.MasterID && addr != r.addr.String() {
				addrs[addr] = true
			}
		}
		return nil
	})
	return slices.Collect(maps.Keys(addrs)), reached
}

// maxReadBytes limits the records of one ReadReplica response, apart from the last one.
const maxReadBytes = 1 << 20

// ReadReplica serves another replica that inspects this one or restores records from it.
func (r *Replica) ReadReplica(ctx context.Context, _ *node.Session, q *protocol.ReadReplicaRequest) (*protocol.ReadReplicaResponse, error) {
	log := replicaLog{r}
	resp := &protocol.ReadReplicaResponse{LastEpoch: r.lastEpoch(), Promised: localEpochs{r.state}.Highest(), Confirmed: log.Confirmed()}
	resp.First, resp.End = log.Bounds()
	resp.Pauses, resp.LostTables = r.store().Pauses(), int64(r.state.saved.Load().LostTables)
	if resp.End == 0 && r.tables.Load() != tablesCopied { // its directory may be new
		resp.LostTables = int64(metadata.AllTables)
	}
	if q.ProbeDisk {
		if err := errors.Join(r.storage.Err(), r.state.update(func(*savedState) bool { return true })); err != nil {
			return nil, r.storage.WriteError(err)
		}
	}
	if q.ProbeNameServers {
		if _, reached := r.listedSlaves(ctx); !reached {
			return nil, protocol.Errorf(protocol.ServiceNotAvailable, "%s reaches no name server", r.env.Node())
		}
	}
	var err error
	if q.Beginning {
		if resp.First, resp.Beginning, err = log.Beginning(false); err != nil {
			return nil, r.storage.ReadError(err)
		}
	}
	if q.From >= resp.First && q.From <= resp.End {
		if err := protocol.ReserveAnswer(ctx, maxReadBytes+r.storage.MaxRecord()); err != nil {
			return nil, err
		}
		b, err := r.readLog(q.From, maxReadBytes)
		if err != nil {
			return nil, r.storage.ReadError(err)
		}
		resp.Epoch, resp.Records = b.Epoch, b.Records
	}
	return resp, nil
}
