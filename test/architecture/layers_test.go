package architecture_test

import (
	"go/ast"
	"iter"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layers lists directories from the top down. A package belongs to the longest one that contains it,
// and may import its own layer and the lower ones. DESIGN.md draws them.
var layers = [][]string{
	{"cmd", "internal/cli", "examples", "test", "internal/testutil"},
	{"contrib", "mqtest", "migrate", "internal/cluster/testwait"},
	{"."},
	{"internal/cluster", "internal/client/admin"},
	{"internal/broker", "internal/namesrv", "internal/client"},
	{"remoting", "internal/transport", "internal/listen", "internal/linkfault", "internal/node", "internal/access", "internal/faultinject", "internal/disk", "internal/rocketmq/apache", "internal/rocketmq/dropin"},
	components,
	{"message", "acl", "internal/rocketmq/discarded"},
	basics,
}

// components can each be read and used without the others.
var components = []string{"store", "ha", "protocol", "rebalance", "fault", "filter"}

// basics know none of the library's types.
var basics = []string{"internal/rocketmq", "internal/text", "internal/concurrency", "internal/disk/vfs", "internal/disk/abspath", "internal/disk/storeapi", "internal/access/addrpattern"}

// brokerRows orders the packages in internal/broker from the top down. Each may import only lower rows.
var brokerRows = [][]string{
	{"broker"},
	{"litetopics", "whyfull"},
	{"retain"},
	{"send", "pull", "clients", "admin", "txn", "compact", "timer", "pop", "assign"},
	{"logstate", "progress"},
	{"replication"},
	{"metadata"},
	{"storage", "registrar"},
	{"topics", "offsets", "groups", "subscribers", "queuelock", "longpoll", "delay", "fastforward", "scan", "stats", "catchup"},
	{"statemark", "snapshot"},
}

func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// rowOf returns -1 if no row has the name.
func rowOf(rows [][]string, name string) int {
	return slices.IndexFunc(rows, func(row []string) bool { return slices.Contains(row, name) })
}

// entryOf returns the directory in layers to which a package belongs.
func entryOf(t *testing.T, pkg string) string {
	dir := pkg
	for rowOf(layers, dir) < 0 {
		require.Contains(t, dir, "/", "add package %s to layers", pkg)
		dir = path.Dir(dir)
	}
	return dir
}

// ownImports yields each file other than tests with each package of this module that it imports.
func ownImports(t *testing.T) iter.Seq2[*source, string] {
	return func(yield func(*source, string) bool) {
		for _, f := range sources(t) {
			for _, imported := range f.imports {
				if to, ours := inModule(imported); ours && !f.test && !yield(f, to) {
					return
				}
			}
		}
	}
}

func TestNoImportPointsToAHigherLayer(t *testing.T) {
	for f, to := range ownImports(t) {
		assert.GreaterOrEqual(t, rowOf(layers, entryOf(t, to)), rowOf(layers, entryOf(t, f.pkg)), "%s imports %s: use a callback", f.path, to)
	}
}

func TestThePartsOfABrokerImportOnlyLowerRows(t *testing.T) {
	for f, to := range ownImports(t) {
		if within(f.pkg, "internal/broker") && within(to, "internal/broker") {
			assert.Greater(t, rowOf(brokerRows, path.Base(to)), rowOf(brokerRows, path.Base(f.pkg)),
				"%s imports %s, which is not below it in brokerRows: use a hook", f.path, to)
		}
	}
}

func TestComponentsStandAlone(t *testing.T) {
	for f, to := range ownImports(t) {
		if within(f.pkg, components...) && within(to, components...) {
			assert.Equal(t, entryOf(t, f.pkg), entryOf(t, to), "%s imports another component", f.path)
		}
		assert.NotEqual(t, "ha", f.pkg, "%s imports %s, but ha treats records as opaque bytes", f.path, to)
	}
}

func TestNodesReachEachOtherOnlyThroughTheProtocol(t *testing.T) {
	nodes := []string{"internal/broker", "internal/namesrv", "internal/client"}
	for f, to := range ownImports(t) {
		if !slices.Contains(nodes, entryOf(t, f.pkg)) || to == "internal/namesrv/brokerlist" { // brokers store that list too
			continue
		}
		otherNode := within(to, nodes...) && entryOf(t, to) != entryOf(t, f.pkg)
		assert.False(t, otherNode || within(to, "remoting", "internal/transport/memnet"), "%s imports %s: use protocol.Transport", f.path, to)
	}
}

func TestExamplesAndAdaptersUseThePublicAPI(t *testing.T) {
	for f, to := range ownImports(t) {
		if within(f.pkg, "examples", "contrib/prometheus", "contrib/otel", "contrib/msgtrace", "contrib/outbox") && within(to, "internal") {
			assert.Contains(t, []string{"internal/text/i18n", "internal/concurrency/timers"}, to, "%s imports what users cannot", f.path)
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
		if f.path == "internal/cli/serve/registration.go" || f.path == "internal/cli/serve/proxy_routes.go" {
			continue // they are parts of the servers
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
