package conf

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/magiconair/properties"

	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// separator is the line between two servers in one file.
const separator = "#---"

// Limits of a config file.
const (
	MaxConfigMiB  = 1
	MaxConfigKeys = 10_000
	MaxSections   = 1000
)

var (
	errNoKeys  = errors.New("sets no key")
	errComment = errors.New("a comment needs a line of its own")
)

// section is the part of a config file that describes one server.
type section struct {
	origin   string // the file, with the section's number if it has several
	settings []assignment
}

// assignment is a key with its value as text.
type assignment struct{ key, value string }

// ConfigFiles returns path, or the config files in it if it is a directory.
func ConfigFiles(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, nil // readConfig reports the error
	}
	entries, err := os.ReadDir(path)
	var files []string
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); !e.IsDir() && e.Name()[0] != '.' && (ext == ".properties" || ext == ".conf") {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if err == nil && files == nil {
		err = fmt.Errorf("%s holds no file named *.properties or *.conf", path)
	}
	return files, err
}

func readConfig(path string) ([]section, error) {
	data, err := truncate.ReadFile(path, MaxConfigMiB, "a properties file")
	if err != nil {
		return nil, err
	}
	return ParseConfig(path, data)
}

// strayBackslash stands for a backslash that Java's format would drop or turn into a
// control character, as in C:\data.
const strayBackslash = '\x01'

// ParseConfig reads Java's properties format, without ${} expansion. Keys without a value
// count as not set.
func ParseConfig(name string, data []byte) ([]section, error) {
	text := decodeText(data)
	if strings.ContainsRune(text, 0) {
		return nil, fmt.Errorf("%s is not a text file in UTF-8, GBK or UTF-16 with a byte order mark", name)
	}
	text = regexp.MustCompile(`\\(\\|u[[:xdigit:]]{4}|[\pL\pN])`).ReplaceAllStringFunc(text, func(escape string) string {
		if escape == `\\` || len(escape) == len(`\u0000`) {
			return escape
		}
		return string(strayBackslash) + escape[1:]
	})
	parts, keys := [][]byte{nil}, 0
	continued, startsKey := false, regexp.MustCompile(`^[\w.]+\s*=`)
	for number, line := range strings.Split(text, "\n") {
		line = strings.TrimFunc(line, isBlank)
		if continued && (line == separator || startsKey.MatchString(line)) {
			return nil, fmt.Errorf(`%s: line %d ends with a backslash, which makes the next line a part of its value: write \\ or /`, name, number)
		}
		if !continued && line != "" && !strings.ContainsAny(line[:1], "#!") {
			keys++
		}
		continued = (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1 && !strings.ContainsAny(line[:1], "#!")
		if line == separator {
			parts = append(parts, nil)
		} else {
			parts[len(parts)-1] = append(append(parts[len(parts)-1], line...), '\n')
		}
	}
	switch {
	case keys > MaxConfigKeys:
		return nil, fmt.Errorf("%s has more than %d keys: want a properties file", name, MaxConfigKeys)
	case len(parts) > MaxSections:
		return nil, fmt.Errorf("%s has more than %d sections: split it into several files", name, MaxSections)
	}
	var sections []section
	for _, part := range parts {
		loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
		p, err := loader.LoadBytes(part)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		s := section{origin: name}
		for _, key := range p.Keys() {
			value, _ := p.Get(key)
			s.settings = append(s.settings, assignment{strings.TrimFunc(key, isBlank), strings.TrimFunc(value, isBlank)})
		}
		if s.settings != nil {
			sections = append(sections, s)
		}
	}
	if sections == nil {
		return nil, fmt.Errorf("%s %w", name, errNoKeys)
	}
	for i := range sections {
		if len(sections) > 1 {
			sections[i].origin = fmt.Sprintf("%s (section %d)", name, i+1)
		}
	}
	return sections, nil
}

func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' }

// decodeText returns the text of a file with plain line ends, and without byte order marks.
func decodeText(data []byte) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(decodeUTF16(data))
}

// decodeUTF16 converts data if it starts with a UTF-16 byte order mark, as PowerShell writes.
func decodeUTF16(data []byte) string {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return string(data)
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	return string(utf16.Decode(units))
}

func hasComment(value string) bool {
	return strings.Contains(value, " #") || strings.Contains(value, "\t#")
}

// checkText refuses a value that would be used with another meaning than its author's.
func checkText(value string) error {
	switch {
	case strings.ContainsRune(value, strayBackslash):
		return errors.New(`a backslash starts an escape: write \\ or /`)
	case strings.ContainsRune(value, utf8.RuneError):
		return errors.New("not UTF-8: save the file as UTF-8")
	case strings.Contains(value, "${") || value[0] == '$':
		return errors.New("variables are not expanded: write the value")
	case hasComment(value):
		return errComment
	case strings.ContainsAny(value[:1], `"'`):
		return errors.New("quotes would be part of the value: remove them")
	}
	return nil
}

// sharedValue is the value of a process-wide key, with the section that gave it.
type sharedValue struct{ origin, value string }

