package format

import (
	"context"
	"errors"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
)

// hostNames replaces name lookups for -print-config. Each name gets a placeholder address
// in the reserved range 240.0.0.0/16, so that the settings can be checked as usual.
type hostNames []string

type hostNamesKey struct{}

// WithHostNames turns lookups off if the command line has -print-config. That must be known
// before the flags are parsed, because some of them name hosts.
func WithHostNames(ctx context.Context, args []string) context.Context {
	on, flag := false, regexp.MustCompile(`^--?print-config(?:=(.*))?$`)
	for _, arg := range args {
		if m := flag.FindStringSubmatch(arg); m != nil {
			on = slices.Contains([]string{"", "1", "t", "true"}, strings.ToLower(m[1]))
		}
	}
	if !on {
		return ctx
	}
	return context.WithValue(ctx, hostNamesKey{}, new(hostNames))
}

// HostNamesOf returns nil if names are looked up.
func HostNamesOf(ctx context.Context) *hostNames {
	names, _ := ctx.Value(hostNamesKey{}).(*hostNames)
	return names
}

func placeholder(i int) netip.Addr { return netip.AddrFrom4([4]byte{240, 0, byte(i >> 8), byte(i)}) }

func (h *hostNames) addr(name string) (netip.Addr, error) {
	switch {
	case strings.EqualFold(name, "localhost"):
		return Loopback(), nil
	case dropin.CheckHost(name) != nil:
		return netip.Addr{}, errors.New("want an IP address or a host name")
	case !slices.Contains(*h, name):
		*h = append(*h, name)
	}
	return placeholder(slices.Index(*h, name)), nil
}

// Restore puts the names back into a text. h may be nil.
func (h *hostNames) Restore(text string) string {
	if h == nil {
		return text
	}
	return regexp.MustCompile(`\b240\.0\.\d+\.\d+`).ReplaceAllStringFunc(text, func(addr string) string {
		for i, name := range *h {
			if placeholder(i).String() == addr {
				return name
			}
		}
		return addr
	})
}
