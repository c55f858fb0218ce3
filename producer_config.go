package pocketmq

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/client/produce"
)

// Defaults of ProducerConfig.
const (
	defaultProducerGroup = "DEFAULT_PRODUCER"
	// Brokers send checks to any producer of the group, and a plain one cannot respond to them.
	defaultTransactionGroup = "DEFAULT_TRANSACTION_PRODUCER"

	defaultSendTimeout      = 3 * time.Second
	defaultRetries          = 2
	defaultCompressOver     = 4096
	defaultClientQueues     = 4
	defaultMaxInFlight      = 1000
	defaultMaxInFlightBytes = 64 << 20
	maxRetries              = 100
)

// ProducerConfig configures a Producer. For Cluster.StartProducer the zero value is enough. These
// fields are the most common:
//
//	SendTimeout    time.Duration // for a send including all attempts [3 s]
//	MaxMessageSize int           // bytes of a body [4 MiB]; the broker has a limit too
//	MaxInFlight    int           // unfinished calls of SendAsync [1000]
//
// NewProducer copies it. Defaults are in square brackets, the names in Java's DefaultMQProducer
// in parentheses.
type ProducerConfig struct {
	Group        string   // ["DEFAULT_PRODUCER"; with CheckTransaction "DEFAULT_TRANSACTION_PRODUCER"] (producerGroup)
	InstanceName string   // part of the client ID; "" = unique (instanceName)
	ClientIP     string   // the other part of the client ID: an IP literal [over TCP an address of this host, else 127.0.0.1] (clientIP)
	NameServers  []string // host:port, with a host name or IP literal; an entry may be a list, "a:9876;b:9876" (namesrvAddr)
	Transport    Transport

	Credentials acl.Credentials // sign every request; zero = unsigned (AclClientRPCHook)
	Namespace   string          // prefix of topics and groups at the servers, "<Namespace>%<name>"; calls and results omit it (namespace)

	SendTimeout        time.Duration // for a send including all attempts [3 s, and 7 s more during an election; see Send] (sendMsgTimeout)
	AttemptTimeout     time.Duration // for one attempt; 0 = it ends early only if another broker can do better; see Producer (sendMsgMaxTimeoutPerRequest)
	Retries            int           // attempts after the first [2], at most 100; NoRetries = none; see Send for failovers (retryTimesWhenSendFailed)
	CompressOver       int           // bodies of at least this many bytes are compressed [4096]; -1 = never (compressMsgBodyOverHowmuch)
	Compression        Compression   // [Zlib] (compressType)
	MaxMessageSize     int           // bytes of an uncompressed body, or of a whole batch [4 MiB] (maxMessageSize)
	DefaultTopicQueues int           // queues requested for an auto-created topic [4] (defaultTopicQueueNums)
	MaxInFlight        int           // unfinished asynchronous sends [1000]
	MaxInFlightBytes   int64         // their bodies together; each counts as at least MaxInFlightBytes/MaxInFlight, and a larger one is sent alone [64 MiB]

	// DisableBatching gives each message of Send and SendAsync its own request. RocketMQ 5.5
	// stores batched messages without MSG_REGION and TRACE_ON, which Java's tracing needs.
	DisableBatching bool

	// Fault controls when slow or failing brokers are avoided. With the zero value, a retry
	// avoids only the broker that just failed. fault.V5() is RocketMQ's latency fault
	// tolerance (sendLatencyFaultEnable, startDetectorEnable). See SetFault.
	Fault fault.Config

	// CheckTransaction reports the outcome of m's local transaction to a broker that has
	// not received it. SendInTransaction requires it. Brokers query any producer of Group,
	// so use a dedicated group and read shared, durable state. An error or a panic is
	// logged and means TransactionUnknown. Up to 8 calls run concurrently, from Start on.
	// ctx ends after 30 s or with Close (TransactionListener.checkLocalTransaction).
	CheckTransaction func(ctx context.Context, m *MessageExt) (TransactionState, error)

	// Interceptors run in order before every send, and get its outcome in reverse order
	// (SendMessageHook).
	Interceptors []SendInterceptor

	Timings Timings
	Logger  *slog.Logger // nil = silent
}

// sharingOver returns how concurrent sends share requests. A custom Transport may rely on single sends.
func sharingOver(t Transport) produce.Sharing {
	switch {
	case overWire(t):
		return produce.ShareAndWait
	case networkOf(t) != nil:
		return produce.ShareAtOnce
	}
	return produce.ShareNothing
}

// orNone replaces 0 by def and accepts -1 = none.
func orNone(p *configErrors, field string, n *int, def int) {
	switch {
	case *n == 0:
		*n = def
	case *n < -1:
		p.add("%s is %d, must be positive, 0 (= %d) or -1 (none)", field, *n, def)
	}
}

// check fills in the defaults, and reports all violations.
func (cfg *ProducerConfig) check() error {
	p := configErrors{what: "ProducerConfig"}
	switch {
	case cfg.Group != "":
	case cfg.CheckTransaction != nil:
		cfg.Group = defaultTransactionGroup
	default:
		cfg.Group = defaultProducerGroup
	}
	checkIdentity(&p, cfg.Group, cfg.ClientIP, cfg.InstanceName)
	cfg.NameServers = checkConnection(&p, cfg.NameServers, cfg.Transport)
	checkTenant(&p, cfg.Credentials, cfg.Namespace)
	positive(&p, "SendTimeout", &cfg.SendTimeout, defaultSendTimeout)
	nonNegative(&p, "AttemptTimeout", cfg.AttemptTimeout)
	orNone(&p, "Retries", &cfg.Retries, defaultRetries)
	if cfg.Retries > maxRetries {
		p.add("Retries is %d, must be at most %d", cfg.Retries, maxRetries)
	}
	orNone(&p, "CompressOver", &cfg.CompressOver, defaultCompressOver)
	if cfg.Compression < Zlib || cfg.Compression > Zstd {
		p.add("Compression is %d: use Zlib, LZ4 or Zstd", cfg.Compression)
	}
	positive(&p, "MaxMessageSize", &cfg.MaxMessageSize, defaultMaxMessageSize)
	positive(&p, "DefaultTopicQueues", &cfg.DefaultTopicQueues, defaultClientQueues)
	positive(&p, "MaxInFlight", &cfg.MaxInFlight, defaultMaxInFlight)
	positive(&p, "MaxInFlightBytes", &cfg.MaxInFlightBytes, defaultMaxInFlightBytes)
	if i := slices.IndexFunc(cfg.Interceptors, func(f SendInterceptor) bool { return f == nil }); i >= 0 {
		p.add("Interceptors[%d] is nil", i)
	}
	p.check("Fault", cfg.Fault.Validate())
	cfg.Timings.validate(&p)
	return p.err()
}
