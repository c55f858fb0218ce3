package conf

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// Tool is what RocketMQ's mqadmin takes from the options of its JVM.
type Tool struct {
	NameServers       string // "" = not set there
	DialsTLS          bool
	CertFile, KeyFile string
	KeyPassword       KeyPassword
	Notes             []string
}

// Tool reads the options. Those of servers cause no note, because mqadmin runs in their containers.
func (l *Launch) Tool() Tool {
	t := Tool{NameServers: l.property(nameServersProperty), DialsTLS: l.dialsTLS()}
	if t.DialsTLS {
		l.readClientTLS(&t)
	}
	prefixes := []string{"tls.client.", "rocketmq.client.", "rocketmq.namesrv.", "com.rocketmq.remoting."}
	ofClients := func(key string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	}
	t.Notes = append(t.Notes, l.unreadOptions(ofClients)...)
	return t
}

// ProxyDialTLS returns how mqproxy connects to the servers; nil = without TLS. A file that it cannot
// read causes only a warning, because earlier releases start with it.
func (l *Launch) ProxyDialTLS() (cfg *tls.Config, notes []string) {
	t := Tool{DialsTLS: l.dialsTLS()}
	l.readClientTLS(&t)
	if !t.DialsTLS {
		return nil, t.Notes
	}
	cfg = &tls.Config{InsecureSkipVerify: true} // RocketMQ's default
	if t.CertFile+t.KeyFile == "" {
		return cfg, t.Notes
	}
	cert, err := LoadKeyPair(t.CertFile, t.KeyFile, t.KeyPassword)
	if err != nil {
		return cfg, append(t.Notes, "ignoring tls.client.certPath and tls.client.keyPath: "+err.Error())
	}
	cfg.Certificates = []tls.Certificate{cert}
	return cfg, t.Notes
}

// readClientTLS reads the file for TLS, and the options of a client's certificate.
func (l *Launch) readClientTLS(t *Tool) {
	if err := l.readTLSFile(); err != nil {
		t.Notes = append(t.Notes, "ignoring "+err.Error())
	}
	l.accept("tls.client.authServer", "false")
	if t.DialsTLS && strings.EqualFold(l.property(tlsTestMode), "false") {
		const passwordKey = "tls.client.keyPassword"
		t.CertFile = l.property("tls.client.certPath")
		t.KeyFile = l.property("tls.client.keyPath")
		t.KeyPassword = KeyPassword{Key: passwordKey, Text: l.property(passwordKey)}
	}
}

// ToolCredentials returns the account in the file that RocketMQ's mqadmin reads. It is zero without one.
func (l *Launch) ToolCredentials() (accessKey, secretKey string, err error) {
	path := l.confFile("tools.yml")
	data, err := truncate.ReadFile(path, MaxConfigMiB, "a tools.yml")
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	return ParseToolAccount(path, data)
}

// ParseToolAccount reads a tools.yml. Its errors never quote a value.
func ParseToolAccount(name string, data []byte) (accessKey, secretKey string, err error) {
	account, err := accountInYAML(decodeText(data))
	if err != nil {
		account = accountInProperties(data)
		if account.settings == nil {
			return "", "", fmt.Errorf("%s: %w", name, err)
		}
	}
	accessKey, secretKey = account.value("accessKey"), account.value("secretKey")
	switch {
	case accessKey != "" && secretKey == "":
		return "", "", fmt.Errorf("%s: secretKey is missing: add it, or remove accessKey", name)
	case accessKey == "" && secretKey != "":
		return "", "", fmt.Errorf("%s: accessKey is missing: add it, or remove secretKey", name)
	}
	return accessKey, secretKey, nil
}

func isAccountKey(key string) bool {
	return strings.EqualFold(key, "accessKey") || strings.EqualFold(key, "secretKey")
}

// accountInYAML keeps values as they are written, so that 0123 is no number.
func accountInYAML(text string) (account section, err error) {
	var document yaml.Node
	if err := yaml.Unmarshal([]byte(strings.ToValidUTF8(text, "\ufffd")), &document); err != nil {
		return section{}, yamlSyntaxError(err)
	}
	if len(document.Content) == 0 || document.Content[0].Tag == "!!null" {
		return section{}, nil
	}
	root := document.Content[0]
	if root.Kind != yaml.MappingNode {
		return section{}, fmt.Errorf(`line %d: want the lines "accessKey: NAME" and "secretKey: SECRET"`, root.Line)
	}
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := pair[0], pair[1]
		if value.Kind == yaml.AliasNode {
			value = value.Alias
		}
		isText := value.Kind == yaml.ScalarNode && strings.HasPrefix(value.Tag, "!!") && (value.Anchor == "" || value.Value != "")
		switch {
		case !isAccountKey(key.Value):
		case !isText:
			return section{}, fmt.Errorf("line %d: %s: want one value; put it in quotes", key.Line, key.Value)
		case value.Tag != "!!null":
			account.set(key.Value, value.Value)
		}
	}
	return account, nil
}

// yamlSyntaxError keeps the parser's text unless it quotes the input.
func yamlSyntaxError(err error) error {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	if strings.Contains(text, "anchor") {
		return errors.New("invalid YAML alias: put a value that starts with * in quotes")
	}
	return fmt.Errorf("%s; indent with spaces, and put values with special characters in quotes", text)
}

// accountInProperties reads a file that is no valid YAML, such as "accessKey=NAME". It returns no
// settings unless both keys have a plain value.
func accountInProperties(data []byte) section {
	sections, err := ParseConfig("", data)
	if err != nil {
		return section{}
	}
	var account section
	for _, key := range []string{"accessKey", "secretKey"} {
		value := strings.Trim(sections[0].value(key), `"'`)
		if value == "" || checkText(value) != nil || strings.HasPrefix(value, "[") {
			return section{}
		}
		account.set(key, value)
	}
	return account
}
