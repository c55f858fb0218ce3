package architecture_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const modulePath = "github.com/pocketmq/pocketmq"

// allowedImports maps package -> package it may import -> why. "." is the root.
// An import that is not listed fails the test, and so does an unused entry.
var allowedImports = map[string]map[string]string{
	"message": {"internal/rocketmq/javahash": "the hash of tags", "internal/rocketmq/lite": "their queues are light queues", "internal/bufpool": "released bodies are overwritten under the race detector", "internal/rocketmq/originprops": "a consumer adds what the broker has left out"},
	"acl": {
		"internal/text/truncate":      "limits files and error texts",
		"internal/access/addrpattern": "trusted addresses are validated",
		"message":                     "the names in permissions are validated",
	},
	"internal/access/addrpattern": {},
	"internal/rocketmq/javahash":  {},
	"internal/rocketmq/apache":    {"internal/text/risk": "mistakes that skip messages", "internal/text/truncate": "untrusted names in warnings", "protocol": "response codes", "message": "the rules of names"},
	"internal/client/namespace": {
		"internal/rocketmq/lite": "the parents of lite topics",
		"internal/bufpool":       "the memory of converted records",
		"message":                "system names, properties and stored records",
		"protocol":               "it wraps a protocol.Transport",
		"rebalance":              "strategies that hash names get the wrapped ones",
	},
	"internal/concurrency/slowlock": {},
	"internal/rocketmq/remark":      {},
	"internal/text/risk":            {},
	"internal/access": {
		"internal/concurrency/slowlock": "saves are serialized",
		"internal/rocketmq/lite":        "a lite topic has the permissions of its parent",
		"acl":                           "the config that it enforces",
		"internal/disk/statefile":       "the checksum of the accounts' file",
		"internal/disk/vfs":             "writes that file",
		"internal/access/addrpattern":   "trusted addresses",
		"internal/text/truncate":        "untrusted strings in errors",
		"message":                       "retry topics, light queues and stored records",
		"protocol":                      "the requests that it checks",
	},
	"protocol": {
		"acl":     "a dial has credentials",
		"message": "a locked queue is a message.Queue; both packages return the same sentinels for invalid messages and names",
	},
	"rebalance": {
		"message": "a strategy divides message.Queue values",
	},
	"fault": {
		"message": "a queue is chosen among message.Queue values",
	},
	"internal/rocketmq/sql92": {},
	"filter": {
		"message":                 "brokers filter by the tag hash of stored records",
		"internal/rocketmq/sql92": "the parser and evaluator behind SQL",
	},
	"store": {
		"internal/text/risk":          "warnings that threaten messages",
		"internal/rocketmq/lite":      "a lite topic has one queue",
		"internal/bufpool":            "the memory of pulled records",
		"internal/disk/abspath":       "directories must survive os.Chdir",
		"internal/disk/vfs":           "files, syncs and disk faults",
		"store/internal/commitlog":    "records by position",
		"store/internal/consumequeue": "positions by queue offset",
		"store/internal/keyindex":     "lookup by key",
		"message":                     "the log holds message's stored records and assigns their offsets",
	},
	"remoting": {
		"internal/node/inprocess":          "a dial may allow direct calls",
		"internal/rocketmq/apache":         "a request without a field that RocketMQ requires",
		"internal/text/advice":             "texts without Go names",
		"internal/bufpool":                 "the memory of pull responses",
		"acl":                              "requests are signed",
		"internal/faultinject/linkfault":   "link faults act on accepted connections and on dials",
		"internal/faultinject/faulttarget": "listeners are named for link faults",
		"internal/transport/listen":        "listening, and the types of a shared port",
		"internal/transport/neterr":        "resets on every operating system",
		"internal/transport/tlscert":       "the default certificate",
		"internal/text/truncate":           "untrusted strings in errors",
		"internal/concurrency/deadline":    "the caller's timeout of a request",
		"message":                          "queues, and the hash of tags",
		"protocol":                         "each command is a method of a service",
	},
	"ha":                            {},
	"internal/concurrency/timers":   {},
	"internal/disk/abspath":         {},
	"internal/text/advice":          {},
	"internal/text/truncate":        {},
	"internal/disk/datadir":         {"internal/disk/statefile": "the broker groups of compacted topics", "internal/disk/vfs": "its locks"},
	"internal/concurrency/deadline": {},
	"internal/disk/lastrun":         {"internal/disk/statefile": "the checksum of its mark", "internal/disk/vfs": "writes that file"},
	"internal/node/metrics":         {},
	"internal/transport/neterr":     {},
	"internal/bufpool":              {},
	"internal/rocketmq/lite":        {},
	"internal/rocketmq/originprops": {},
	"internal/broker/snapshot":      {"internal/disk/statefile": "the copy of a table", "protocol": "its requests"},
	"internal/disk/statefile":       {"internal/text/risk": "warnings that threaten messages", "internal/concurrency/slowlock": "saves are serialized", "internal/disk/vfs": "its files", "protocol": "a table has a data version"},
	"internal/disk/vfs":             {"internal/rocketmq/remark": "the remarks for corrupt data"},
	"store/internal/keyindex":       {"internal/rocketmq/javahash": "the hash of keys", "internal/disk/vfs": "its files"},
	"store/internal/consumequeue":   {"internal/disk/vfs": "its files", "message": "counts light queues"},
	"store/internal/commitlog": {
		"internal/rocketmq/remark": "the remarks for corrupt data",
		"internal/disk/vfs":        "its files", "internal/bufpool": "the memory of pulled records",
		"store/internal/consumequeue": "records are read by their consume-queue entries, and compared with them",
	},
	"internal/testutil/testenv":          {}, // of tests only
	"internal/testutil/pipenet":          {},
	"internal/rocketmq/recall":           {},
	"test/internal/history":              {}, // of tests only
	"internal/testutil/differential":     {}, // of tests only
	"internal/testutil/differential/rpc": {"internal/testutil/differential": "its outcomes", "protocol": "its topics and groups"},
	"internal/testutil/differential/wire": {
		"acl":                            "signs requests",
		"internal/testutil/differential": "its outcomes",
		"message":                        "batches and stored records",
		"remoting":                       "raw frames",
	},
	"internal/node": {
		"acl":                      "the credentials of a session",
		"internal/access":          "every handler has an access rule",
		"internal/rocketmq/apache": "all parts share the broker's policy",
		"protocol":                 "sentinel errors, sessions and requests",
		"internal/node/metrics":    "request times",
	},
	"internal/transport/listen": {
		"protocol": "it wraps a protocol.Transport",
	},
	"internal/faultinject/faulttarget": {},
	"internal/node/inprocess":          {"protocol": "request codes"},
	"internal/transport/sharedsend":    {"protocol": "send requests and their refusals"},
	"internal/faultinject/linkfault": {
		"internal/concurrency/timers":      "waits that may be due",
		"internal/faultinject/faulttarget": "rules name nodes",
	},
	"internal/transport/memnet": {
		"acl":                              "a session has the credentials of its dial",
		"internal/faultinject/linkfault":   "the rules of its links",
		"internal/faultinject/faulttarget": "rules name nodes",
		"internal/transport/sharedsend":    "a refused shared request takes no time",
		"protocol":                         "it is a protocol.Transport",
	},
	"internal/namesrv/routetable": {
		"protocol": "registrations come in, routes go out",
	},
	"internal/namesrv/kvconfig": {
		"internal/text/truncate":  "untrusted strings in errors",
		"internal/disk/statefile": "the KV configuration outlives the name server",
	},
	"internal/broker/topics": {
		"internal/text/risk":          "warnings that threaten messages",
		"internal/namesrv/brokerlist": "what other broker groups know of a new topic",
		"internal/rocketmq/lite":      "the parents of lite topics",
		"internal/disk/statefile":     "the topic table outlives the broker",
		"message":                     "reserved and system topics",
		"protocol":                    "protocol.TopicConfig is what a broker registers",
	},
	"internal/broker/offsets": {
		"internal/concurrency/slowlock": "saves are serialized",
		"internal/broker/snapshot":      "digests of the offsets",
		"internal/rocketmq/lite":        "the parents of lite topics",
		"internal/disk/statefile":       "committed offsets outlive the broker",
		"protocol":                      "a slave has the master's table, and its master what was committed there",
	},
	"internal/broker/delay": {
		"internal/text/risk":            "warnings that threaten messages",
		"internal/concurrency/slowlock": "saves are serialized",
		"internal/node":                 "wakes its delivery loop",
		"internal/disk/statefile":       "the delivery progress of the levels outlives the broker",
		"protocol":                      "a slave has the master's progress",
		"message":                       "delayed records are rewritten here",
		"internal/broker/statemark":     "a delivery names the delayed record",
	},
	"internal/broker/groups": {
		"internal/namesrv/brokerlist": "which settings a new broker group copies",
		"internal/rocketmq/apache":    "the limit of a name",
		"internal/rocketmq/lite":      "the attributes of lite groups",
		"internal/text/truncate":      "untrusted strings in errors",
		"internal/disk/statefile":     "the settings of groups outlive the broker",
		"message":                     "a group's name is checked before it gets settings",
		"protocol":                    "heartbeats come in, notices go out through protocol.Peer",
	},
	"internal/broker/queuelock": {
		"message": "what is locked is a message.Queue",
	},
	"internal/broker/longpoll": {},
	"internal/client": {
		"internal/concurrency/timers": "waits that may be due",
		"internal/transport/neterr":   "no name server responded",
		"internal/rocketmq/lite":      "a light queue has no route",
		"internal/node":               "back-off and concurrent calls",
		"message":                     "a route is a list of message.Queue values",
		"protocol":                    "sessions, routes and heartbeats",
	},
	"internal/client/consume": {
		"internal/disk/lastrun":         "an invisible time may outlast the run",
		"internal/text/risk":            "warnings that threaten messages",
		"internal/rocketmq/remark":      "the remarks for corrupt data",
		"internal/concurrency/slowlock": "one change of a receipt at a time",
		"internal/bufpool":              "the memory of cached records",
		"internal/disk/vfs":             "reads the file of local offsets",
		"internal/disk/datadir":         "names the file of local offsets",
		"internal/client/namespace":     "allocation by wrapped names",
		"internal/node/metrics":         "handler times and rates",
		"internal/text/truncate":        "untrusted strings in errors",
		"internal/node":                 "cancellable waits",
		"internal/concurrency/deadline": "the timeout of a request",
		"filter":                        "the exact tag test is the client's",
		"internal/rocketmq/sql92":       "the expression type of SQL subscriptions",
		"internal/client":               "client.Route is what it rebalances over; the calls go through its own interface",
		"internal/rocketmq/lite":        "the queues of lite topics",
		"internal/disk/statefile":       "a broadcasting member keeps its offsets itself",
		"message":                       "stored records are decoded here",
		"protocol":                      "pulls, offsets and member lists",
		"rebalance":                     "it calls the strategy",
	},
	"internal/client/produce": {
		"internal/node/metrics":         "send times",
		"fault":                         "queue selection and broker avoidance",
		"internal/client":               "routes and sessions",
		"internal/text/truncate":        "names in error texts",
		"internal/concurrency/deadline": "the time budget of a send",
		"internal/node":                 "lifecycle and sends in flight",
		"internal/rocketmq/recall":      "a recall handle names its broker",
		"internal/transport/sharedsend": "the fallback to single sends",
		"message":                       "validation, encoding and compression",
		"protocol":                      "send requests and sentinel errors",
	},
	"internal/client/table": {
		"internal/client":         "routes and sessions",
		"internal/text/truncate":  "keys in error texts",
		"internal/node":           "lifecycle and background tasks",
		"internal/client/produce": "a write is a send",
		"message":                 "records are decoded here",
		"protocol":                "pulls and sentinel errors",
	},
	".": {
		"internal/text/risk":               "warnings that threaten messages",
		"internal/disk/lastrun":            "whether the clients end with the process",
		"internal/node/inprocess":          "a service sees the injected faults",
		"internal/rocketmq/lite":           "the names and group settings of lite topics",
		"internal/rocketmq/apache":         "the policy of a mode",
		"internal/disk/vfs":                "removes data directories",
		"internal/client/namespace":        "wiring: the Namespace of a client",
		"acl":                              "accounts and credentials in the configs",
		"internal/access":                  "wiring: policies and signing transports",
		"internal/wait/clusterwait":        "Cluster.WaitConsumed and FastForward",
		"internal/client/table":            "the running Table",
		"internal/client/admin":            "the running Admin",
		"internal/disk/abspath":            "directories must survive os.Chdir",
		"internal/node":                    "lifecycle and event queue of the public types",
		"internal/text/truncate":           "untrusted strings in errors",
		"fault":                            "the producer's choice of a queue",
		"filter":                           "subscriptions are compiled when a config is checked",
		"internal/rocketmq/sql92":          "SQL filters are validated before they are sent",
		"ha":                               "replication events and controller state",
		"internal/client":                  "wiring: routes, sessions and heartbeats of clients",
		"internal/client/consume":          "wiring: the engine of a Consumer",
		"internal/client/produce":          "the running Producer",
		"internal/disk/datadir":            "the layout of ClusterConfig.Dir",
		"internal/transport/listen":        "a Cluster's servers keep their addresses",
		"internal/faultinject/linkfault":   "the rules behind Cluster.Network",
		"internal/faultinject/faulttarget": "faults that name no node",
		"internal/transport/memnet":        "wiring: the in-memory Transport",
		"message":                          "the root re-exports its types",
		"protocol":                         "servers implement it, clients call it",
		"rebalance":                        "ConsumerConfig.Strategy",
		"remoting":                         "wiring: the TCP Transport",
		"store":                            "wiring: the broker's log and queues",
		"internal/broker":                  "the running Broker",
		"internal/broker/groups":           "the limit of retry queues; subscription conflicts",
		"internal/broker/metadata":         "its part of BrokerConfig",
		"internal/broker/replication":      "its part of BrokerConfig; a Cluster watches roles",
		"internal/broker/stats":            "Broker.Metrics",
		"internal/node/metrics":            "histograms and rates of the snapshots",
		"internal/broker/topics":           "the limits of queue counts",
		"internal/controller":              "a Cluster runs one per group with failover",
		"internal/faultinject/chaos":       "Cluster.SetChaos",
		"internal/faultinject/inject":      "Cluster.Inject",
		"internal/namesrv":                 "the running NameServer",
		"internal/broker/catchup":          "its part of a broker's config",
	},
	"migrate": {
		"internal/rocketmq/remark":  "the remarks for corrupt data",
		"internal/broker/snapshot":  "the offsets of all groups",
		"internal/broker/topics":    "the expiration of lite topics",
		"internal/rocketmq/apache":  "the settings that show strict mode",
		"internal/rocketmq/recall":  "the handles of copied timers",
		"internal/rocketmq/lite":    "the names and group settings of lite topics",
		".":                         "each side is an AdminConfig",
		"internal/access":           "signs its requests",
		"internal/broker/groups":    "the merging of subscription records",
		"internal/client":           "name servers and sessions",
		"internal/text/truncate":    "untrusted strings in errors",
		"internal/client/namespace": "names at each side",
		"internal/node":             "cancellable waits",
		"message":                   "stored records and their properties",
		"protocol":                  "pulls, sends and admin requests",
	},
	"contrib/eventtext":         {".": "its events", "contrib/internal/sentence": "their sentences"},
	"contrib/internal/sentence": {".": "its events", "ha": "the error of a silent peer", "message": "their queues", "internal/text/truncate": "limits error texts", "internal/text/i18n": "texts"},
	"internal/text/i18n":        {},
	"contrib/console/internal/lesson": {
		"internal/text/i18n": "texts in Chinese",
		".":                  "each lesson runs a Cluster",
		"fault":              "the lesson on slow brokers",
		"internal/node":      "background tasks and cancellable waits",
		"protocol":           "the request that a lesson fails",
		"rebalance":          "the lesson on strategies",

		"contrib/internal/sentence": "the text of a rebalance",
	},
	"contrib/console": {
		"internal/rocketmq/apache":         "the limit of a consumer group's name",
		"internal/text/advice":             "texts without Go names",
		"contrib/console/internal/lesson":  "the demo's lessons",
		"contrib/internal/sentence":        "the text of an event",
		"internal/text/i18n":               "texts in Chinese",
		"contrib/msgtrace":                 "the trace of a message",
		"internal/faultinject/faulttarget": "the brokers that a cut link names",
		"internal/wait/testwait":           "the waits of mqtest",
		"internal/transport/neterr":        "the links of a killed master",
		"internal/text/truncate":           "limits error texts",
		".":                                "it shows and changes a Cluster",
		"fault":                            "the demo's producer avoids slow brokers",
		"message":                          "system topics and dead letters",
		"protocol":                         "the code of the requests that it delays",
	},
	"contrib/grpcproxy": {
		"internal/node/inprocess":          "wiring: the faults of its cluster",
		"internal/transport/listen":        "listening, and the activity of connections",
		"internal/rocketmq/lite":           "the names and group settings of lite topics",
		"internal/text/advice":             "texts without Go names",
		".":                                "it serves a Cluster",
		"acl":                              "accounts and signatures",
		"filter":                           "subscriptions are validated",
		"internal/access":                  "wiring: the policy",
		"internal/text/truncate":           "untrusted strings in errors",
		"contrib/grpcproxy/internal/proxy": "sessions, receipts and transaction checks",
		"internal/transport/tlscert":       "the default certificate",
		"message":                          "names and properties",
		"protocol":                         "settings and sentinel errors",
	},
	"contrib/grpcproxy/grpctest": {".": "it takes a Cluster", "contrib/grpcproxy": "it starts an endpoint"},
	"contrib/grpcproxy/internal/proxy": {
		"internal/node/inprocess":       "direct calls, and the faults of its cluster",
		"internal/rocketmq/lite":        "the names and group settings of lite topics",
		"internal/concurrency/slowlock": "a set of lite topics is sent once at a time",
		"internal/rocketmq/apache":      "warnings of what Apache's proxy refuses",
		"acl":                           "the account of a session",
		"internal/access":               "it applies the brokers' rules",
		"internal/client":               "routes and sessions",
		"internal/text/truncate":        "untrusted strings in errors",
		"internal/node":                 "background tasks and concurrent calls",
		"internal/client/produce":       "sends, and calls that follow a failover",
		"internal/rocketmq/recall":      "a recall handle names its broker",
		"message":                       "records are decoded here",
		"protocol":                      "POP, transactions and settings",
	},
	"internal/transport/tlscert": {},
	"contrib/outbox":             {"internal/concurrency/timers": "waits that may be due", ".": "its producer", "message": "checks topic names"},
	"contrib/msgtrace": {
		".":       "interceptors and queries",
		"message": "message IDs and properties",
	},
	"contrib/otel": {".": "interceptors", "message": "the due time of a timer", "protocol": "response codes as error types"},
	"internal/wait/testwait": {
		".":                         "it reads and waits for a Cluster",
		"internal/client":           "similar names",
		"internal/node":             "cancellable waits",
		"internal/wait/clusterwait": "the errors that consumers log",
		"message":                   "the names of retry and dead-letter topics",
		"protocol":                  "errors that match a sentinel",
	},
	"mqtest": {
		"internal/rocketmq/apache":    "the warnings from before a reset",
		"internal/faultinject/chaos":  "whether a test has chosen its own setting",
		".":                           "it runs clusters",
		"message":                     "the names of dead-letter topics",
		"mqtest/internal/conformance": "the transport suite",
		"internal/wait/testwait":      "waits and their diagnoses",
		"internal/wait/clusterwait":   "the errors and panics that consumers log",
		"store":                       "a killed broker's directory is reopened for Check",
	},
	"mqtest/internal/conformance": {
		".":                         "it runs clusters",
		"internal/transport/neterr": "resets on every operating system",
		"message":                   "a locked queue is a message.Queue",
		"protocol":                  "it has its own servers and clients",
	},
	"internal/client/admin": {
		"internal/rocketmq/lite":      "the names and group settings of lite topics",
		"internal/access":             "checks a change of an account as a broker does",
		"filter":                      "the tags of a search",
		"internal/broker/admin":       "the limit of a query",
		"internal/namesrv/brokerlist": "deferred changes, and the removal of a broker group",
		"internal/client/namespace":   "the names in a deferred change",
		"internal/disk/backup":        "Backup writes its directory",
		"internal/client/consume":     "the errors of unreadable messages",
		"internal/broker/groups":      "the merging of subscription records",
		"internal/client":             "routes and sessions",
		"internal/text/truncate":      "untrusted strings in errors",
		"internal/node":               "lifecycle and concurrent calls",
		"message":                     "names, IDs and stored records",
		"protocol":                    "admin requests",
	},
	"contrib/prometheus": {
		".":        "it exports the snapshots",
		"message":  "system, retry and dead-letter topics",
		"protocol": "long polls among the request codes",
	},
	"cmd/pocketmq": {"internal/cli": "the command tree"},
	"internal/cli": { // with its subpackages
		"internal/disk/abspath":          "the directories that serve locks",
		"internal/text/advice":           "texts without Go names",
		"internal/rocketmq/apache":       "the keys and defaults of strict mode",
		"internal/faultinject/chaos":     "checks serve -chaos before anything starts, and runs it for mqbroker",
		"internal/rocketmq/dropin":       "what mqbroker gives its broker",
		"internal/disk/vfs":              "removes the temporary directory, and creates a private export file",
		"internal/faultinject/linkfault": "link faults with -advertise",
		"internal/transport/listen":      "the port of serve -listen",
		"internal/text/truncate":         "limits files and error texts",
		"migrate":                        "migrate, export and import",
		"contrib/console":                "serve -http and demo",
		"contrib/grpcproxy":              "serve -grpc and demo",
		"contrib/prometheus":             "/metrics of serve -http",
		"internal/transport/neterr":      "listen errors on every operating system",
		"internal/node":                  "cancellable waits and concurrent calls",
		"ha":                             "a default of the config files",
		"acl":                            "credentials, and the servers' accounts",
		"internal/access":                "the accounts that the servers of serve share",
		"filter":                         "consume evaluates --sql",
		"internal/rocketmq/sql92":        "consume warns of missing quotes",
		"internal/controller":            "the remedy for a controller's lost state",
		"internal/disk/datadir":          "the layout of a cluster's directory",
		"internal/disk/statefile":        "inspect verifies state files",
		".":                              "it serves clusters",
		"message":                        "names and delay levels are checked as flags",
		"protocol":                       "its Transport advertises a forwarded port",
		"store":                          "it inspects and salvages data directories",
	},
	"examples/chaos": {".": "the public API"},
	"examples/delay": {
		".": "an example uses what a user would",
	},
	"examples/exercises":           {".": "an example uses what a user would", "examples/exercises/internal/judge": "judges it"},
	"examples/exercises/solutions": {".": "an example uses what a user would", "examples/exercises/internal/judge": "judges it"},
	"examples/exercises/internal/judge": {
		".": "the cluster", "examples/internal/walk": "the clock and the charts", "internal/text/i18n": "texts in Chinese",
		"fault": "the built-in presets", "rebalance": "the built-in strategies", "protocol": "the requests that are to be slow, or to fail",
	},
	"examples/failover": {
		".":                      "an example uses what a user would",
		"examples/internal/walk": "what the walkthroughs share",
	},
	"examples/fault": {
		".":                      "an example uses what a user would",
		"examples/internal/walk": "what the walkthroughs share",
		"fault":                  "the presets, and a fault table to query",
		"protocol":               "the code of the requests that are to be slow, or to fail",
	},
	"examples/internal/walk": {
		".": "the clock, events and timings of a cluster",
	},
	"examples/layouts": {
		".": "an example uses what a user would",
	},
	"examples/service": {
		".": "an example uses what a user would",
	},
	"examples/webhook": {
		".": "an example uses what a user would",
	},
	"examples/table": {
		".": "an example uses what a user would",
	},
	"examples/quickstart": {
		".": "an example uses what a user would",
	},
	"examples/rebalance": {
		".":                      "an example uses what a user would",
		"examples/internal/walk": "what the walkthroughs share",
		"rebalance":              "strategies",
	},
}

