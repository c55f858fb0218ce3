package architecture_test

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// goroutineOwners lists the files that start goroutines, by a go statement or a
// Go method, with what stops them. Every goroutine has an owner that joins it.
var goroutineOwners = map[string]string{
	"internal/faultinject/chaos/engine.go":         "Engine.Stop",
	"migrate/lease.go":                             "renewals: joined before withLease returns",
	"migrate/cluster.go":                           "queues and brokers in parallel: joined before each returns",
	"contrib/grpcproxy/internal/proxy/proxy.go":    "ends revoked sessions: joined by Close",
	"internal/access/stream.go":                    "the handshakes of streams: joined by the listener's Close",
	"internal/disk/backup/writer.go":               "syncs of files: joined before the function returns",
	"internal/broker/broker.go":                    "maintenance of the metadata: joined when the broker stops",
	"internal/broker/clients/relay.go":             "one request per member: joined before the handler returns",
	"internal/broker/litetopics/service.go":        "expiry: joined when the master role ends",
	"internal/broker/metadata/machine.go":          "a slave's save: joined with the broker's tasks",
	"internal/broker/metadata/offsets.go":          "the save of a slave's commits: joined with the broker's tasks",
	"internal/broker/compact/service.go":           "compaction: joined when the master role ends",
	"internal/broker/delay.go":                     "delivery of delayed messages: joined when the master role ends",
	"internal/broker/progress/confirm.go":          "confirmations of new subscriptions: joined when the broker stops",
	"internal/broker/progress/records.go":          "saves of new subscriptions: joined when the broker stops",
	"internal/broker/pop/service.go":               "dead letters and sweeps of POP: joined when the master role ends",
	"internal/broker/txn/service.go":               "the transaction scan: joined when the master role ends",
	"internal/broker/timer/service.go":             "delivery of timers: joined when the master role ends",
	"internal/broker/dispatch.go":                  "requests deferred by a pause: joined when the broker stops",
	"internal/broker/registrar/reconnect.go":       "one per name server: joined by Registrar.Close or Remove",
	"internal/broker/registrar/spread.go":          "creating a topic on other masters: joined when the broker stops",
	"internal/broker/replication/failover.go":      "elections and the master's tasks: joined by Replica.Stop or Fence",
	"internal/broker/replication/master.go":        "replication to slaves: joined by Replica.Stop",
	"internal/broker/replication/replica.go":       "accepting slaves: joined by Replica.Stop",
	"internal/broker/replication/slave.go":         "a slave's tasks: joined by Replica.Stop or Fence",
	"internal/cluster/controller/controller.go":    "the controller: joined by Stop",
	"internal/faultinject/inject/faults.go":        "delayed one-way requests: joined when the server stops",
	"internal/linkfault/conn.go":                   "delayed writes: joined by Close or, if a rule defers that, by Table.Release",
	"internal/client/table/table.go":               "one reader per queue: Close joins them",
	"internal/broker/catchup/service.go":           "applying missed changes: joined when the broker stops",
	"internal/namesrv/dispatch.go":                 "sessions closed during a pause: joined by Close",
	"internal/namesrv/minid.go":                    "notices to brokers: joined by Close",
	"internal/namesrv/server.go":                   "the expiry scan: joined by Close",
	"internal/client/admin/fanout.go":              "one call per master: joined before the function returns",
	"internal/client/admin/topics.go":              "keeps a connection alive during Compact: joined before it returns",
	"cluster_members.go":                           "members start, and a broker registers everywhere, at the same time: joined before the function returns",
	"internal/node/tasks.go":                       "Tasks.Stop joins them; Each joins them before it returns",
	"internal/node/events.go":                      "the goroutine of OnEvent: EventQueue.Close joins it",
	"internal/client/reply_connections.go":         "redials for a requester: Client.Close joins them",
	"contrib/console/demo.go":                      "the demo's traffic: Demo.Close joins it",
	"contrib/console/internal/lesson/run.go":       "a lesson's traffic and steps: Run.Close joins them",
	"contrib/console/internal/lesson/traffic.go":   "one send each: Run.Close joins them",
	"contrib/grpcproxy/internal/proxy/leases.go":   "the renewal for a client that has returned: a task of its session",
	"contrib/grpcproxy/server.go":                  "accepting connections, and the graceful stop: Server.Close joins them",
	"contrib/grpcproxy/telemetry.go":               "the reader of a stream: it ends with the stream, and Server.Close joins it",
	"contrib/outbox/relay.go":                      "the relay: Relay.Close joins it",
	"contrib/outbox/call.go":                       "a database call: call joins it, unless it is late or cancelled and the driver does not return",
	"contrib/outbox/send.go":                       "the sends of a batch: send joins them",
	"contrib/msgtrace/tracer.go":                   "sending traces: Tracer.Shutdown joins it",
	"internal/client/produce/transaction_check.go": "transaction check workers and heartbeats to all masters: Producer.Close joins them",
	"internal/client/produce/fault.go":             "the reachability detector and its probes: Producer.Close joins them",
	"internal/client/produce/async.go":             "callbacks of asynchronous sends: Producer.Close waits for them",
	"internal/client/produce/shared_requests.go":   "one per shared request: Producer.Close waits for them",
	"internal/client/produce/pipeline.go":          "one per lane of asynchronous sends: Producer.Close waits for them",
	"internal/client/client.go":                    "the loop of a client: its Close joins it",
	"internal/client/lost.go":                      "closes a replaced session after its calls: the client's Close joins it",
	"internal/client/flight.go":                    "a shared call outlives the caller that began it: the client's Close joins it",
	"store/append_group_commit.go":                 "a leader that replaces callers who left: Close, Kill and Discard join it",
	"internal/client/consume/offsets.go":           "one commit per broker: joined before the function returns",
	"internal/client/consume/tasks.go":             "all goroutines of a consumer: its Close joins them",
	"mqtest/internal/conformance/suite.go":         "concurrent calls of a transport test: they return at the latest when the test closes their target",
	"internal/cluster/testwait/wait.go":            "watches one wait: the helper joins it before it returns",
	"ha/election_participant.go":                   "the link to the controller, and its reader: Run joins them",
	"ha/election_controller_server.go":             "the controller, and the connections of its replicas: Serve joins them",
	"ha/replication_sender.go":                     "writing to a slave: the goroutine that serves the connection joins it",
	"ha/replication_master.go":                     "the connections of slaves, and the watch over their set: Serve joins them",
	"ha/replication_conn.go":                       "reading while the final frames are written: joined before the connection is closed",
	"remoting/conn_calls.go":                       "serial queues and workers: joined when their connection, server or client closes",
	"remoting/conn_link.go":                        "detects the end of a connection without a reader: joined when the connection closes",
	"remoting/conn_read.go":                        "reading and writing a connection: joined when the connection closes",
	"remoting/conn_readright.go":                   "the next reader of a connection: joined when the connection closes",
	"remoting/server.go":                           "accepting connections: Close joins it",
	"store/disk_guard.go":                          "a call of the user's FreeBytes: Close, Kill, PowerOff and Discard wait 10 s for it",
	"store/internal/commitlog/recovery.go":         "readers of file headers: joined before List returns",
	"store/store.go":                               "the flusher and the janitor of a store: Close, Kill and Discard join it",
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
	"store/append_group_commit.go": {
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
	"store/internal/commitlog/zeros.go":   {"zeros": "the source of writes, never written"},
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
