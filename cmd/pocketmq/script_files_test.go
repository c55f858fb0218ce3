package main

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/pkcs8"
)

// rocketMQHome returns a directory for ROCKETMQ_HOME with these files.
func rocketMQHome(t testing.TB, files map[string]string) string {
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, filepath.FromSlash(name))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return root
}

// runScript is runWithVars for values with spaces.
func runScript(t testing.TB, vars map[string]string, args ...string) (code int, output string) {
	var out lockedText
	code = cli.Run(t.Context(), &command.Env{In: strings.NewReader(""), Out: &out, Err: &out, Vars: vars}, args)
	return code, out.String()
}

func TestToolsYMLIsReadAsYAML(t *testing.T) {
	t.Parallel()
	ns := startMQNameServer(t)
	accounts := rocketMQHome(t, map[string]string{"conf/plain_acl.yml": "accounts:\n- {accessKey: rocketmq2, secretKey: '01234567', admin: true}\n"})
	startMQBroker(t, map[string]string{"HOME": t.TempDir(), "ROCKETMQ_HOME": accounts}, "aclEnable=true", "-n", ns)
	update := func(content string) (int, string) {
		vars := map[string]string{"ROCKETMQ_HOME": rocketMQHome(t, map[string]string{"conf/tools.yml": content})}
		return runScript(t, vars, "mqadmin", "updateTopic", "-n", ns, "-t", "orders")
	}
	for _, content := range []string{
		"accessKey: rocketmq2\nsecretKey: 01234567  # for tests\n",
		"\ufeff---\r\naccessKey: 'rocketmq2' # an admin\r\nsecretKey:\r\n  \"01234567\"\r\n",
		"{accessKey: rocketmq2, secretKey: 01234567}",
		"# \xb2\xe2\xca\xd4 in GBK\naccessKey: rocketmq2\nsecretKey: 01234567",
		"accessKey=rocketmq2\nsecretKey=01234567",
	} {
		code, output := update(content)
		assert.Equal(t, command.ExitClean, code, "%q: %s", content, output)
	}
	for content, want := range map[string]string{
		"accessKey: rocketmq2\nsecretKey: [01234567]":      "tools.yml: line 2: secretKey",
		"accessKey: rocketmq2\nsecret: 01234567":           "tools.yml: secretKey is missing",
		"accessKey: rocketmq2\n\tsecretKey: 01234567 # it": "tools.yml: line 2",
		"accessKey: rocketmq2\nsecretKey: *01234567 # it":  "in quotes",
	} {
		code, output := update(content)
		assert.Equal(t, command.ExitUsage, code, content)
		assert.Contains(t, output, want)
		assert.NotContains(t, output, "01234567")
	}
}

func TestTheProxysJSONIsReadAsTolerantlyAsAtApache(t *testing.T) {
	t.Parallel()
	printConfig := func(content string) (int, string) {
		vars := map[string]string{"ROCKETMQ_HOME": rocketMQHome(t, map[string]string{"conf/rmq-proxy.json": content})}
		return runScript(t, vars, "mqbroker", "--enable-proxy", "-p")
	}
	for _, content := range []string{
		"\ufeff" + `{"namesrvAddr": "ns:1"}`,
		"// ports\r\n{\r\n\t\"grpcServerPort\": \"8081\", /* text */\r\n\t\"namesrvAddr\": \"ns:1\", // one\r\n}\r\n// end",
		`{namesrvAddr:'ns:1', grpcServerPort: null}`,
		`{"namesrv_addr": "ns:1"}`,
	} {
		code, output := printConfig(content)
		assert.Equal(t, command.ExitClean, code, content)
		assert.Contains(t, output, "\nnamesrvAddr=ns:1\n", content)
	}
	for content, want := range map[string]string{
		"{\n\"a\": 1\n\"b\": 2 3\n}": "rmq-proxy.json: line 3: ",
		`{"grpcServerPort": 80811}`:  "rmq-proxy.json: grpcServerPort: ",
		`{"namesrvAddr": ["a:1"]}`:   "rmq-proxy.json: namesrvAddr: ",
		`{"proxyMode": "both"}`:      "rmq-proxy.json: proxyMode: want cluster or local",
		`[]`:                         "rmq-proxy.json: want a JSON object",
	} {
		code, output := printConfig(content)
		assert.Equal(t, command.ExitUsage, code, content)
		assert.Contains(t, output, want)
	}
}

// tlsOptions returns the environment of a script with these keys in its tls.properties. DIR is testdata/tls.
func tlsOptions(t *testing.T, keys string) map[string]string {
	dir, err := filepath.Abs("testdata/tls")
	require.NoError(t, err)
	content := strings.NewReplacer(" ", "\n", "DIR", filepath.ToSlash(dir)).Replace(keys)
	file := filepath.Join(rocketMQHome(t, map[string]string{"tls.properties": content}), "tls.properties")
	return map[string]string{"HOME": t.TempDir(), "JAVA_OPT": "-Dtls.config.file=" + file}
}