// serverLayers orders the packages of the servers, top down. One that is not in
// allowedImports may import any package of a lower layer, and no other.
var serverLayers = [][]string{
	{"internal/wait/clusterwait", "internal/controller"},
	{"internal/broker"},
	{"internal/broker/litetopics"},
	{"internal/broker/retain"},
	{"internal/broker/send", "internal/broker/pull", "internal/broker/clients", "internal/broker/admin", "internal/broker/txn", "internal/broker/compact", "internal/broker/timer", "internal/broker/pop", "internal/broker/assign"},
	{"internal/broker/logstate", "internal/broker/progress"},
	{"internal/broker/replication"},
	{"internal/broker/metadata"},
	{"internal/broker/storage", "internal/broker/registrar"},
	{
		"internal/broker/topics", "internal/broker/offsets", "internal/broker/groups", "internal/broker/subscribers",
		"internal/broker/queuelock", "internal/broker/longpoll", "internal/broker/delay", "internal/broker/fastforward", "internal/broker/scan", "internal/broker/stats",
		"internal/namesrv",
	},
	{"internal/rocketmq/dropin", "internal/broker/catchup"},
	{"internal/faultinject/chaos"},
	{"internal/faultinject/inject", "internal/node/settings", "internal/broker/statemark", "internal/namesrv/routetable", "internal/namesrv/kvconfig"},
	{"internal/disk/backup", "internal/broker/incarnation", "internal/namesrv/brokerlist", "internal/broker/snapshot"},
	{"internal/rocketmq/apache", "internal/concurrency/timers", "internal/disk/lastrun", "internal/disk/datadir", "internal/disk/abspath", "internal/concurrency/deadline", "internal/node", "internal/node/metrics", "internal/disk/statefile", "internal/concurrency/slowlock", "internal/rocketmq/remark", "internal/text/risk", "internal/disk/vfs", "internal/text/truncate", "internal/rocketmq/originprops", "internal/rocketmq/lite", "internal/faultinject/faulttarget", "internal/transport/neterr", "internal/rocketmq/recall", "internal/transport/sharedsend", "internal/access", "acl", "store", "ha", "protocol", "rebalance", "filter", "internal/rocketmq/sql92", "message"},
}

