package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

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

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ReadBackupRequest) { b.long("offset", &q.Offset, omitZero) },
			func(b *binder, r *protocol.ReadBackupResponse) {
				b.bool("last", &r.Last, omitZero)
				b.bytes(&r.Data)
			}),
	}
}

// readReplicaResponse has a body of Beginning and then the records, each after its length.
func readReplicaResponse(b *binder, r *protocol.ReadReplicaResponse) {
	b.long("first", &r.First)
	b.long("end", &r.End)
	b.long("confirmed", &r.Confirmed)
	b.long("lastEpoch", &r.LastEpoch)
	b.long("promised", &r.Promised)
	b.long("lostTables", &r.LostTables, omitZero)
	b.long("epoch", &r.Epoch)
	b.periods("pauses", &r.Pauses)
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

// periods binds an optional list of periods in Unix milliseconds, as in "5 9,20 30".
func (b *binder) periods(name string, v *[]protocol.Period) {
	var parts []string
	for _, p := range *v {
		parts = append(parts, fmt.Sprint(p.From.UnixMilli(), p.To.UnixMilli()))
	}
	text := strings.Join(parts, ",")
	b.text(name, &text, omitZero)
	if !b.decoding || text == "" {
		return
	}
	for part := range strings.SplitSeq(text, ",") {
		var from, to int64
		if _, err := fmt.Sscan(part, &from, &to); err != nil {
			b.check(fmt.Errorf("field %s is not a list of periods: %w", name, err))
			return
		}
		*v = append(*v, protocol.Period{From: time.UnixMilli(from), To: time.UnixMilli(to)})
	}
}

func haStatusResponse(b *binder, r *protocol.GetHAStatusResponse) {
	b.object(func(o object) {
		nested(o, "haClientRuntimeInfo", &r.Client, func(o object, c *protocol.HAClient) {
			o.bool("activated", &c.Active)
			o.time("lastReadTimestamp", &c.LastRead)
			o.time("lastWriteTimestamp", &c.LastWrite)
			o.text("masterAddr", &c.MasterAddr)
			o.long("masterFlushOffset", &c.MasterEnd)
			o.long("maxOffset", &c.End)
			o.long("transferredByteInSecond", &c.BytesPerSecond)
		})
		list(o, "haConnectionInfo", &r.Slaves, func(o object, s *protocol.HASlave) {
			o.text("addr", &s.Addr)
			o.long("diff", &s.Lag)
			o.bool("inSync", &s.InSync)
			o.long("slaveAckOffset", &s.Acked)
			o.long("transferFromWhere", &s.Sent)
			o.long("transferredByteInSecond", &s.BytesPerSecond)
		})
		o.int("inSyncSlaveNums", &r.InSync)
		o.bool("master", &r.Master)
		o.long("masterCommitLogMaxOffset", &r.End)
	})
}

func epochCacheResponse(b *binder, r *protocol.GetEpochCacheResponse) {
	b.object(func(o object) {
		o.long("brokerId", &r.BrokerID)
		o.text("brokerName", &r.BrokerName)
		o.text("clusterName", &r.Cluster)
		list(o, "epochList", &r.Epochs, func(o object, e *protocol.EpochEntry) {
			converted(o, "endOffset", &e.End, func(last int64) int64 { return last + 1 }, func(end int64) int64 { return end - 1 })
			o.long("epoch", &e.Epoch)
			o.long("startOffset", &e.First)
		})
		o.long("maxOffset", &r.End)
	})
}
