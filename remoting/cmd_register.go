package remoting

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func registerCommands() []codec {
	return []codec{
		// Java: RegisterBrokerRequestHeader, RegisterBrokerBody.
		define(spec{to: toNameServer, traits: lasting | pinsConn, body: bodyTable},
			registerRequest,
			func(b *binder, r *protocol.RegisterBrokerResponse) {
				b.text("haServerAddr", &r.HAAddr, omitZero)
				b.text("masterAddr", &r.MasterAddr, omitZero)
				if b.decoding || r.OrderTopics != nil || r.List != nil {
					b.body(b.f.body, func(o object) {
						if o.decoding || r.OrderTopics != nil {
							o.kvTable(&r.OrderTopics)
						}
						o.document("brokerList", &r.List)
					})
				}
			}),

		// Java: UnRegisterBrokerRequestHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.UnregisterBrokerRequest) {
				b.brokerIdentity(&q.Cluster, &q.BrokerName, &q.Addr)
				b.long("brokerId", &q.BrokerID)
			}, nil),

		// Java: BrokerHeartbeatRequestHeader.
		define(spec{to: toNameServer},
			func(b *binder, q *protocol.BrokerHeartbeatRequest) {
				b.brokerIdentity(&q.Cluster, &q.BrokerName, &q.Addr)
				b.long("brokerId", &q.BrokerID, optional)
			}, nil),

		// Java: QueryDataVersionRequestHeader.
		define(spec{to: toNameServer},
			func(b *binder, q *protocol.QueryDataVersionRequest) {
				b.brokerIdentity(&q.Cluster, &q.BrokerName, &q.Addr)
				b.long("brokerId", &q.BrokerID)
				b.object(func(o object) { dataVersion(o.strict(), &q.Version) })
			},
			func(b *binder, r *protocol.QueryDataVersionResponse) {
				b.bool("changed", &r.Changed)
				if b.decoding || r.Version != (protocol.DataVersion{}) {
					b.body(b.f.body, func(o object) { dataVersion(o, &r.Version) })
				}
			}),
	}
}

func (b *binder) brokerIdentity(cluster, name, addr *string) {
	b.text("brokerName", name)
	b.text("brokerAddr", addr)
	b.text("clusterName", cluster)
}

func registerRequest(b *binder, q *protocol.RegisterBrokerRequest) {
	b.brokerIdentity(&q.Cluster, &q.BrokerName, &q.Addr)
	b.long("brokerId", &q.BrokerID)
	b.text("haServerAddr", &q.HAAddr, optional)
	if ms := q.HeartbeatTimeout.Milliseconds(); b.decoding || q.HeartbeatTimeout > 0 {
		b.long("heartbeatTimeoutMillis", &ms, optional)
		decoded(b, &q.HeartbeatTimeout, duration(ms))
	}
	b.text(fieldZone, &q.Zone, omitZero)
	b.text("listDigest", &q.ListDigest, omitZero)
	b.bool("allTopics", &q.AllTopics, omitZero)
	if !b.decoding {
		registerBody(b, q)
		b.f.putBool("compressed", false)
		b.f.putLong("bodyCrc32", int64(bodyCRC(b.f.Body)))
		return
	}
	switch crc := b.h.longOr("bodyCrc32", 0); {
	case b.h.err != nil:
	case crc != 0 && crc != int64(bodyCRC(b.f.Body)):
		b.h.fail("crc32 not match: %d in the header, the body has %d", crc, bodyCRC(b.f.Body))
	case b.h.bool("compressed"):
		b.check(readCompressedTopics(q, b.f.Body))
	default:
		registerBody(b, q)
	}
}

func registerBody(b *binder, q *protocol.RegisterBrokerRequest) {
	topics := func(o object) {
		nested(o.strict(), "dataVersion", &q.Version, dataVersion)
		o.topicTable(&q.Topics)
		o.emptyObject("topicQueueMappingDetailMap")
		o.emptyObject("topicQueueMappingInfoMap")
	}
	b.body(b.f.body, func(o object) {
		if o.decoding && b.f.Version < versionRegisterBody {
			topics(o)
			return
		}
		o.texts("filterServerList", &q.FilterServers)
		o.object("topicConfigSerializeWrapper", topics)
	})
}

