package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
)

// accountCases have no request: the console does not manage accounts.
func accountCases() []adminCase {
	const bob = "{bob false false [{Topic:orders [Pub] [] false false}]}"
	unchanged := func(err error, exit int) outcome { return outcome{refusal{err: err, exit: exit}, bob} }
	type call = func(context.Context, *pocketmq.Admin, string) (any, error)
	create := func(name string) call {
		return change(func(ctx context.Context, a *pocketmq.Admin) error {
			return a.CreateAccount(ctx, pocketmq.AccountConfig{Name: name, SecretKey: acl.NewSecret("hunter2"), Admin: true})
		})
	}
	disable := func(name string) call {
		return change(func(ctx context.Context, a *pocketmq.Admin) error {
			return a.UpdateAccount(ctx, name, pocketmq.AccountUpdate{Disabled: new(true)})
		})
	}
	remove := func(name string) call {
		return change(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteAccount(ctx, name) })
	}
	set := func(list ...pocketmq.Permission) call {
		return change(func(ctx context.Context, a *pocketmq.Admin) error { return a.SetPermissions(ctx, "bob", list...) })
	}
	unset := func(resource string) call {
		return change(func(ctx context.Context, a *pocketmq.Admin) error {
			return a.DeletePermissions(ctx, "bob", resource, false)
		})
	}
	list := func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) { return a.Accounts(ctx) }
	sub, missing := []string{"sub"}, unchanged(pocketmq.ErrNotFound, 1)
	cases := []adminCase{
		{command: "list", call: list, shows: "bob", want: outcome{state: bob}},
		{command: "describe bob", call: list, shows: "Topic:orders", want: outcome{state: bob}},
		{command: "create cy --admin --secret-file -", call: create("cy"), want: outcome{state: bob + "{cy true false []}"}},
		{command: "create bob --secret-file -", call: create("bob"), want: unchanged(pocketmq.ErrExists, 1)},
		{command: "update bob --disabled", call: disable("bob"), want: outcome{state: "{bob false true [{Topic:orders [Pub] [] false false}]}"}},
		{command: "update cy --disabled", call: disable("cy"), want: missing},
		{command: "update admin --disabled", call: disable("admin"), want: unchanged(pocketmq.ErrNoPermission, 1)},
		{command: "delete bob", call: remove("bob")},
		{command: "delete cy", call: remove("cy"), want: outcome{state: bob}, guarded: &missing},
		{command: "deny bob sub Group:* --default --source ::1", call: set(pocketmq.Permission{Resource: "Group:*", Actions: sub, SourceIPs: []string{"::1"}, Deny: true, Default: true}),
			want: outcome{state: "{bob false false [{Topic:orders [Pub] [] false false} {Group:* [Sub] [::1] true true}]}"}},
		{command: "allow bob sub Group:a,b", call: set(pocketmq.Permission{Resource: "Group:a", Actions: sub}, pocketmq.Permission{Resource: "b", Actions: sub}),
			want: unchanged(pocketmq.ErrInvalidConfig, 2)},
		{command: "unset bob topic:orders", call: unset("topic:orders"), want: outcome{state: "{bob false false []}"}},
		{command: "unset bob all", call: unset(""), want: outcome{state: "{bob false false []}"}},
		{command: "unset bob Topic:Orders", call: unset("Topic:Orders"), want: outcome{state: bob}, guarded: &missing},
	}
	for i := range cases {
		c := &cases[i]
		c.command = "account " + c.command
		c.name, c.input, c.hides = c.command, "hunter2\n", "hunter2"
		c.cluster = pocketmq.ClusterConfig{ACL: new(acl.Config), Credentials: acl.NewCredentials("admin", "hunter2")}
		c.setup = func(o *operator) {
			o.env.Vars["POCKETMQ_ACCESS_KEY"], o.env.Vars["POCKETMQ_SECRET_KEY"] = "admin", "hunter2"
			require.NoError(o, o.c.Admin().CreateAccount(o.Context(), pocketmq.AccountConfig{Name: "bob", SecretKey: acl.NewSecret("hunter2")}))
			o.ok("account allow bob Pub Topic:orders")
		}
		c.state = func(o *operator) (state string) {
			list, err := o.c.Admin().Accounts(o.Context())
			require.NoError(o, err)
			for _, a := range list[1:] {
				state += fmt.Sprintf("{%s %v %v %v}", a.Name, a.Admin, a.Disabled, a.Permissions)
			}
			return state
		}
	}
	return cases
}

