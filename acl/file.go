package acl

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/pocketmq/pocketmq/internal/access/addrpattern"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// Limits of a file, and of its expandedSize.
const (
	maxFileMiB     = 4
	maxExpandedMiB = 12
)

// Load reads a file in the format of RocketMQ's plain_acl.yml; see Parse.
func Load(path string) (*Config, error) {
	data, err := truncate.ReadFile(path, maxFileMiB, "a plain_acl.yml")
	if err != nil {
		return nil, fmt.Errorf("read ACL file: %w", err)
	}
	c, err := Parse(data)
	if err != nil {
		return nil, fmt.Errorf("ACL file %s: %w", path, err)
	}
	return c, nil
}

// Parse reads and validates the content of a plain_acl.yml. It refuses unknown and repeated keys.
// It ignores the dataVersion that RocketMQ 4 writes. Secret keys are read as written, so 007 stays
// "007". Errors give the line and never quote a secret. data is limited to 4 MiB, and aliases may
// expand it to about 400,000 values.
func Parse(data []byte) (*Config, error) {
	root, err := document(data)
	if err != nil {
		return nil, err
	}
	if expandedSize(root, 0) > maxExpandedMiB<<20 {
		return nil, errors.New("there are too many values, with aliases expanded: use defaultTopicPerm or prefixes such as orders*=PUB in place of long lists")
	}
	var c Config
	if err := mapping(root, readers{
		"globalWhiteRemoteAddresses": addrs(&c.TrustedAddrs),
		"dataVersion":                func(*yaml.Node) error { return nil }, // RocketMQ writes it when accounts change
		"accounts": list(func(n *yaml.Node) error {
			a, err := account(n)
			c.Accounts = append(c.Accounts, a)
			return err
		}),
	}); err != nil {
		return nil, truncate.Error(err)
	}
	if err := c.Validate(); err != nil {
		return nil, err
	}
	return &c, nil
}

// expandedSize estimates the bytes of n with aliases expanded. It stops beyond the limit, and
// below the depth of a permission.
func expandedSize(n *yaml.Node, depth int) int {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	size := 16 + len(n.Value)
	for _, child := range n.Content {
		if depth == 4 || size > maxExpandedMiB<<20 {
			break
		}
		size += expandedSize(child, depth+1)
	}
	return size
}

// document returns the root of the only YAML document in data.
func document(data []byte) (*yaml.Node, error) {
	if len(data) > maxFileMiB<<20 {
		return nil, fmt.Errorf("the content is larger than %d MiB: want a plain_acl.yml", maxFileMiB)
	}
	if utf16 := bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff}); !utf16 {
		data = bytes.ToValidUTF8(data, []byte(string(utf8.RuneError))) // harmless in a comment; scalar refuses it
	}
	var root *yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case err == io.EOF && root == nil:
			return nil, errors.New("the file is empty: list the accounts under the key accounts")
		case err == io.EOF:
			return root, nil
		case err != nil:
			return nil, truncate.Error(syntaxError(err, string(data)))
		case isNull(doc.Content[0]):
		case root != nil:
			return nil, lineError(&doc, "a second YAML document begins: merge it into the first")
		default:
			root = doc.Content[0]
		}
	}
}

// syntaxError keeps the parser's text unless it quotes the input, which may be a secret.
func syntaxError(err error, data string) error {
	if text := err.Error(); strings.Contains(text, "anchor") || strings.Contains(text, "alias") {
		return errors.New("invalid YAML anchor or alias: put a value that starts with * or & in quotes")
	}
	hint := ""
	switch data = "\n" + data; {
	case strings.Contains(data, "\n```"):
		hint = "; remove the lines with ```"
	case strings.Contains(data, "\n\t"), strings.Contains(data, " \t"):
		hint = "; indent with spaces, not tabs"
	case strings.ContainsAny(data, "\u00a0\u3000\uff1a"):
		hint = "; replace no-break and full-width spaces and colons with plain ones"
	}
	return fmt.Errorf("invalid YAML: %s%s", strings.TrimPrefix(err.Error(), "yaml: "), hint)
}