// Format version and limits of a registration's body. Java: MQVersion, RegisterBrokerBody.
const (
	versionRegisterBody = 37 // older versions send only the topic table
	maxRegisterBody     = MaxFrame
	// maxRegisteredTopics equals a name server's limit for all brokers together.
	maxRegisteredTopics = 1 << 18
)

// bodyCRC is the checksum of a registration's body. Java: UtilAll.crc32.
func bodyCRC(b []byte) uint32 { return crc32.ChecksumIEEE(b) & 0x7FFFFFFF }

// readCompressedTopics reads a zlib body of length-prefixed strings. It ignores everything
// after the filter servers. Java: RegisterBrokerBody.decode.
func readCompressedTopics(q *protocol.RegisterBrokerRequest, body []byte) error {
	z, err := zlib.NewReader(bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%w: compressed body: %w", errBadHeader, err)
	}
	defer z.Close() //nolint:errcheck // it reports what Read has
	plain, err := io.ReadAll(io.LimitReader(z, maxRegisterBody+1))
	if err != nil {
		return fmt.Errorf("%w: compressed body: %w", errBadHeader, err)
	}
	if len(plain) > maxRegisterBody {
		return fmt.Errorf("%w: the decompressed body exceeds %d bytes", errBadHeader, maxRegisterBody)
	}
	p := prefixReader{b: plain}
	if q.Version, err = parseDataVersion(p.text()); err != nil {
		return err
	}
	n := p.uint32()
	if n > maxRegisteredTopics {
		return fmt.Errorf("%w: %d topics, at most %d are allowed", errBadHeader, n, maxRegisteredTopics)
	}
	for ; n > 0 && p.err == nil; n-- {
		t, err := topicOf(string(p.text()))
		if p.err == nil && err != nil {
			return err
		}
		q.Topics = append(q.Topics, t)
	}
	servers, err := ParseBody(p.text())
	if p.err != nil {
		return p.err
	}
	q.FilterServers = textsOf(servers)
	return err
}

// topicOf parses the output of TopicConfig.encode: name, read queues, write queues,
// permissions, filter type and optional attributes.
func topicOf(text string) (t protocol.TopicConfig, err error) {
	part := strings.SplitN(text, " ", 6)
	if len(part) < 5 {
		return t, fmt.Errorf("%w: malformed topic entry %q", errBadHeader, truncate.To(text, maxQuoted))
	}
	t.Name = strings.Clone(part[0]) // a name server keeps it, and the attributes may be megabytes
	var perm int
	for i, to := range []*int{&t.ReadQueues, &t.WriteQueues, &perm} {
		n, err := strconv.ParseInt(part[i+1], 10, 32)
		if err != nil {
			return t, fmt.Errorf("%w: malformed topic entry %q", errBadHeader, truncate.To(text, maxQuoted))
		}
		*to = int(n)
	}
	t.Perm = protocol.Perm(perm)
	return t, nil
}

// prefixReader reads numbers and length-prefixed strings. Past the end it returns zero
// values and sets err.
type prefixReader struct {
	b   []byte
	err error
}

func (p *prefixReader) take(n uint32) []byte {
	if p.err != nil || uint64(n) > uint64(len(p.b)) {
		p.err, p.b = fmt.Errorf("%w: the compressed body is truncated", errBadHeader), nil
		return nil
	}
	out := p.b[:n]
	p.b = p.b[n:]
	return out
}

func (p *prefixReader) uint32() uint32 {
	if word := p.take(4); word != nil {
		return binary.BigEndian.Uint32(word)
	}
	return 0
}

func (p *prefixReader) text() []byte { return p.take(p.uint32()) }

// Java: DataVersion.
func dataVersion(o object, v *protocol.DataVersion) {
	o.long("counter", &v.Counter)
	o.long("stateVersion", &v.StateVersion)
	o.long("timestamp", &v.Timestamp)
}

// parseDataVersion strictly reads a version that is not part of a JSON body.
func parseDataVersion(text []byte) (version protocol.DataVersion, err error) {
	v, err := ParseBody(text)
	m := members{err: err}
	dataVersion(object{decoding: true, v: v, checked: &m}, &version)
	return version, m.err
}