func TestExamplesOfAccountCommandsWork(t *testing.T) {
	inDir(t, map[string]string{"billing.key": "s"})
	for _, line := range helpExamples(t) {
		if !isAccountExample(line) {
			continue
		}
		operating(t, pocketmq.ClusterConfig{ACL: &acl.Config{TrustedAddrs: []string{"*"}}}, func(o *operator) {
			if split(line)[1] != "create" {
				commands("account create billing --secret-file billing.key", "account allow billing Sub Topic:orders")(o)
			}
			o.ok(line)
		})
	}
}

func TestAccountCommandsRefuseMistakes(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.fails("account create bob", 2, "--secret-file")
		o.fails("account create bob --secret-file -", 2, "one line")
		o.fails("account update bob", 2, "nothing to change")
		o.fails("account allow bob Publish Topic:a", 2, `action "Publish" is unknown`)
		o.fails("account allow bob Pub Topic:a --source=", 2, "source address")
		o.fails("account deny bob Pub Topic:a --namespace dev", 2, "Topic:dev%")
		o.fails("account unset bob all --namespace dev", 2, "Topic:dev%")
		o.fails("account unset bob all --default", 2, "name the resource")
		o.fails("account allow bob Pub Topic:a", 1, "access control is off")
	})
}

func TestRuntimeAccountManagesItsTopicsAndGroups(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{ACL: new(acl.Config)}, func(o *operator) {
		ctx, admin, actions := o.Context(), o.c.Admin(), []string{"Create", "Update", "Delete", "Get"}
		require.NoError(o, admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: "bob", SecretKey: acl.NewSecret("hunter2")}))
		require.NoError(o, admin.SetPermissions(ctx, "bob", pocketmq.Permission{Resource: "Topic:own*", Actions: actions},
			pocketmq.Permission{Resource: "Group:own", Actions: actions}, pocketmq.Permission{Resource: "Group:*", Actions: []string{"List"}},
			pocketmq.Permission{Resource: "Topic:other", Actions: []string{"Get"}}))
		o.env.Vars["POCKETMQ_ACCESS_KEY"], o.env.Vars["POCKETMQ_SECRET_KEY"] = "bob", "hunter2"
		commands("topic create own", "topic create own2 --order", "topic update own --queues 16", "topic describe own", "group create own", "group update own --fifo",
			"group reset own own --to first", "group delete own", "topic delete own", "topic delete own2")(o)
		o.fails("topic create other", 1, `lacks Create on "Topic:other"`)
	})
}

const initialUser = `initAuthenticationUser={"username":"root","password":"hunter2"}` + "\n"

func TestServeKeepsRuntimeAccounts(t *testing.T) {
	inDir(t, map[string]string{
		"auth": "authenticationEnabled=true\nauthorizationEnabled=true\nmigrateAuthFromV1Enabled=false\n" + initialUser +
			"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider\n",
		"servers": "listenPort=0\n#---\nbrokerName=a\nlistenPort=0\nstorePathRootDir=store\n",
		"key":     "\ufeffhunter2\r\n",
	})
	for _, args := range [][]string{append([]string{"-dir", "data"}, freePorts...), {"-c", "servers"}} {
		args = append(args, "-c", "auth")
		assert.Contains(t, printed(t, args...), "authenticationEnabled=true")
		assert.NotContains(t, printed(t, args...), "hunter2")
		s := served(t, args...)
		as := func(account, line string) string {
			return call(t, "", append(strings.Fields(line), "-n", s.addr(0), "--access-key", account, "--secret-key", "hunter2")...).err
		}
		assert.Contains(t, as("root", "account delete root"), "last admin")
		assert.Empty(t, as("root", "account create ann --admin --secret-file key"))
		assert.Empty(t, as("ann", "account delete root"))
		assert.NotContains(t, s.stop(), "hunter2")
		s = served(t, args...)
		assert.Empty(t, as("ann", "topic list"))
		assert.Contains(t, as("root", "topic list"), "ACCESS_DENIED", "the initial user stays deleted")
		s.stop()
		assert.Contains(t, served(t, args[:len(args)-2]...).stop(), "has runtime accounts, but access control is off")
	}
}

