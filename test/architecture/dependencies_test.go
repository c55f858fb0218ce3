package architecture_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// allowedModules maps module -> package that may import it -> why. Each is wrapped by our own types,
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
	"golang.org/x/sys":                             {"internal/broker/replication": "the boot ID of Windows", "internal/disk/vfs": "durable renames and private files on Windows; fdatasync and statx on Linux"},
	"golang.org/x/text":                            {"internal/cli": "standard input in UTF-16 and UTF-32"},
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

// unitOf returns the name of a package in allowedModules.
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
