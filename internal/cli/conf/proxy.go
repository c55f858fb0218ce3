package conf

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/truncate"
)

// proxyPort is where RocketMQ's proxy serves gRPC.
const proxyPort = 8081

// Proxy is what PocketMQ uses of the JSON file of RocketMQ's proxy.
type Proxy struct {
	Port        uint16   `json:"grpcServerPort"`
	NameServers string   `json:"namesrvAddr"`
	Notes       []string `json:"-"`
}

// Addr returns where the endpoint listens.
func (p Proxy) Addr() netip.AddrPort { return netip.AddrPortFrom(netip.IPv4Unspecified(), p.Port) }

// ReadProxy reads file, or else RocketMQ's default one if that exists. vars is the environment.
func ReadProxy(file string, vars map[string]string) (Proxy, error) {
	p, path := Proxy{Port: proxyPort}, cmp.Or(file, ConfFile(vars, "rmq-proxy.json"))
	data, err := truncate.ReadFile(path, MaxConfigMiB, "the proxy's JSON file")
	if file == "" && errors.Is(err, fs.ErrNotExist) {
		return p, nil
	} else if err != nil {
		return p, err
	}
	var keys map[string]json.RawMessage
	if err := cmp.Or(json.Unmarshal(data, &keys), json.Unmarshal(data, &p)); err != nil {
		return p, fmt.Errorf("%s: want a JSON object, such as {\"grpcServerPort\": 8081}: %w", path, err)
	}
	ignored := slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(key string) bool { return key == "grpcServerPort" || key == "namesrvAddr" })
	if len(ignored) > 0 {
		p.Notes = []string{fmt.Sprintf("%s: ignoring keys that PocketMQ does not have: %s", path, truncate.Message(strings.Join(ignored, ", ")))}
	}
	return p, nil
}

// ConfFile returns the path of a file that RocketMQ's programs read without being told.
func ConfFile(vars map[string]string, name string) string {
	return filepath.Join(cmp.Or(vars["ROCKETMQ_HOME"], ".."), "conf", name)
}