// layerOf returns a package's index in serverLayers, or -1.
func layerOf(pkg string) int {
	return slices.IndexFunc(serverLayers, func(layer []string) bool { return slices.Contains(layer, pkg) })
}

// allowedModules is the same for other modules: each is wrapped by our own types,
// so that it can be replaced in one place.
var allowedModules = map[string]map[string]string{
	"github.com/apache/rocketmq-clients/golang/v5": {"contrib/grpcproxy": "the published stubs of the gRPC API", "internal/testutil/differential/rpc": "the client of its scenarios"},
	"google.golang.org/grpc":                       {"contrib/grpcproxy": "the server", "internal/testutil/differential/rpc": "the client of its scenarios"},
	"google.golang.org/protobuf":                   {"contrib/grpcproxy": "times and durations of the API", "internal/testutil/differential/rpc": "the client of its scenarios"},
	"github.com/dgraph-io/ristretto/v2":            {"store/internal/commitlog": "the cache of blocks for random reads of old files"},
	"github.com/klauspost/compress":                {"message": "zlib and zstd bodies"},
	"go.opentelemetry.io/otel":                     {"contrib/otel": "spans and their propagation"},
	"github.com/pierrec/lz4":                       {"message": "lz4 bodies"},
	"github.com/prometheus/client_golang":          {"contrib/prometheus": "collectors and the exposition format"},
	"github.com/spf13/cobra":                       {"internal/cli": "commands, help and shell completion"},
	"github.com/spf13/pflag":                       {"internal/cli": "cobra's flags"},
	"github.com/tidwall/wal":                       {"store/internal/commitlog": "the files of the commit log"},
	"go.yaml.in/yaml/v3":                           {"acl": "plain_acl.yml", "internal/cli": "tools.yml"},
	"github.com/titanous/json5":                    {"internal/cli": "rmq-proxy.json"},
	"github.com/youmark/pkcs8":                     {"internal/cli": "encrypted TLS keys"},
	"golang.org/x/sys":                             {"internal/broker/replication": "the boot ID of Windows", "internal/disk/vfs": "durable renames and private files on Windows"},
	"github.com/magiconair/properties":             {"internal/cli": "RocketMQ's config files"},
	"golang.org/x/sync": {"migrate": "a limited number of queues at once, until the first error",
		".":                                   "errgroup: members are started and queried concurrently",
		"internal/faultinject/chaos":          "semaphore: a restart excludes fast-forwards",
		"internal/disk/backup":                "errgroup: files are synced during the copy",
		"internal/broker/clients":             "errgroup: members are queried concurrently",
		"internal/broker/metadata":            "singleflight: a topic is created once",
		"internal/testutil/differential/rpc":  "errgroup: a limited number of scenarios at once",
		"internal/testutil/differential/wire": "errgroup: a limited number of scenarios at once",
		"internal/client/produce":             "semaphore: the number and bytes of asynchronous sends",
		"remoting":                            "semaphore: the bytes of large requests",
		"store/internal/commitlog":            "singleflight: concurrent readers share the read of a block; errgroup: file headers are read concurrently",
	},
}

