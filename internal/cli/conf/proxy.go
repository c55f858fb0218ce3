package conf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/titanous/json5"

	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// The default ports of RocketMQ's proxy. It serves gRPC on both.
const (
	proxyGRPCPort     = 8081
	proxyRemotingPort = 8080
)

// Proxy is what PocketMQ uses of the JSON file of RocketMQ's proxy.
type Proxy struct {
	GRPC        GRPCFlags
	NameServers string
	Local       bool   // it runs a broker
	BrokerFile  string // of that broker; "" = the default
	Notes       []string

	ownCertificate                 bool // tlsTestModeEnable is false
	certFile, keyFile, keyPassword string
}

func defaultProxy() Proxy {
	return Proxy{GRPC: GRPCFlags{Addr: onAllInterfaces(proxyGRPCPort), SecondAddr: onAllInterfaces(proxyRemotingPort)}}
}

func onAllInterfaces(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.IPv4Unspecified(), port)
}

// ReadProxy reads file, or else RocketMQ's default one if that exists.
func (l *Launch) ReadProxy(file string) (Proxy, error) {
	file = cmp.Or(file, l.property("com.rocketmq.proxy.configPath"))
	root := cmp.Or(l.vars["RMQ_PROXY_HOME"], l.property("RMQ_PROXY_HOME"), l.root())
	path := cmp.Or(file, filepath.Join(root, "conf", "rmq-proxy.json"))
	data, err := truncate.ReadFile(path, MaxConfigMiB, "the proxy's JSON file")
	if file == "" && errors.Is(err, fs.ErrNotExist) {
		return defaultProxy(), nil
	}
	if err != nil {
		return Proxy{}, err
	}
	p, err := ParseProxy(path, data)
	if err != nil {
		return Proxy{}, err
	}
	if err := dropin.CheckHost(p.GRPC.SecondHost); err != nil && p.GRPC.SecondHost != "" { // gRPC clients do not need it
		p.Notes = append(p.Notes, fmt.Sprintf("%s: ignoring remotingAccessAddr, which %v", path, err))
		p.GRPC.SecondHost = ""
	}
	if err := p.loadCertificate(filepath.Join(root, "conf", "tls")); err != nil { // earlier releases start with such a file
		p.Notes = append(p.Notes, fmt.Sprintf("%s: ignoring tlsCertPath and tlsKeyPath: %v", path, truncate.Error(err)))
	}
	return p, nil
}

// ParseProxy accepts what RocketMQ's JSON library does: comments, trailing commas, single quotes,
// bare keys, numbers in quotes, and keys in any case or with underscores.
func ParseProxy(name string, data []byte) (Proxy, error) {
	text := decodeText(data) + "\n" // which ends a comment
	var members map[string]any
	err := json5.Unmarshal([]byte(text), &members)
	if syntax, ok := errors.AsType[*json5.SyntaxError](err); ok {
		before := text[:min(max(int(syntax.Offset)-1, 0), len(text))]
		return Proxy{}, fmt.Errorf("%s: line %d: %w; check the commas, quotes and braces", name, 1+strings.Count(before, "\n"), err)
	}
	if err != nil {
		return Proxy{}, fmt.Errorf(`%s: want a JSON object, such as {"grpcServerPort": 8081}`, name)
	}
	p := defaultProxy()
	keys, withoutSeparators := p.keys(), strings.NewReplacer("_", "", "-", "")
	var ignored []string
	for _, member := range slices.Sorted(maps.Keys(members)) {
		key, known := findKey(keys, withoutSeparators.Replace(member))
		if !known {
			ignored = append(ignored, member)
			continue
		}
		if err := setFromJSON(key, members[member]); err != nil {
			return Proxy{}, fmt.Errorf("%s: %s: %w", name, key.Name, truncate.Error(err))
		}
	}
	if len(ignored) > 0 {
		p.Notes = []string{fmt.Sprintf("%s: ignoring keys that PocketMQ does not have: %s", name, truncate.Message(strings.Join(ignored, ", ")))}
	}
	return p, nil
}

// SetMode takes the value of -pm.
func (p *Proxy) SetMode(text string) error {
	mode, err := format.OneOf(text, "cluster", "local")
	p.Local = mode == 1
	return err
}

// loadCertificate sets the certificate of the gRPC ports. dir has the default files.
func (p *Proxy) loadCertificate(dir string) error {
	if !p.ownCertificate {
		if p.certFile+p.keyFile+p.keyPassword != "" {
			return errors.New("set tlsTestModeEnable to false")
		}
		return nil
	}
	certFile := cmp.Or(p.certFile, filepath.Join(dir, "rocketmq.crt"))
	keyFile := cmp.Or(p.keyFile, filepath.Join(dir, "rocketmq.key"))
	cert, err := LoadKeyPair(certFile, keyFile, KeyPassword{Key: "tlsKeyPassword", Text: p.keyPassword})
	if err != nil {
		return err
	}
	p.GRPC.Certificate = &cert
	return nil
}

func (p *Proxy) keys() []Key {
	portKey := func(name string, addr *netip.AddrPort) Key {
		return Key{Name: name, set: func(text string) error {
			port, err := format.ParsePort(text)
			*addr = onAllInterfaces(port)
			return err
		}}
	}
	return []Key{
		portKey("grpcServerPort", &p.GRPC.Addr),
		portKey("remotingListenPort", &p.GRPC.SecondAddr),
		{Name: "remotingAccessAddr", set: func(text string) error {
			p.GRPC.SecondHost = text
			return nil
		}},
		pathKey("brokerConfigPath", &p.BrokerFile),
		negatedKey("tlsTestModeEnable", &p.ownCertificate),
		pathKey("tlsCertPath", &p.certFile),
		pathKey("tlsKeyPath", &p.keyFile),
		{Name: "tlsKeyPassword", set: func(text string) error {
			p.keyPassword = text
			return nil
		}},
		{Name: "proxyMode", set: p.SetMode},
		{Name: "namesrvAddr", set: func(text string) error {
			p.NameServers = text
			_, err := format.ParseNameServers(text)
			return err
		}},
	}
}

// setFromJSON sets a key, unless the value is null or blank.
func setFromJSON(key Key, value any) error {
	switch value := value.(type) {
	case nil:
		return nil
	case bool:
		return key.set(strconv.FormatBool(value))
	case float64:
		return key.set(strconv.FormatFloat(value, 'f', -1, 64))
	case string:
		if strings.TrimSpace(value) == "" {
			return nil
		}
		return key.set(strings.TrimSpace(value))
	}
	return errors.New("want a string, a number, true or false")
}
