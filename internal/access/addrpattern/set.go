package addrpattern

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Set is a union of patterns. The zero value matches no address.
// Java: RemoteAddressStrategyFactory.
type Set []func(netip.Addr) bool

// Parse reads patterns in the syntax of acl.Config.TrustedAddrs.
func Parse(patterns []string) (Set, error) {
	var set Set
	for _, list := range patterns {
		for _, text := range split(list) {
			match := parse(strings.TrimSpace(text))
			if match == nil {
				return nil, fmt.Errorf("address %.64q is not an IP literal, CIDR prefix, * or IPv4 pattern such as 10.0.*.*, 10.0.0.1-20 or 10.0.0.{1,5}", text)
			}
			set = append(set, match)
		}
	}
	return set, nil
}

// Contains reports whether a pattern matches ip.
func (s Set) Contains(ip netip.Addr) bool {
	return ip.IsValid() && slices.ContainsFunc(s, func(match func(netip.Addr) bool) bool { return match(ip.Unmap()) })
}

// split cuts list at the commas outside braces.
func split(list string) (parts []string) {
	start, braced := 0, false
	for i, c := range list {
		switch {
		case c == '{', c == '}':
			braced = c == '{'
		case c == ',' && !braced:
			parts, start = append(parts, list[start:i]), i+1
		}
	}
	return append(parts, list[start:])
}

// parse returns nil for a malformed pattern.
func parse(text string) func(netip.Addr) bool {
	if text == "*" {
		return func(netip.Addr) bool { return true }
	}
	if want, err := netip.ParseAddr(text); err == nil && want.Zone() == "" {
		return func(ip netip.Addr) bool { return ip == want.Unmap() }
	}
	if prefix, err := netip.ParsePrefix(text); err == nil {
		return prefix.Contains
	}
	var allowed [4][256]bool
	octets := strings.Split(text, ".")
	if len(octets) != len(allowed) {
		return nil
	}
	for i, octet := range octets {
		if !parseOctet(octet, &allowed[i]) {
			return nil
		}
	}
	return func(ip netip.Addr) bool {
		b := ip.As16()
		return ip.Is4() && allowed[0][b[12]] && allowed[1][b[13]] && allowed[2][b[14]] && allowed[3][b[15]]
	}
}

// parseOctet marks the values of "*", "7", "1-20" or "{1,5}".
func parseOctet(text string, allowed *[256]bool) (valid bool) {
	if text == "*" {
		text = "0-255"
	}
	if strings.HasPrefix(text, "{") && strings.HasSuffix(text, "}") {
		text = text[1 : len(text)-1]
	}
	for span := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(span), "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 8)
		last, err2 := strconv.ParseUint(to, 10, 8)
		if err1 != nil || err2 != nil || first > last {
			return false
		}
		for n := first; n <= last; n++ {
			allowed[n] = true
		}
	}
	return true
}