// goroutineOwners lists the files that start goroutines, by a go statement or a
// Go method, with what stops them. Every goroutine has an owner that joins it.
var goroutineOwners = map[string]string{
	"internal/faultinject/chaos/engine.go":       "Engine.Stop",
	"migrate/lease.go":                           "renewals: joined before withLease returns",
	"migrate/site.go":                            "queues and brokers in parallel: joined before each returns",
	"contrib/grpcproxy/internal/proxy/proxy.go":  "ends revoked sessions: joined by Close",
	"internal/access/stream.go":                  "the handshakes of streams: joined by the listener's Close",
	"internal/disk/backup/writer.go":             "syncs of files: joined before the function returns",
	"internal/broker/clients/relay.go":           "one request per member: joined before the handler returns",
	"internal/broker/litetopics/service.go":      "expiry: joined when the master role ends",
	"internal/broker/metadata/machine.go":        "a slave's save: joined with the broker's tasks",
	"internal/broker/compact/service.go":         "compaction: joined when the master role ends",
	"internal/broker/delay.go":                   "delivery of delayed messages: joined when the master role ends",
	"internal/broker/progress/confirm.go":        "confirmations of new subscriptions: joined when the broker stops",
	"internal/broker/progress/records.go":        "saves of new subscriptions: joined when the broker stops",
	"internal/broker/pop/service.go":             "dead letters and sweeps of POP: joined when the master role ends",
	"internal/broker/txn/service.go":             "the transaction scan: joined when the master role ends",
	"internal/broker/timer/service.go":           "delivery of timers: joined when the master role ends",
	"internal/broker/dispatch.go":                "requests deferred by a pause: joined when the broker stops",
	"internal/broker/registrar/reconnect.go":     "one per name server: joined by Registrar.Close or Remove",
	"internal/broker/registrar/spread.go":        "creating a topic on other masters: joined when the broker stops",
	"internal/broker/replication/failover.go":    "elections and the master's tasks: joined by Replica.Stop or Fence",
	"internal/broker/replication/master.go":      "replication to slaves: joined by Replica.Stop",
	"internal/broker/replication/replica.go":     "accepting slaves: joined by Replica.Stop",
	"internal/broker/replication/slave.go":       "a slave's tasks: joined by Replica.Stop or Fence",
	"internal/controller/controller.go":          "the controller: joined by Stop",
	"internal/faultinject/inject/faults.go":      "delayed one-way requests: joined when the server stops",
	"internal/faultinject/linkfault/conn.go":     "delayed writes: joined by Close or, if a rule defers that, by Table.Release",
	"internal/client/table/table.go":             "one reader per queue: Close joins them",
	"internal/broker/catchup/service.go":         "applying missed changes: joined when the broker stops",
	"internal/namesrv/dispatch.go":               "sessions closed during a pause: joined by Close",
	"internal/namesrv/minid.go":                  "notices to brokers: joined by Close",
	"internal/namesrv/server.go":                 "the expiry scan: joined by Close",
	"internal/client/admin/fanout.go":            "one call per master: joined before the function returns",
	"internal/client/admin/topics.go":            "keeps a connection alive during Compact: joined before it returns",
	"cluster_members.go":                         "members start, and a broker registers everywhere, at the same time: joined before the function returns",
	"internal/node/tasks.go":                     "Tasks.Stop joins them; Each joins them before it returns",
	"internal/node/events.go":                    "the goroutine of OnEvent: EventQueue.Close joins it",
	"internal/client/replies.go":                 "redials for a requester: Client.Close joins them",
	"contrib/console/demo.go":                    "the demo's traffic: Demo.Close joins it",
	"contrib/console/internal/lesson/run.go":     "a lesson's traffic and steps: Run.Close joins them",
	"contrib/console/internal/lesson/traffic.go": "one send each: Run.Close joins them",
	"contrib/grpcproxy/internal/proxy/leases.go": "the renewal for a client that has returned: a task of its session",
	"contrib/grpcproxy/server.go":                "accepting connections, and the graceful stop: Server.Close joins them",
	"contrib/grpcproxy/telemetry.go":             "the reader of a stream: it ends with the stream, and Server.Close joins it",
	"contrib/outbox/relay.go":                    "the relay: Relay.Close joins it",
	"contrib/outbox/send.go":                     "the sends of a batch: send joins them",
	"contrib/msgtrace/tracer.go":                 "sending traces: Tracer.Shutdown joins it",
	"internal/client/produce/check.go":           "transaction check workers and heartbeats to all masters: Producer.Close joins them",
	"internal/client/produce/fault.go":           "the reachability detector and its probes: Producer.Close joins them",
	"internal/client/produce/async.go":           "callbacks of asynchronous sends: Producer.Close waits for them",
	"internal/client/produce/batch_sends.go":     "one per shared request: Producer.Close waits for them",
	"internal/client/produce/pipeline.go":        "one per lane of asynchronous sends: Producer.Close waits for them",
	"internal/client/client.go":                  "the loop of a client: its Close joins it",
	"internal/client/flight.go":                  "a shared call outlives the caller that began it: the client's Close joins it",
	"store/append_group.go":                      "a leader that replaces callers who left: Close, Kill and Discard join it",
	"internal/client/consume/offsets.go":         "one commit per broker: joined before the function returns",
	"internal/client/consume/tasks.go":           "all goroutines of a consumer: its Close joins them",
	"mqtest/internal/conformance/suite.go":       "concurrent calls of a transport test: they return at the latest when the test closes their target",
	"internal/wait/testwait/wait.go":             "watches one wait: the helper joins it before it returns",
	"ha/election_participant.go":                 "the link to the controller, and its reader: Run joins them",
	"ha/election_controller_server.go":           "the controller, and the connections of its replicas: Serve joins them",
	"ha/replication_sender.go":                   "writing to a slave: the goroutine that serves the connection joins it",
	"ha/replication_master.go":                   "the connections of slaves, and the watch over their set: Serve joins them",
	"ha/replication_conn.go":                     "reading while the final frames are written: joined before the connection is closed",
	"remoting/conn_calls.go":                     "serial queues and workers: joined when their connection, server or client closes",
	"remoting/conn_link.go":                      "detects the end of a connection without a reader: joined when the connection closes",
	"remoting/conn_read.go":                      "reading and writing a connection: joined when the connection closes",
	"remoting/conn_readright.go":                 "the next reader of a connection: joined when the connection closes",
	"remoting/server.go":                         "accepting connections: Close joins it",
	"store/disk_guard.go":                        "a call of the user's FreeBytes: Close, Kill, PowerOff and Discard wait 10 s for it",
	"store/internal/commitlog/recovery.go":       "readers of file headers: joined before List returns",
	"store/store.go":                             "the flusher and the janitor of a store: Close, Kill and Discard join it",
}

