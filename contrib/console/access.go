package console

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
)

func (cfg *Config) validate(cluster *pocketmq.Cluster) error {
	switch {
	case cluster == nil:
		return errors.New("the cluster is nil")
	case cfg.Demo != nil && cfg.Demo.cluster != cluster:
		return errors.New("the Demo belongs to another cluster")
	case strings.ContainsFunc(cfg.Token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("the Token must be printable ASCII without spaces")
	}
	for _, host := range cfg.Hosts {
		if _, err := netip.ParseAddr(host); err != nil && (host == "" || strings.ContainsAny(host, ":/* ")) {
			return fmt.Errorf("entry %q of Hosts must be a name or an IP address, without scheme, port or wildcard", host)
		}
	}
	return nil
}

// admit refuses what a page of another site could make a browser send: a request under
// that site's name (DNS rebinding), and a cross-origin change.
func (c *Console) admit(r *http.Request) error {
	if r.URL.Path == "/healthz" { // probes use any name, and it reveals only broker names
		return nil
	}
	var local netip.Addr
	if addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		local = addr.AddrPort().Addr().Unmap().WithZone("")
	}
	if local.IsValid() && !local.IsLoopback() && c.cfg.Token == "" {
		return refuse(http.StatusForbidden, "the console has no token, so it serves loopback addresses only: set Config.Token")
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	ip, _ := netip.ParseAddr(host)
	own := strings.EqualFold(host, "localhost") || ip.IsValid() && (ip.IsLoopback() || ip == local)
	if !own && !slices.ContainsFunc(c.cfg.Hosts, func(h string) bool { return strings.EqualFold(h, host) }) {
		return refuse(http.StatusForbidden, "host %q is not allowed: add it to Config.Hosts, or run pocketmq serve with -http-host", host)
	}
	if err := c.origins.Check(r); err != nil {
		return refuse(http.StatusForbidden, "changes must come from the console's own page or from a program: %v", err)
	}
	return nil
}

// authorized requires the token, if there is one.
func (c *Console) authorized(next http.HandlerFunc) http.HandlerFunc {
	want := sha256.Sum256([]byte(c.cfg.Token))
	return func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		got := sha256.Sum256([]byte(token))
		if c.cfg.Token != "" && (!strings.EqualFold(scheme, "Bearer") || subtle.ConstantTimeCompare(got[:], want[:]) == 0) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			fail(w, refuse(http.StatusUnauthorized, "the token is missing or wrong: send the header Authorization: Bearer TOKEN"))
			return
		}
		next(w, r)
	}
}