func TestServeRefusesAccountKeysThatItCannotHonour(t *testing.T) {
	const on = "authenticationEnabled=true\n"
	for text, want := range map[string]string{
		on:          "needs accounts",
		initialUser: "has no effect",
		on + initialUser + "authorizationEnabled=false":                                                       "contradicts",
		on + initialUser + `innerClientAuthenticationCredentials={"accessKey":"root","secretKey":"hunter22"}`: "another secret",
		`initAuthenticationUser={"user":"root","password":"hunter2"}`:                                         "want {",
		"migrateAuthFromV1Enabled=true":                                                                       "-acl",
		"authorizationWhitelist=105":                                                                          "every request is checked",
		"authorizationMetadataProvider=com.example.LDAP":                                                      "no Java class",
	} {
		inDir(t, map[string]string{"auth": text})
		got := call(t, "", "serve", "-print-config", "-c", "auth").err
		assert.Contains(t, got, want)
		assert.NotContains(t, got, "hunter2")
	}
}

func TestARestoredBackupCreatesNoInitialAdmin(t *testing.T) {
	for name, c := range map[string]struct {
		args          func(dir string) []string
		file, markers string
	}{
		"cluster": {func(dir string) []string { return append([]string{"-dir", dir}, freePorts...) }, "accounts.json", "*/config/accounts.required"},
		"broker":  {func(dir string) []string { return []string{"-c", dir + ".conf"} }, "a-0/config/accounts.json", "a-0/config/accounts.required"},
	} {
		t.Run(name, func(t *testing.T) {
			const servers = "listenPort=0\n#---\nbrokerName=a\nlistenPort=0\nstorePathRootDir="
			inDir(t, map[string]string{
				"auth": "authenticationEnabled=true\nauthorizationEnabled=true\n" + initialUser, "key": "replaced\n",
				"data.conf": servers + "data/a-0", "copy.conf": servers + "copy/a-0",
			})
			args := func(dir string) []string { return append(c.args(dir), "-c", "auth") }
			markersIn := func(dir string) []string {
				found, err := filepath.Glob(filepath.Join(dir, c.markers))
				require.NoError(t, err)
				return found
			}
			s := served(t, args("data")...)
			as := func(secret, line string) runResult {
				return call(t, "", append(strings.Fields(line), "-n", s.addr(0), "--access-key", "root", "--secret-key", secret)...)
			}
			require.Zero(t, as("hunter2", "backup unchanged").code)
			assert.Empty(t, markersIn("unchanged"))
			require.Empty(t, as("hunter2", "account update root --secret-file key").err)
			require.Zero(t, as("replaced", "backup copy").code)
			assert.Contains(t, s.stop(), `created the admin "root"`)

			markers := markersIn("copy")
			require.NotEmpty(t, markers)
			refused := call(t, "", append([]string{"serve"}, args("copy")...)...)
			assert.NotZero(t, refused.code)
			assert.Contains(t, refused.err, filepath.Join("copy", c.file))
			assert.Contains(t, refused.err, markers[0])

			require.NoError(t, os.Rename("data/"+c.file, "copy/"+c.file))
			s = served(t, args("copy")...)
			assert.Contains(t, as("hunter2", "topic list").err, "ACCESS_DENIED")
			assert.Zero(t, as("replaced", "backup second").code)
			assert.NotEmpty(t, markersIn("second"))
			assert.NotContains(t, s.stop(), "created the admin")

			for _, file := range append(markers, "copy/"+c.file) {
				require.NoError(t, os.Remove(file))
			}
			assert.Contains(t, served(t, args("copy")...).stop(), `created the admin "root"`)
		})
	}
}