// allowedCalls lists calls that library code otherwise does not make: file ->
// call -> why.
var allowedCalls = map[string]map[string]string{
	"mqtest/chaos.go": {"os.Getenv": "the switches for a whole suite, and the way to repeat a seed"},
	"mqtest/run.go":   {"os.Stderr": "the warnings of a passed test, whose log is not shown"},
	"cluster_faults.go": {
		"context.Background": "Kill, PowerOff and KillNameServer take no ctx: they wait for nothing but the end of another change",
	},
	"contrib/msgtrace/tracer.go": {
		"context.Background": "a Tracer lives until Shutdown",
	},
	"internal/transport/memnet/network.go": {
		"context.Background": "sessions live until they are closed, longer than the call that dialled them",
	},
	"internal/client/client.go": {
		"context.Background": "the background work of a client lives until Close, longer than any call",
	},
	"protocol/adapters.go": {
		"context.Background": "the notices of Peer take no ctx and do not block",
	},
	"remoting/conn_link.go": {
		"context.Background": "a connection lives until it is closed, longer than the call that dialled it",
	},
	"remoting/server.go": {
		"context.Background": "a listener lives until it is closed, longer than the call that made it",
	},
	"store/append_group.go": {
		"context.Background": "a leader that replaces callers who left serves the remaining ones",
	},
	"internal/disk/vfs/retry.go": {
		"time.Sleep": "file operations have no ctx, and nothing signals that another program has closed its handle",
	},
	"mqtest/goroutines.go": {
		"time.Sleep": "goroutines that have been joined end within an instant that nothing signals",
	},
}

// forbiddenCalls lists the calls that library code must not make, and why. "pkg.*" is the
// whole package.
var forbiddenCalls = map[string]string{
	"time.Sleep":         "a sleep cannot be cancelled: select on the event, a ctx and a timer",
	"time.Tick":          "its ticker can't be stopped",
	"context.Background": "a call ends with the ctx of its caller",
	"context.TODO":       "a call ends with the ctx of its caller",
	"fmt.Print":          "standard output belongs to the host program: log through the given slog.Logger",
	"fmt.Printf":         "standard output belongs to the host program: log through the given slog.Logger",
	"fmt.Println":        "standard output belongs to the host program: log through the given slog.Logger",
	"log.*":              "the global logger belongs to the host program: log through the given slog.Logger",
	"slog.Default":       "the global logger belongs to the host program: log through the given slog.Logger",
	"slog.SetDefault":    "the global logger belongs to the host program",
	"slog.Debug":         "the global logger belongs to the host program: log through the given slog.Logger",
	"slog.Info":          "the global logger belongs to the host program: log through the given slog.Logger",
	"slog.Warn":          "the global logger belongs to the host program: log through the given slog.Logger",
	"slog.Error":         "the global logger belongs to the host program: log through the given slog.Logger",
	"os.Exit":            "the process belongs to the host program: return an error",
	"os.Stdout":          "standard output belongs to the host program",
	"os.Stderr":          "standard error belongs to the host program",
	"signal.*":           "signals belong to the host program",
	"os.Getenv":          "settings come in configs: two clusters in one process may differ",
	"os.LookupEnv":       "settings come in configs: two clusters in one process may differ",
	"os.Environ":         "settings come in configs: two clusters in one process may differ",
	"flag.*":             "flags belong to the host program",
	"runtime.Goexit":     "it ends a goroutine that may be the caller's",
	"print":              "standard error belongs to the host program",
	"println":            "standard error belongs to the host program",
}