func TestAnEncryptedKeyIsDecrypted(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"rc4", "3des", "aes", "java-sha256", "java-sha512", "plain"} {
		keys := "tls.server.certPath=DIR/cert.pem tls.server.keyPath=DIR/" + name + ".key"
		code, output := runScript(t, tlsOptions(t, keys+" tls.server.keyPassword=123456"), "mqnamesrv", "-p")
		assert.Equal(t, command.ExitClean, code, output)
		assert.NotContains(t, output, "123456\n")
		if name == "plain" {
			continue
		}
		_, output = runScript(t, tlsOptions(t, keys), "mqnamesrv", "-p")
		assert.Regexp(t, `tls\.properties: .*\.key is encrypted: set tls\.server\.keyPassword`, output)
		_, output = runScript(t, tlsOptions(t, keys+" tls.server.keyPassword=654321"), "mqnamesrv", "-p")
		assert.Regexp(t, `tls\.properties: .*check tls\.server\.keyPassword`, output)
	}
	for _, name := range []string{"md5", "legacy"} {
		keys := "tls.server.certPath=DIR/cert.pem tls.server.keyPassword=123456 tls.server.keyPath=DIR/" + name + ".key"
		_, output := runScript(t, tlsOptions(t, keys), "mqnamesrv", "-p")
		assert.Contains(t, output, "openssl pkcs8 -topk8")
	}
}

func TestARefusedTLSKeyIsNamedWithItsFile(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"tls.server.need.client.auth=required":  "tls.properties: tls.server.need.client.auth=required: want none, optional or require",
		"tls.server.need.client.auth=require":   "tls.properties: tls.server.need.client.auth requires tls.server.trustCertPath",
		"tls.server.certPath=DIR/cert.pem":      "tls.properties: tls.server.certPath and tls.server.keyPath require each other",
		"tls.server.trustCertPath=DIR/cert.pem": "tls.properties: tls.server.trustCertPath requires tls.server.certPath",
	} {
		code, output := runScript(t, tlsOptions(t, keys), "mqnamesrv", "-p")
		assert.Equal(t, command.ExitUsage, code, keys)
		assert.Contains(t, output, want)
		assert.NotContains(t, output, " -tls")
	}
}

const mutualTLS = "tls.test.mode.enable=false tls.server.certPath=DIR/cert.pem tls.server.keyPath=DIR/rc4.key tls.server.keyPassword=123456 " +
	"tls.server.trustCertPath=DIR/cert.pem tls.server.need.client.auth=require"

func TestScriptsAcceptClientCertificatesInPermissiveMode(t *testing.T) {
	t.Parallel()
	ns := startScript(t, "mqnamesrv", tlsOptions(t, mutualTLS), "", `address (\S+)\n$`)
	startMQBroker(t, tlsOptions(t, mutualTLS), "", "-n", ns.addr)
	assert.Contains(t, mqadmin(t, "clusterList -n %s", ns.addr), "broker-a")
	assert.Contains(t, ns.stop(), "set tls.server.mode=enforcing")
}

func TestMQAdminPresentsItsClientCertificate(t *testing.T) {
	t.Parallel()
	ns := startScript(t, "mqnamesrv", tlsOptions(t, mutualTLS+" tls.server.mode=enforcing"), "", `address (\S+)\n$`)
	vars := tlsOptions(t, "tls.test.mode.enable=false tls.client.certPath=DIR/cert.pem tls.client.keyPath=DIR/aes.key tls.client.keyPassword=123456")
	vars["JAVA_OPT"] += " -Dtls.enable=true -Drocketmq.namesrv.addr=" + ns.addr
	vars["NAMESRV_ADDR"] = "127.0.0.1:1"
	code, output := runScript(t, vars, "mqadmin", "clusterList")
	assert.Equal(t, command.ExitClean, code, output)
	assert.NotContains(t, output, "ignoring")
}

func FuzzParseProxy(f *testing.F) {
	f.Add([]byte("// a\n{grpcServerPort: '1', \"proxyMode\": \"local\", x: [1, {}],}"))
	f.Fuzz(func(t *testing.T, data []byte) {
		proxy, err := conf.ParseProxy("f", data)
		assert.Equal(t, err == nil, proxy.GRPC.Addr.IsValid())
	})
}

func FuzzParseToolAccount(f *testing.F) {
	f.Add([]byte("accessKey: &a name # x\nsecretKey: *a"))
	f.Add([]byte("accessKey=name\nsecretKey=secret"))
	f.Fuzz(func(t *testing.T, data []byte) {
		accessKey, secretKey, _ := conf.ParseToolAccount("f", data)
		assert.Equal(t, accessKey == "", secretKey == "")
	})
}

func FuzzDecryptKey(f *testing.F) {
	for _, name := range []string{"rc4", "3des", "aes", "java-sha256"} {
		content, err := os.ReadFile("testdata/tls/" + name + ".key")
		require.NoError(f, err)
		block, _ := pem.Decode(content)
		f.Add(block.Bytes)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		key, err := pkcs8.Decrypt(der, "123456")
		assert.Equal(t, err == nil, key != nil)
	})
}