func account(n *yaml.Node) (a Account, err error) {
	err = mapping(n, readers{
		"accessKey": scalar(func(text string) error {
			a.AccessKey = text
			return nil
		}),
		"secretKey": scalar(func(text string) error {
			if strings.HasPrefix(text, "${") && strings.HasSuffix(text, "}") {
				return errors.New("variables are not expanded: write the secret key")
			}
			return a.SecretKey.UnmarshalText([]byte(text))
		}),
		"whiteRemoteAddress": addrs(&a.TrustedAddrs),
		"defaultTopicPerm":   scalar(func(text string) error { return a.DefaultTopic.UnmarshalText([]byte(text)) }),
		"defaultGroupPerm":   scalar(func(text string) error { return a.DefaultGroup.UnmarshalText([]byte(text)) }),
		"topicPerms":         perms(&a.Topics),
		"groupPerms":         perms(&a.Groups),
		"admin": scalar(func(text string) error {
			switch strings.ToLower(text) {
			case "true", "yes", "on":
				a.Admin = true
			case "false", "no", "off":
			default:
				return errors.New("admin must be true or false")
			}
			return nil
		}),
	})
	if violations := a.violations(); err == nil && len(violations) > 0 {
		err = lineError(n, "account %.64q: %v", a.label(), violations[0])
	}
	return a, err
}

// reader stores the value of a node, which is not null.
type reader func(*yaml.Node) error

// readers lists the keys of a mapping.
type readers map[string]reader

func mapping(n *yaml.Node, keys readers) error {
	known := strings.Join(slices.Sorted(maps.Keys(keys)), ", ")
	if n.Kind != yaml.MappingNode {
		return lineError(n, "expected keys with values: %s", known)
	}
	seen := make(map[string]bool)
	for pair := range slices.Chunk(n.Content, 2) {
		key, read := pair[0], keys[pair[0].Value]
		switch {
		case read == nil && (isNull(pair[1]) || strings.ContainsAny(key.Value, ":= ")): // the key may hold a secret
			return lineError(key, "unknown key: write a colon and a space after one of %s", known)
		case read == nil:
			return lineError(key, "unknown key %.32q: remove it, or use one of %s", key.Value, known)
		case seen[key.Value]:
			return lineError(key, "key %s is repeated", key.Value)
		}
		seen[key.Value] = true
		if err := visit(pair[1], read); err != nil {
			return err
		}
	}
	return nil
}

func visit(n *yaml.Node, read reader) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case n.Kind == yaml.ScalarNode && (n.Anchor != "" && n.Value == "" || !strings.HasPrefix(n.Tag, "!!")):
		return lineError(n, "put a value that starts with & or ! in quotes")
	case isNull(n):
		return nil
	}
	return read(n)
}

// list reads each item of a sequence. Any other value is a list of one.
func list(read reader) reader {
	return func(n *yaml.Node) error {
		if n.Kind != yaml.SequenceNode {
			return read(n)
		}
		for _, item := range n.Content {
			if err := visit(item, read); err != nil {
				return err
			}
		}
		return nil
	}
}

func scalar(store func(text string) error) reader {
	return func(n *yaml.Node) error {
		switch {
		case n.Kind != yaml.ScalarNode:
			return lineError(n, "expected a single value: put it in quotes if it contains a colon or brackets")
		case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 && strings.Contains(n.Value, "\n"):
			return lineError(n, "the value contains a line break: write it on the line of its key")
		case strings.ContainsRune(n.Value, utf8.RuneError):
			return lineError(n, "the value is not UTF-8: save the file in that encoding")
		}
		if err := store(n.Value); err != nil {
			return lineError(n, "%v", err)
		}
		return nil
	}
}

func addrs(to *[]string) reader {
	return list(scalar(func(text string) error {
		if text = strings.TrimSpace(text); text == "" {
			return nil
		}
		*to = append(*to, text)
		_, err := addrpattern.Parse([]string{text})
		return err
	}))
}

func perms(to *map[string]Perm) reader {
	return list(scalar(func(text string) error {
		name, value, ok := strings.Cut(text, "=")
		name = strings.TrimSpace(name)
		if !ok {
			return errors.New("expected name=permission, such as orders=PUB|SUB")
		}
		if _, repeated := (*to)[name]; repeated {
			return fmt.Errorf("%.130q is listed twice", name)
		}
		p, err := ParsePerm(value)
		if *to == nil {
			*to = make(map[string]Perm)
		}
		(*to)[name] = p
		return err
	}))
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

func lineError(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", n.Line, fmt.Sprintf(format, args...))
}