// clocks are the functions of package time that read or use the clock.
var clocks = []string{"Now", "Since", "Until", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Sleep"}

// purePackages take the time as a parameter: the same input gives the same
// result, and their tests need no virtual time.
var purePackages = []string{"internal/node/metrics", "message", "protocol", "rebalance", "fault", "filter", "internal/rocketmq/sql92", "internal/namesrv/routetable", "internal/broker/offsets", "internal/broker/groups", "internal/broker/queuelock", "internal/namesrv/kvconfig"}

// allowedVars lists package-level variables that are neither sentinel errors
// nor interface checks, with why each is not state: file -> name -> why.
var allowedVars = map[string]map[string]string{
	"internal/node/metrics/histogram.go":  {"bounds": "bucket bounds, never written"},
	"internal/broker/replication/boot.go": {"bootID": "identifies the machine's boot, never written"},
	"types.go": {
		"FromLastOffset":  "a value of an opaque type, part of the API",
		"FromEnd":         "a value of an opaque type, part of the API",
		"FromFirstOffset": "a value of an opaque type, part of the API",
	},
	"rebalance/averagely.go":                {"Averagely": "a strategy without fields, part of the API"},
	"rebalance/sticky.go":                   {"Sticky": "a strategy without fields, part of the API"},
	"rebalance/circle.go":                   {"AveragelyByCircle": "a strategy without fields, part of the API"},
	"remoting/cmd_send.go":                  {"longSendNames": "field names, never written", "shortSendNames": "field names, never written"},
	"contrib/console/console.go":            {"assets": "embedded files, read-only"},
	"ha/replication_frame.go":               {"castagnoli": "a CRC table, never written"},
	"ha/mutation_on.go":                     {"broken": "only in the build for mutation tests"},
	"store/format.go":                       {"castagnoli": "a CRC table, never written"},
	"store/internal/commitlog/entry.go":     {"castagnoli": "a CRC table, never written"},
	"store/internal/consumequeue/extent.go": {"castagnoli": "a CRC table, never written"},
}

// undocumented lists the methods whose meaning the standard library defines.
var undocumented = []string{"String", "Error", "Unwrap", "Is", "Len", "Less", "Swap", "Push", "Pop", "Info"}

func TestImportsFollowTheAllowedGraph(t *testing.T) {
	used := make(map[string]map[string]bool)
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		pkg := unitOf(f.pkg)
		allowed, known := allowedImports[pkg]
		assert.True(t, known || layerOf(pkg) >= 0, "add package %s to allowedImports or serverLayers", pkg)
		for _, imported := range f.imports {
			to, ours := inModule(imported)
			if to = unitOf(to); !ours || to == pkg {
				continue
			}
			if !known {
				assert.Greater(t, layerOf(to), layerOf(pkg), "%s imports %s, which is not below it in serverLayers: use a hook", f.path, to)
			} else if allowed[to] == "" {
				t.Errorf("%s imports %s: not in allowedImports. Packages are layered, so that each can be read and tested with only the lower ones", f.path, to)
			}
			if used[pkg] == nil {
				used[pkg] = make(map[string]bool)
			}
			used[pkg][to] = true
		}
	}
	for pkg, arrows := range allowedImports {
		for to := range arrows {
			assert.True(t, used[pkg][to], "allowedImports lets %s import %s, which it does not: remove the entry", pkg, to)
		}
	}
}

func TestImportsHaveNoCycleAndPublicLeavesStandAlone(t *testing.T) {
	var visit func(pkg string, above []string)
	visit = func(pkg string, above []string) {
		require.NotContains(t, above, pkg, "allowedImports has a cycle")
		for to := range allowedImports[pkg] {
			visit(to, append(slices.Clone(above), pkg))
		}
	}
	for pkg := range allowedImports {
		visit(pkg, nil)
	}
	for _, leaf := range []string{"message", "protocol", "rebalance", "fault", "filter", "store", "ha"} {
		for to := range allowedImports[leaf] {
			if slices.Contains([]string{"internal/disk/abspath", "internal/text/risk", "internal/rocketmq/sql92", "internal/disk/vfs", "store/internal/keyindex", "internal/bufpool", "internal/rocketmq/originprops", "internal/rocketmq/lite", "internal/rocketmq/javahash"}, to) {
				continue // these know nothing of messaging
			}
			assert.False(t, to == "." || strings.HasPrefix(to, "internal/"), "%s -> %s: a public leaf package must be self-contained, so that strategies and transports can be written without the rest", leaf, to)
		}
	}
}

func TestEachDependencyIsImportedOnlyByItsOwners(t *testing.T) {
	used := make(map[string]map[string]bool)
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		pkg := unitOf(f.pkg)
		for _, imported := range f.imports {
			if _, ours := inModule(imported); ours || !strings.Contains(strings.Split(imported, "/")[0], ".") {
				continue
			}
			assert.NotContains(t, imported, "github.com/stretchr/testify", "%s: testify is for tests, users of the library must not get it", f.path)
			module := ""
			for m := range allowedModules {
				if imported == m || strings.HasPrefix(imported, m+"/") {
					module = m
				}
			}
			if allowedModules[module][pkg] == "" {
				t.Errorf("%s imports %s, which allowedModules does not let package %s do: a dependency is used behind one of our types, by the package that owns it", f.path, imported, pkg)
				continue
			}
			if used[module] == nil {
				used[module] = make(map[string]bool)
			}
			used[module][pkg] = true
		}
	}
	for module, pkgs := range allowedModules {
		for pkg := range pkgs {
			assert.True(t, used[module][pkg], "allowedModules lets %s import %s, which it does not", pkg, module)
		}
	}
}

func TestOnlyMqtestImportsTesting(t *testing.T) {
	for _, f := range sources(t) {
		if f.test || strings.HasPrefix(f.pkg, "mqtest") || f.pkg == "contrib/grpcproxy/grpctest" || f.pkg == "internal/testutil/testenv" ||
			f.pkg == "examples/exercises/internal/judge" {
			continue
		}
		for _, imported := range f.imports {
			assert.False(t, imported == "testing" || strings.HasPrefix(imported, "testing/"), "%s imports %s: it would add the flags of go test to every program that uses the library", f.path, imported)
		}
	}
}

// Every module that the library's packages or their tests import ends up in each user's go.sum.
func TestTheModuleGraphStaysSmall(t *testing.T) {
	allowed := []string{
		modulePath, "github.com/klauspost/compress", "github.com/pierrec/lz4/v4", "golang.org/x/sync",
		"github.com/dgraph-io/ristretto/v2", "github.com/cespare/xxhash/v2", "github.com/dustin/go-humanize", "golang.org/x/sys",
		"github.com/tidwall/wal", "github.com/tidwall/gjson", "github.com/tidwall/match", "github.com/tidwall/pretty", "github.com/tidwall/tinylru",
		"github.com/stretchr/testify", "go.yaml.in/yaml/v3",
	}
	args := []string{"list", "-buildvcs=false", "-deps", "-test", "-f", "{{with .Module}}{{.Path}}{{end}}"}
	for _, f := range sources(t) {
		if !isOptional(f.pkg) && !slices.Contains(args, "./"+f.pkg) {
			args = append(args, "./"+f.pkg)
		}
	}
	out, err := exec.Command("go", args...).Output()
	require.NoError(t, err)
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	assert.Contains(t, modules, modulePath)
	for _, module := range modules {
		assert.Contains(t, allowed, module, "keep heavy dependencies in contrib/ or cmd/")
	}
}

// grpcSuite is outside the library, because only tests import it. It is not under contrib/, where
// interop/grpc could import it only as a public package.
const grpcSuite = "internal/testutil/differential/rpc"

// unitOf returns the name of a package in allowedImports and allowedModules.
func unitOf(pkg string) string {
	if strings.HasPrefix(pkg, "internal/cli/") {
		return "internal/cli"
	}
	return pkg
}

// isOptional reports whether a package is outside the core library.
func isOptional(pkg string) bool {
	top, _, _ := strings.Cut(pkg, "/")
	return slices.Contains([]string{"cmd", "contrib", "examples", "test"}, top) || pkg == grpcSuite || isProgram(pkg)
}

func TestHeavyImportsStayInContribAndCmd(t *testing.T) {
	homes := map[string]string{ // import prefix -> the only directory that may use it
		"google.golang.org/": "contrib/", "github.com/prometheus/": "contrib/", "go.opentelemetry.io/": "contrib/",
		"github.com/spf13/": "internal/cli/", modulePath + "/cmd/": "cmd/",
	}
	for _, f := range sources(t) {
		for _, imported := range f.imports {
			if strings.HasPrefix(imported, modulePath+"/contrib/") && !isOptional(f.pkg) {
				t.Errorf("%s imports %s: the core library must not depend on contrib/", f.path, imported)
			}
			if to, _ := inModule(imported); unitOf(to) == "internal/cli" && !isProgram(f.pkg) {
				t.Errorf("%s imports %s, which belongs to the command", f.path, imported)
			}
			for prefix, home := range homes {
				if strings.HasPrefix(imported, prefix) && !strings.HasPrefix(f.path, home) && !(f.test && f.pkg == "cmd/pocketmq") && f.pkg != grpcSuite {
					t.Errorf("%s imports %s, which is allowed only in %s", f.path, imported, home)
				}
			}
		}
	}
}