// load adds the servers of one section to s, and applies its process-wide keys. A section
// with a key that only brokers have is a broker. The error names every bad key.
func (s *Settings) load(ctx context.Context, f *Flags, sec section) error {
	b, n := NewBrokerSpec(sec.origin), NewNameServerSpec(sec.origin)
	b.FromFile, n.FromFile = true, true
	brokerKeys := b.Keys(ctx)
	nameServerKeys := n.Keys(ctx)
	processKeys := s.Process.Keys()
	var ofBroker, ofNameServer, ofEither, ofProcess string // a key of each kind
	var problems []error
	var dropped []string // by -local or -listen
	unnumbered := f.local && sec.value("brokerId") == "-1" && strings.EqualFold(sec.value("enableControllerMode"), "true")
	for _, a := range sec.settings {
		bk, isBroker := findKey(brokerKeys, a.key)
		nk, isNameServer := findKey(nameServerKeys, a.key)
		pk, isProcess := findKey(processKeys, a.key)
		var targets []Key
		switch {
		case isProcess:
			other, ok := s.shared[pk.Name]
			differs := other.value != a.value && (IsSecretKey(a.key) || !strings.EqualFold(other.value, a.value))
			if ok && differs && !f.localIgnores(pk.Name) && a.value != "" {
				problems = append(problems, fmt.Errorf("%s: %s applies to the whole process, but %s gives it another value", sec.origin, a.key, other.origin))
			} else if a.value != "" {
				s.shared[pk.Name] = sharedValue{sec.origin, a.value}
			}
			targets, ofProcess = []Key{pk}, a.key
		case isBroker && isNameServer:
			targets, ofEither = []Key{bk, nk}, a.key
		case isBroker:
			targets, ofBroker = []Key{bk}, a.key
		case isNameServer:
			targets, ofNameServer = []Key{nk}, a.key
		default:
			if name := truncate.Name(a.key); !slices.Contains(s.Ignored, name) {
				s.Ignored = append(s.Ignored, name)
			}
			if looksLikeBrokerKey(a.key) {
				ofBroker = a.key
			}
		}
		if targets == nil || a.value == "" || f.sets(targets[0].Name) {
			continue
		}
		switch name := targets[0].Name; {
		case f.local && name == "namesrvAddr":
			s.keepNameServerPorts(sec)
			dropped = append(dropped, "the hosts of namesrvAddr")
		case f.localIgnores(name), f.listenReplaces(name), unnumbered && (name == "brokerId" || name == "brokerRole"):
			dropped = append(dropped, name)
		default:
			if err := a.apply(targets); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", sec.origin, err))
			}
		}
	}
	if dropped != nil && !f.local {
		s.Notes = append(s.Notes, fmt.Sprintf("%s: -listen replaces %s", sec.origin, strings.Join(dropped, ", ")))
	} else if dropped != nil {
		s.Notes = append(s.Notes, fmt.Sprintf("%s: -local ignores %s", sec.origin, strings.Join(dropped, ", ")))
	}
	if n.withoutOrder {
		s.Notes = append(s.Notes, sec.origin+": ignoring orderMessageEnable=false: the route of an ordered topic carries its order configuration")
	}
	if unnumbered {
		s.numberMember(b, sec)
	}
	switch {
	case problems != nil:
		return errors.Join(problems...)
	case ofBroker != "" && ofNameServer != "":
		return fmt.Errorf("%s: %s is a broker's key and %s a name server's: use two files, or a line %s between the servers",
			sec.origin, ofBroker, ofNameServer, separator)
	case ofBroker != "":
		s.Brokers = append(s.Brokers, b)
	case ofNameServer != "" || ofEither != "":
		s.NameServers = append(s.NameServers, n)
	case ofProcess == "":
		return fmt.Errorf("%s has no known key: a broker needs at least brokerName, and a name server listenPort", sec.origin)
	}
	return nil
}

// looksLikeBrokerKey reports whether an unknown key is one of RocketMQ's broker.
func looksLikeBrokerKey(name string) bool {
	return name == "deleteWhen" || strings.HasPrefix(name, "storePath") || strings.HasPrefix(name, "broker")
}

// apply sets the keys to a file's value.
func (a assignment) apply(keys []Key) error {
	err := checkText(a.value)
	for _, k := range keys {
		if err == nil {
			err = k.set(a.value)
		}
	}
	switch {
	case err == nil:
		return nil
	case IsSecretKey(a.key):
		return fmt.Errorf("%s: %w", a.key, err)
	}
	value := format.Printable(strings.ReplaceAll(truncate.To(a.value, 300), string(strayBackslash), `\`))
	return fmt.Errorf("%s=%s: %w%s", a.key, value, err, remedyFor(keys[0].Name, a.value))
}

// PrintConfig writes the effective settings as a config file.
func (s *Settings) PrintConfig(ctx context.Context, w io.Writer) error {
	var out bytes.Buffer
	write := func(title string, keys []Key) {
		if out.Len() > 0 {
			fmt.Fprintf(&out, "\n%s\n", separator)
		}
		fmt.Fprintf(&out, "# %s\n", title)
		for _, k := range keys {
			if k.get != nil && k.get() != "" {
				fmt.Fprintf(&out, "%s=%s\n", k.Name, escapeValue(k.get()))
			}
		}
	}
	write("process", s.Process.Keys())
	if !s.Process.Credentials.IsZero() {
		fmt.Fprintln(&out, "# innerClientAuthenticationCredentials is set, and not printed")
	}
	if s.Process.keyPassword != "" {
		fmt.Fprintln(&out, "# "+keyPasswordKey+" is set, and not printed")
	}
	if !s.Process.initialUser.IsZero() {
		fmt.Fprintln(&out, "# "+initialUserKey+" is set, and not printed")
	}
	for _, n := range s.NameServers {
		write("name server", n.Keys(ctx))
	}
	for _, b := range s.Brokers {
		write(fmt.Sprintf("broker %s %d", b.Config.Name, b.Config.ID), b.Keys(ctx))
	}
	_, err := w.Write(out.Bytes())
	return err
}

func escapeValue(value string) string {
	var out strings.Builder
	for _, r := range value {
		switch {
		case r == '\\':
			out.WriteString(`\\`)
		case unicode.IsControl(r):
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			out.WriteRune(r)
		}
	}
	return out.String()
}
