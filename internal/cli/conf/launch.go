package conf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// System properties of RocketMQ's JVM.
const (
	nameServersProperty = "rocketmq.namesrv.addr"
	tlsEnable           = "tls.enable" // for the connections that a program opens
	tlsFile             = "tls.config.file"
	tlsTestMode         = "tls.test.mode.enable" // with it, RocketMQ reads no certificate
)

const quotes = `"'`

// defaultTLSFile is what RocketMQ reads without -Dtls.config.file.
const defaultTLSFile = "/etc/rocketmq/tls.properties"

// Launch is what one of RocketMQ's scripts takes from its environment: variables, and the options
// of its JVM. It notes which options are read, so that Ignored can name the others.
type Launch struct {
	vars    map[string]string
	options []*javaOption // a later one overrides
	empty   []string      // the files that set no key
}

// javaOption is an option of the JVM, or a key of the file for TLS.
type javaOption struct {
	assignment        // empty unless it is a system property
	origin     string // the variable or file
	label      string // as written, but without a value, which may be a secret; "" for a further word of a value
	read       bool
}

// NewLaunch takes the environment.
func NewLaunch(vars map[string]string) *Launch {
	l := &Launch{vars: vars}
	for _, variable := range []string{"JAVA_TOOL_OPTIONS", "JAVA_OPT", "JAVA_OPT_EXT", "_JAVA_OPTIONS"} {
		l.addOptions(variable)
	}
	return l
}

// addOptions splits a variable at spaces, as RocketMQ's scripts do, also between quotes. A word
// that continues a value gets no label, because it may be a part of a secret.
func (l *Launch) addOptions(variable string) {
	openQuote := ""
	for word := range strings.FieldsSeq(l.vars[variable]) {
		name, value, _ := strings.Cut(word, "=")
		option := &javaOption{origin: variable}
		if strings.HasPrefix(name, "-D") {
			option.assignment = assignment{name[len("-D"):], value}
		}
		label := strings.Trim(name, quotes)
		switch {
		case openQuote == "" && strings.HasPrefix(label, "-"):
			option.label = label
			openQuote = cmp.Or(unclosedQuote(word), unclosedQuote(value))
		case strings.HasSuffix(word, openQuote):
			openQuote = ""
		}
		l.options = append(l.options, option)
	}
}

// unclosedQuote returns the quote that begins a text and does not recur in it, or "".
func unclosedQuote(text string) string {
	if strings.IndexAny(text, quotes) != 0 || strings.Contains(text[1:], text[:1]) {
		return ""
	}
	return text[:1]
}

// Ignored returns a warning for each input that RocketMQ's server would read, and that has not been
// read. launcher is the script of RocketMQ's that starts the JVM.
func (l *Launch) Ignored(launcher string) []string {
	root := l.root() // it reads an option
	notes := l.unreadOptions(func(string) bool { return true })
	for _, file := range l.empty {
		notes = append(notes, fmt.Sprintf("%s %v: using the defaults", file, errNoKeys))
	}
	for _, name := range []string{"HEAP_OPTS", "RMQ_NUMA_NODE", "ROCKETMQ_SERIALIZE_TYPE", "ROCKETMQ_ZONE", "ROCKETMQ_ZONE_MODE"} {
		if l.vars[name] != "" {
			notes = append(notes, "ignoring the variable "+name)
		}
	}
	for _, pattern := range []string{"bin/" + launcher, "conf/*logback*.xml", "conf/acl/*.yml"} {
		files, _ := filepath.Glob(filepath.Join(root, filepath.FromSlash(pattern))) // a root that is no valid pattern has none
		for _, file := range files {
			notes = append(notes, "ignoring the file "+file)
		}
	}
	return notes
}

// unreadOptions returns a warning for each origin with unread options whose key matters.
func (l *Launch) unreadOptions(matters func(key string) bool) (notes []string) {
	var origins []string
	labels := make(map[string][]string)
	for _, o := range l.options {
		if o.read || o.label == "" || !matters(o.key) {
			continue
		}
		if labels[o.origin] == nil {
			origins = append(origins, o.origin)
		}
		labels[o.origin] = append(labels[o.origin], truncate.Name(o.label))
	}
	for _, origin := range origins {
		notes = append(notes, fmt.Sprintf("%s: ignoring %s", origin, truncate.Message(strings.Join(labels[origin], ", "))))
	}
	return notes
}

// property returns the value of a system property, or "".
func (l *Launch) property(key string) (value string) {
	for _, o := range l.options {
		if strings.EqualFold(o.key, key) {
			o.read = true
			value = o.value
		}
	}
	return value
}

// accept reads a property if it has the value that describes what PocketMQ always does.
func (l *Launch) accept(key, value string) {
	for _, o := range l.options {
		if strings.EqualFold(o.key, key) && strings.EqualFold(o.value, value) {
			o.read = true
		}
	}
}

func (l *Launch) dialsTLS() bool { return strings.EqualFold(l.property(tlsEnable), "true") }

// readConfig reads the named file, or else the fallback if that exists. As at RocketMQ, it may set no key.
func (l *Launch) readConfig(named, fallback string) ([]section, error) {
	file := cmp.Or(named, fallback)
	sections, err := readConfig(file)
	switch {
	case errors.Is(err, errNoKeys):
		l.empty = append(l.empty, file)
		return nil, nil
	case named == "" && errors.Is(err, fs.ErrNotExist):
		return nil, nil
	}
	return sections, err
}

// readTLSFile adds the keys of the file for TLS, which override the JVM's options.
func (l *Launch) readTLSFile() error {
	sections, err := l.readConfig(l.property(tlsFile), defaultTLSFile)
	if err != nil {
		return fmt.Errorf("-D%s: %w", tlsFile, err)
	}
	for _, sec := range sections {
		for _, a := range sec.settings {
			l.options = append(l.options, &javaOption{assignment: a, origin: sec.origin, label: a.key})
		}
	}
	return nil
}

// sections reads the properties that start with prefix and are keys of config files. It returns one
// section for each origin, without the keys that a later option or the script's own file sets.
func (l *Launch) sections(prefix string, keys []Key, own section) (sections []section) {
	for i, o := range l.options {
		_, known := findKey(keys, o.key)
		if !known || !strings.HasPrefix(o.key, prefix) {
			continue
		}
		o.read = true
		overridden := slices.ContainsFunc(l.options[i+1:], func(later *javaOption) bool { return strings.EqualFold(later.key, o.key) })
		if overridden || own.value(o.key) != "" {
			continue
		}
		if len(sections) == 0 || sections[len(sections)-1].origin != o.origin {
			sections = append(sections, section{origin: o.origin})
		}
		sections[len(sections)-1].set(o.key, o.value)
	}
	return sections
}

// Home returns the directory below which the scripts keep their data.
func (l *Launch) Home() string { return cmp.Or(l.property("user.home"), l.vars["HOME"], ".") }

// root returns the directory in which RocketMQ is installed.
func (l *Launch) root() string {
	return cmp.Or(l.property("rocketmq.home.dir"), l.vars["ROCKETMQ_HOME"], "..")
}

// confFile returns the path of a file that RocketMQ's programs read without being told.
func (l *Launch) confFile(name string) string { return filepath.Join(l.root(), "conf", name) }

// NameServers returns the first addresses that are set: the preferred ones, the environment's, and
// then the fallback or the default.
func (l *Launch) NameServers(preferred, fallback string) string {
	return cmp.Or(preferred, l.property(nameServersProperty), strings.TrimSpace(l.vars["NAMESRV_ADDR"]), fallback, "127.0.0.1:9876")
}