// The command and the console reach the servers only through one Admin, producers and consumers.
func TestFrontEndsSendNoRequests(t *testing.T) {
	const remedy = "add the operation to internal/client/admin and Admin"
	for _, f := range sources(t) {
		console := strings.HasPrefix(f.pkg, "contrib/console")
		if f.test || !console && unitOf(f.pkg) != "internal/cli" && f.pkg != "cmd/pocketmq" {
			continue
		}
		for _, pkg := range []string{"internal/client/admin", "internal/client", "internal/client/namespace", "remoting"} {
			assert.NotContains(t, f.imports, modulePath+"/"+pkg, "%s: %s", f.path, remedy)
		}
		if f.path == "internal/cli/serve/registration.go" {
			continue // it wraps the servers' own transport
		}
		for n := range ast.Preorder(f.ast) {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			switch pkg, _ := f.packageOf(s); {
			case pkg == modulePath+"/protocol" && (s.Sel.Name == "Call" || strings.HasSuffix(s.Sel.Name, "Request")),
				s.Sel.Name == "DialBroker", s.Sel.Name == "DialNameServer":
				t.Errorf("%s uses %s: %s", f.at(n), s.Sel.Name, remedy)
			case console && pkg == modulePath && s.Sel.Name == "NewAdmin":
				t.Errorf("%s starts a second client: use Cluster.Admin", f.at(n))
			}
		}
	}
}

func TestOnlyOneFileAccessesPrivateFields(t *testing.T) {
	var files []string
	for _, f := range sources(t) {
		for n := range ast.Preorder(f.ast) {
			if s, ok := n.(*ast.SelectorExpr); ok && (s.Sel.Name == "UnsafePointer" || s.Sel.Name == "UnsafeAddr") {
				files = append(files, f.path)
			}
		}
	}
	assert.Equal(t, []string{"store/internal/commitlog/wal.go"}, slices.Compact(files), "files that use UnsafePointer or UnsafeAddr")
}

func TestGoroutinesStartOnlyWhereTheyHaveAnOwner(t *testing.T) {
	starts := make(map[string]bool)
	for _, f := range libraryFiles(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			_, start := n.(*ast.GoStmt)
			if call, ok := n.(*ast.CallExpr); ok {
				s, ok := call.Fun.(*ast.SelectorExpr)
				start = ok && s.Sel.Name == "Go"
			}
			if !start {
				return true
			}
			starts[f.path] = true
			if goroutineOwners[f.path] == "" {
				t.Errorf("%s starts a goroutine: list what joins it in goroutineOwners, or use an existing loop", f.at(n))
			}
			return true
		})
	}
	for file := range goroutineOwners {
		assert.True(t, starts[file], "goroutineOwners lists %s, which starts no goroutine", file)
	}
}

func TestLibraryMakesNoForbiddenCalls(t *testing.T) {
	used := make(map[string]map[string]bool)
	for _, f := range libraryFiles(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			name := ""
			switch n := n.(type) {
			case *ast.SelectorExpr:
				if pkg, ok := f.packageOf(n); ok {
					name = path.Base(pkg) + "." + n.Sel.Name
				}
			case *ast.CallExpr:
				if id, ok := n.Fun.(*ast.Ident); ok && (id.Name == "print" || id.Name == "println") {
					name = id.Name
				}
			}
			if name == "" {
				return true
			}
			reason, forbidden := forbiddenCalls[name]
			if !forbidden {
				pkg, _, _ := strings.Cut(name, ".")
				if reason, forbidden = forbiddenCalls[pkg+".*"]; !forbidden {
					return true
				}
			}
			if allowedCalls[f.path][name] == "" {
				t.Errorf("%s uses %s: %s", f.at(n), name, reason)
				return true
			}
			if used[f.path] == nil {
				used[f.path] = make(map[string]bool)
			}
			used[f.path][name] = true
			return true
		})
	}
	for file, calls := range allowedCalls {
		for call := range calls {
			assert.True(t, used[file][call], "allowedCalls lets %s use %s, which it does not", file, call)
		}
	}
}

// mayBeDue matches the durations that are evidently not always positive.
var mayBeDue = regexp.MustCompile(`^(0$|max\(0, |time\.Until\()`)

// dueTimerFiles may set a timer to such a duration.
var dueTimerFiles = map[string]string{
	"ha/replication_master.go":             "a wait begins before its end",
	"internal/broker/txn/fastforward.go":   "it moves a scan that is due",
	"internal/transport/memnet/mailbox.go": "only delayed messages are posted",
	"internal/transport/memnet/pipe.go":    "it has moved the data that is due",
}

// See internal/concurrency/timers.
func TestNoTimerIsDueWhenItIsSet(t *testing.T) {
	for _, f := range libraryFiles(t) {
		if dueTimerFiles[f.path] != "" {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			name := types.ExprString(call.Fun)
			setsTimer := slices.Contains([]string{"time.After", "time.AfterFunc", "time.NewTimer"}, name) || strings.HasSuffix(name, ".Reset")
			if setsTimer && mayBeDue.MatchString(types.ExprString(call.Args[0])) {
				t.Errorf("%s sets a timer that may be due, which can crash go test -race: use internal/concurrency/timers", f.at(n))
			}
			return true
		})
	}
}

func TestPureCodeNeverReadsTheClock(t *testing.T) {
	for _, f := range libraryFiles(t) {
		if !slices.Contains(purePackages, f.pkg) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			if pkg, ok := f.packageOf(s); ok && pkg == "time" && slices.Contains(clocks, s.Sel.Name) {
				t.Errorf("%s reads the clock: package %s must take the time as a parameter, so that it is deterministic", f.at(n), f.pkg)
			}
			return true
		})
	}
}

func TestPackagesHaveNoState(t *testing.T) {
	used := make(map[string]map[string]bool)
	packageVars := make(map[string]map[string]bool) // package -> names
	for _, f := range libraryFiles(t) {
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil && d.Name.Name == "init" {
					t.Errorf("%s: an init function runs in every program that imports the package, used or not, and can't be repeated or bounded", f.at(d))
				}
			case *ast.GenDecl:
				if d.Tok != token.VAR {
					continue
				}
				for _, s := range d.Specs {
					spec := s.(*ast.ValueSpec)
					for i, name := range spec.Names {
						if name.Name == "_" || i < len(spec.Values) && f.isSentinel(name.Name, spec.Values[i]) {
							continue
						}
						if packageVars[f.pkg] == nil {
							packageVars[f.pkg] = make(map[string]bool)
						}
						packageVars[f.pkg][name.Name] = true
						if allowedVars[f.path][name.Name] == "" {
							t.Errorf("%s: package-level variable %s. Keep state in a value with a lifecycle: package-level pools, caches and codecs leak between clusters and crash the second synctest bubble. If it is never written, list it in allowedVars", f.at(name), name.Name)
							continue
						}
						if used[f.path] == nil {
							used[f.path] = make(map[string]bool)
						}
						used[f.path][name.Name] = true
					}
				}
			}
		}
	}
	for _, f := range libraryFiles(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			a, ok := n.(*ast.AssignStmt)
			if !ok || a.Tok == token.DEFINE {
				return true
			}
			for _, to := range a.Lhs {
				if id := rootIdent(to); id != nil && packageVars[f.pkg][id.Name] {
					t.Errorf("%s writes the package-level variable %s", f.at(a), id.Name)
				}
			}
			return true
		})
	}
	for file, names := range allowedVars {
		for name := range names {
			assert.True(t, used[file][name], "allowedVars lists %s of %s, which does not exist", name, file)
		}
	}
}

