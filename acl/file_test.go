package acl_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
)

func sample(t testing.TB) string {
	data, err := os.ReadFile("testdata/plain_acl.yml")
	require.NoError(t, err)
	return strings.ReplaceAll(string(data), "\r", "")
}

func TestLoadReadsEveryKeyHoweverItIsSaved(t *testing.T) {
	want := &acl.Config{TrustedAddrs: []string{"10.1.*.*"}, Accounts: []acl.Account{
		{AccessKey: "operator", SecretKey: acl.NewSecret("00123456"), Admin: true},
		{
			AccessKey: "billing", SecretKey: acl.NewSecret("s3cr3t: #1"), TrustedAddrs: []string{"192.168.0.1-20"}, DefaultTopic: acl.Deny, DefaultGroup: acl.Sub,
			Topics: map[string]acl.Perm{"orders": acl.Sub, "invoices": acl.Pub | acl.Sub}, Groups: map[string]acl.Perm{"hr": acl.Deny},
		},
	}}
	got, err := acl.Load("testdata/plain_acl.yml")
	require.NoError(t, err)
	assert.Equal(t, want, got)
	text := sample(t)
	for name, variant := range map[string]string{
		"BOM and CRLF":  "\ufeff" + strings.ReplaceAll(text, "\n", " \r\n"),
		"GBK comment":   "# \xd5\xcb\xbb\xa7\n" + text,
		"markers":       "---\n" + text + "---\n",
		"case, spaces":  strings.NewReplacer("true", "TRUE", "=PUB|SUB", " = pub | sub").Replace(text),
		"empty entries": strings.Replace(text, "admin: true", "admin: yes\n    whiteRemoteAddress:\n    topicPerms:", 1),
	} {
		got, err := acl.Parse([]byte(variant))
		require.NoError(t, err, name)
		assert.Equal(t, want, got, name)
	}
	_, err = acl.Load("testdata/absent.yml")
	assert.ErrorIs(t, err, os.ErrNotExist)
}

func TestParseRefusesWhatItCannotHonourWithoutQuotingASecret(t *testing.T) {
	const secret = `secretKey: "s3cr3t: #1"`
	for _, tc := range [][3]string{
		{"accounts:", "version: 1\naccounts:", `line 4: unknown key "version"`},
		{secret, "  secretKey=s3cr3t", `account "billing": the access key contains a space`},
		{secret, "secretKey: ${s3cr3t}", "variables are not expanded"},
		{"topicPerms", "topicperms", `line 14: unknown key "topicperms"`},
		{"admin: false", "admin: false\n    admin: true", "line 12: key admin is repeated"},
		{"admin: false", "admin: 1", "line 11: admin must be true or false"},
		{"orders=SUB", "orders=READ", `line 15: permission "READ" is not`},
		{"orders=SUB", "orders", "line 15: expected name=permission"},
		{"orders=SUB", "invoices=SUB", `line 16: "invoices" is listed twice`},
		{"orders=SUB", "a.b=SUB", `line 8: account "billing": "a.b" is not a topic name`},
		{"10.1.*.*", "10.1.*", `line 3: address "10.1.*" is not`},
		{"accessKey: billing", "accessKey: operator", "same access key"},
		{"accounts:", "---\naccounts:", "a second YAML document"},
		{"  - 10", "\t- 10", "indent with spaces"},
		{"secretKey: 0", "secretKey:\u00a00", "no-break"},
		{"# Accounts", "```yaml\n#", "remove the lines with ```"},
		{secret, "secretKey:", "the secret key is empty"},
		{secret, "secretKey: *s3cr3t", "in quotes"},
		{secret, "secretKey: &s3cr3t", "in quotes"},
		{secret, "secretKey: !s3cr3t", "in quotes"},
		{secret, "secretKey: [s3cr3t]", "line 9: expected a single value"},
		{secret, "secretKey:s3cr3t:", "line 9: unknown key: write a colon and a space"},
		{secret, "secretKey=s3cr3t", "invalid YAML: line"},
		{secret, "secretKey: s3cr3t\xff", "line 9: the value is not UTF-8"},
		{secret, `secretKey: "[redacted]"`, "placeholder"},
		{sample(t), "# nothing", "the file is empty"},
		{sample(t), "accounts:", "there are no accounts"},
	} {
		_, err := acl.Parse([]byte(strings.Replace(sample(t), tc[0], tc[1], 1)))
		require.ErrorContains(t, err, tc[2], tc[1])
		assert.NotContains(t, err.Error(), "s3cr3t")
	}
}

