package remoting

import (
	"encoding/binary"
	"errors"

	"github.com/pocketmq/pocketmq/protocol"
)

func haCommands() []codec {
	return []codec{
		// Java: NotifyMinBrokerIdChangeRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.NotifyMinBrokerIDRequest) {
				b.long("minBrokerId", &q.MinBrokerID, optional)
				b.text("brokerName", &q.BrokerName, optional)
				b.text("minBrokerAddr", &q.MinBrokerAddr, omitZero)
				b.text("offlineBrokerAddr", &q.OfflineAddr, omitZero)
				b.text("haBrokerAddr", &q.HAAddr, omitZero)
				b.oneway(&q.Oneway)
			}, nil),

		// Java: HARuntimeInfo.
		define(spec{to: toBroker}, noFields[protocol.GetHAStatusRequest], haStatusResponse),

		// Java: EpochEntryCache, whose endOffset is exclusive.
		define(spec{to: toBroker}, noFields[protocol.GetEpochCacheRequest], epochCacheResponse),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ReadReplicaRequest) {
				b.long("from", &q.From, omitZero)
				b.bool("beginning", &q.Beginning, omitZero)
				b.bool("probeDisk", &q.ProbeDisk, omitZero)
				b.bool("probeNameServers", &q.ProbeNameServers, omitZero)
			}, readReplicaResponse),
	}
}

// readReplicaResponse has a body of Beginning and then the records, each after its length.
func readReplicaResponse(b *binder, r *protocol.ReadReplicaResponse) {
	b.long("first", &r.First)
	b.long("end", &r.End)
	b.long("confirmed", &r.Confirmed)
	b.long("lastEpoch", &r.LastEpoch)
	b.long("promised", &r.Promised)
	b.long("epoch", &r.Epoch)
	if !b.decoding {
		for _, part := range append([][]byte{r.Beginning}, r.Records...) {
			b.f.Body = append(binary.BigEndian.AppendUint32(b.f.Body, uint32(len(part))), part...)
		}
		return
	}
	for rest, first := b.f.Body, true; len(rest) > 0; first = false {
		if len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) > int64(len(rest)-4) {
			b.check(errors.New("a log entry extends beyond the body"))
			return
		}
		end := 4 + int(binary.BigEndian.Uint32(rest))
		if !first {
			r.Records = append(r.Records, rest[4:end])
		} else if end > 4 {
			r.Beginning = rest[4:end]
		}
		rest = rest[end:]
	}
}

func haStatusResponse(b *binder, r *protocol.GetHAStatusResponse) {
	b.object(func(w *writer) {
		w.object("haClientRuntimeInfo")
		w.bool("activated", r.Client.Active)
		w.int("lastReadTimestamp", toMillis(r.Client.LastRead))
		w.int("lastWriteTimestamp", toMillis(r.Client.LastWrite))
		w.text("masterAddr", r.Client.MasterAddr)
		w.int("masterFlushOffset", r.Client.MasterEnd)
		w.int("maxOffset", r.Client.End)
		w.int("transferredByteInSecond", r.Client.BytesPerSecond)
		w.close('}')
		w.list("haConnectionInfo")
		for _, s := range r.Slaves {
			w.open('{')
			w.text("addr", s.Addr)
			w.int("diff", s.Lag)
			w.bool("inSync", s.InSync)
			w.int("slaveAckOffset", s.Acked)
			w.int("transferFromWhere", s.Sent)
			w.int("transferredByteInSecond", s.BytesPerSecond)
			w.close('}')
		}
		w.close(']')
		w.int("inSyncSlaveNums", int64(r.InSync))
		w.bool("master", r.Master)
		w.int("masterCommitLogMaxOffset", r.End)
	}, func(v Value) {
		c := v.Get("haClientRuntimeInfo")
		*r = protocol.GetHAStatusResponse{
			Master: v.Get("master").Bool(false), End: v.Get("masterCommitLogMaxOffset").Int(0), InSync: v.Get("inSyncSlaveNums").int32(0),
			Client: protocol.HAClient{
				MasterAddr: c.Get("masterAddr").Text(), BytesPerSecond: c.Get("transferredByteInSecond").Int(0),
				End: c.Get("maxOffset").Int(0), MasterEnd: c.Get("masterFlushOffset").Int(0), Active: c.Get("activated").Bool(false),
				LastRead: fromMillis(c.Get("lastReadTimestamp").Int(0)), LastWrite: fromMillis(c.Get("lastWriteTimestamp").Int(0)),
			},
		}
		for _, s := range v.Get("haConnectionInfo").List() {
			r.Slaves = append(r.Slaves, protocol.HASlave{
				Addr: s.Get("addr").Text(), Acked: s.Get("slaveAckOffset").Int(0), Lag: s.Get("diff").Int(0), InSync: s.Get("inSync").Bool(false),
				BytesPerSecond: s.Get("transferredByteInSecond").Int(0), Sent: s.Get("transferFromWhere").Int(0),
			})
		}
	})
}

func epochCacheResponse(b *binder, r *protocol.GetEpochCacheResponse) {
	b.object(func(w *writer) {
		w.int("brokerId", r.BrokerID)
		w.text("brokerName", r.BrokerName)
		w.text("clusterName", r.Cluster)
		w.list("epochList")
		for _, e := range r.Epochs {
			w.open('{')
			w.int("endOffset", e.End+1)
			w.int("epoch", e.Epoch)
			w.int("startOffset", e.First)
			w.close('}')
		}
		w.close(']')
		w.int("maxOffset", r.End)
	}, func(v Value) {
		*r = protocol.GetEpochCacheResponse{
			Cluster: v.Get("clusterName").Text(), BrokerName: v.Get("brokerName").Text(), BrokerID: v.Get("brokerId").Int(0), End: v.Get("maxOffset").Int(0),
		}
		for _, e := range v.Get("epochList").List() {
			r.Epochs = append(r.Epochs, protocol.EpochEntry{Epoch: e.Get("epoch").Int(0), First: e.Get("startOffset").Int(0), End: e.Get("endOffset").Int(0) - 1})
		}
	})
}