func TestEveryPackageCommentIsInDocGo(t *testing.T) {
	docs, program := make(map[string][]string), make(map[string]bool)
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		docs[f.pkg] = append(docs[f.pkg], []string{}...)
		if f.ast.Doc != nil {
			docs[f.pkg] = append(docs[f.pkg], path.Base(f.path))
		}
		program[f.pkg] = f.ast.Name.Name == "main"
	}
	for pkg, files := range docs {
		want := "doc.go"
		if program[pkg] {
			want = "main.go"
		}
		assert.Equal(t, []string{want}, files, "package %s: its only package comment belongs in %s", pkg, want)
	}
}

func TestFilesHaveAtMost800Lines(t *testing.T) {
	for _, f := range sources(t) {
		if !f.test {
			assert.LessOrEqual(t, f.lines, 800, "%s has %d lines: split it so that each file has one job", f.path, f.lines)
		}
	}
}

func TestEverythingExportedIsDocumented(t *testing.T) {
	for _, f := range libraryFiles(t) {
		if strings.HasPrefix(f.pkg, "internal/") {
			continue
		}
		missing := func(n ast.Node, name string) {
			t.Errorf("%s: exported %s has no comment. Its comment is the contract that users and outside implementations rely on", f.at(n), name)
		}
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Doc != nil || !d.Name.IsExported() || slices.Contains(undocumented, d.Name.Name) && d.Recv != nil {
					continue
				}
				if d.Recv == nil || ast.IsExported(receiver(d)) {
					missing(d, d.Name.Name)
				}
			case *ast.GenDecl:
				for _, s := range d.Specs {
					switch s := s.(type) {
					case *ast.TypeSpec:
						if s.Name.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil {
							missing(s, s.Name.Name)
						}
					case *ast.ValueSpec:
						if d.Doc != nil || s.Doc != nil || s.Comment != nil || isEnum(d) {
							continue
						}
						for _, name := range s.Names {
							if name.IsExported() {
								missing(s, name.Name)
							}
						}
					}
				}
			}
		}
	}
}

func TestEveryMutexDocumentsWhatItGuards(t *testing.T) {
	for _, f := range libraryFiles(t) {
		commented := make(map[int]bool) // lines with a comment
		for _, group := range f.ast.Comments {
			for line := f.line(group.Pos()); line <= f.line(group.End()); line++ {
				commented[line] = true
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range s.Fields.List {
				sel, ok := field.Type.(*ast.SelectorExpr)
				if !ok || sel.Sel.Name != "Mutex" && sel.Sel.Name != "RWMutex" {
					continue
				}
				if len(field.Names) == 0 && len(s.Fields.List) > 1 {
					continue // mu struct { sync.Mutex; what it guards }
				}
				line := f.line(field.Pos())
				if !commented[line] && !commented[line-1] {
					t.Errorf("%s: the mutex needs a comment that names what it guards", f.at(field))
				}
			}
			return true
		})
	}
}

// TestMain runs the tests in the module's root.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	m.Run()
}

// source is one Go file of this module.
type source struct {
	path    string // from the root of the module, with slashes
	pkg     string // its package's directory; "." = the root
	test    bool
	lines   int
	imports []string
	names   map[string]string // of an imported package in this file -> its path
	ast     *ast.File
	fset    *token.FileSet
}

// parsed reads all files of the module once; the tests do not modify them.
var parsed = sync.OnceValues(func() ([]*source, error) {
	var out []*source
	fset := token.NewFileSet()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if base := d.Name(); name != "." && (strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata") {
				return fs.SkipDir
			}
			if name == "interop" {
				return fs.SkipDir // nested modules, and a helper of their tests
			}
			if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil && name != "." {
				return fs.SkipDir // a module of its own
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
		if err != nil {
			return err
		}
		s := &source{
			path: name, pkg: path.Dir(name), test: strings.HasSuffix(name, "_test.go"),
			lines: strings.Count(string(text), "\n"), names: make(map[string]string), ast: file, fset: fset,
		}
		for _, spec := range file.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			s.imports = append(s.imports, imported)
			local := path.Base(imported)
			if spec.Name != nil {
				local = spec.Name.Name
			} else if strings.Trim(local, "0123456789") == "v" {
				local = path.Base(path.Dir(imported)) // math/rand/v2
			}
			s.names[local] = imported
		}
		out = append(out, s)
		return nil
	})
	return out, err
})

func sources(t *testing.T) []*source {
	t.Helper()
	all, err := parsed()
	require.NoError(t, err)
	require.NotEmpty(t, all)
	return all
}

// libraryFiles are those that users link into their programs: no tests, no
// examples, no commands.
func libraryFiles(t *testing.T) []*source {
	t.Helper()
	return slices.DeleteFunc(slices.Clone(sources(t)), func(f *source) bool {
		return f.test || isProgram(f.pkg) || f.pkg == "internal/testutil/testenv" || strings.HasPrefix(f.pkg, "internal/testutil/differential")
	})
}

func isProgram(pkg string) bool {
	return strings.HasPrefix(pkg, "examples/") || strings.HasPrefix(pkg, "cmd/") || unitOf(pkg) == "internal/cli"
}

// inModule returns the directory of an imported package of this module.
func inModule(imported string) (pkg string, ours bool) {
	if imported == modulePath {
		return ".", true
	}
	return strings.CutPrefix(imported, modulePath+"/")
}

func (f *source) line(p token.Pos) int { return f.fset.Position(p).Line }

func (f *source) at(n ast.Node) string { return fmt.Sprintf("%s:%d", f.path, f.line(n.Pos())) }

// packageOf returns the import path of a selector whose left side is an
// imported package.
func (f *source) packageOf(s *ast.SelectorExpr) (string, bool) {
	id, ok := s.X.(*ast.Ident)
	if !ok {
		return "", false
	}
	imported, ok := f.names[id.Name]
	return imported, ok
}

// isSentinel accepts errors made by errors.New or fmt.Errorf, and other names
// for sentinels of another package.
func (f *source) isSentinel(name string, value ast.Expr) bool {
	if !strings.HasPrefix(name, "Err") && !strings.HasPrefix(name, "err") {
		return false
	}
	switch v := value.(type) {
	case *ast.CallExpr:
		s, ok := v.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		pkg, _ := f.packageOf(s)
		return pkg == "errors" && s.Sel.Name == "New" || pkg == "fmt" && s.Sel.Name == "Errorf"
	case *ast.SelectorExpr:
		_, ok := f.packageOf(v)
		return ok && strings.HasPrefix(v.Sel.Name, "Err")
	}
	return false
}

// rootIdent returns v of v, v.f, v[i], *v and mixtures.
func rootIdent(e ast.Expr) *ast.Ident {
	for {
		switch x := e.(type) {
		case *ast.Ident:
			return x
		case *ast.SelectorExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		default:
			return nil
		}
	}
}

func receiver(d *ast.FuncDecl) string {
	e := d.Recv.List[0].Type
	for {
		switch x := e.(type) {
		case *ast.StarExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.IndexListExpr:
			e = x.X
		case *ast.Ident:
			return x.Name
		default:
			return ""
		}
	}
}

// isEnum reports whether a const group holds the values of a type, whose comment documents them.
func isEnum(d *ast.GenDecl) bool {
	return d.Tok == token.CONST && len(d.Specs) > 0 && d.Specs[0].(*ast.ValueSpec).Type != nil
}

func TestTheRootHasItsFixedFiles(t *testing.T) {
	var files []string
	for _, f := range libraryFiles(t) {
		if f.pkg == "." {
			files = append(files, f.path)
		}
	}
	assert.Subset(t, files, []string{"broker.go", "namesrv.go", "producer.go", "consumer.go"})
}

func TestConsumerTypesStaySmall(t *testing.T) {
	methods := make(map[string]int)
	for _, f := range libraryFiles(t) {
		for _, d := range f.ast.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && d.Recv != nil && f.pkg == "internal/client/consume" {
				methods[receiver(d)]++
			}
		}
	}
	require.NotEmpty(t, methods)
	for name, n := range methods {
		assert.LessOrEqual(t, n, 80, "consume.%s has too many methods: give one of its jobs a type", name)
	}
}