func TestJSONHasPermissionsButNoSecret(t *testing.T) {
	var a acl.Account
	require.NoError(t, json.Unmarshal([]byte(`{"AccessKey":"a","SecretKey":"s3cr3t","Topics":{"T":"any"}}`), &a))
	assert.Equal(t, acl.NewCredentials("a", "s3cr3t"), a.Credentials())
	out, err := json.Marshal(a)
	require.NoError(t, err)
	assert.Contains(t, string(out), `"SecretKey":"[redacted]","Admin":false,"Topics":{"T":"PUB|SUB"}`)
	assert.Error(t, json.Unmarshal(out, &a), "the placeholder must not become a key")
}

func TestValidateListsAllViolations(t *testing.T) {
	err := (&acl.Config{Accounts: []acl.Account{
		{},
		{AccessKey: "a b", SecretKey: acl.NewSecret("x"), DefaultTopic: acl.Deny | acl.Pub, Groups: map[string]acl.Perm{"G": 0}},
	}}).Validate()
	for _, want := range []string{`account 1 (""): the access key and the secret key are empty`, "contains a space", "default topic permission is Perm(3)", `permission of group "G"`} {
		assert.ErrorContains(t, err, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(sample(f)))
	f.Add([]byte("accounts: &a [*a]"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if c, err := acl.Parse(data); err == nil {
			assert.NoError(t, c.Clone().Validate())
		}
	})
}

func TestOversizedFilesGetAShortError(t *testing.T) {
	shared := "accounts:\n- accessKey: first\n  secretKey: 12345678\n  topicPerms: &all\n"
	for i := range 1000 {
		shared += fmt.Sprintf("  - topic%d=PUB\n", i)
	}
	for i := range 1000 {
		shared += fmt.Sprintf("- {accessKey: user%d, secretKey: 12345678, topicPerms: *all}\n", i)
	}
	long, account := strings.Repeat("x", 100<<10), "- {accessKey: a, secretKey: 12345678}\n"
	for _, row := range []struct{ text, want string }{
		{strings.Repeat("a line of a log\n", 300_000), "larger than 4 MiB"},
		{shared, "aliases"},
		{"globalWhiteRemoteAddresses: " + long, "line 1"},
		{"accounts:\n- defaultTopicPerm: " + long, "line 2"},
		{"accounts:\n" + strings.Repeat(account, 1000), "same access key"},
	} {
		path := filepath.Join(t.TempDir(), "acl.yml")
		require.NoError(t, os.WriteFile(path, []byte(row.text), 0o600))
		_, loadErr := acl.Load(path)
		_, parseErr := acl.Parse([]byte(row.text))
		for _, err := range []error{loadErr, parseErr} {
			if assert.Error(t, err, row.want) && assert.Less(t, len(err.Error()), 1500, row.want) {
				assert.ErrorContains(t, err, row.want)
			}
		}
	}
}

func TestParseIgnoresTheDataVersion(t *testing.T) {
	want, err := acl.Parse([]byte(sample(t)))
	require.NoError(t, err)
	got, err := acl.Parse([]byte(sample(t) + "\ndataVersion:\n- counter: 3\n  timestamp: 1600000000000\n"))
	require.NoError(t, err)
	assert.Equal(t, want, got)
}
