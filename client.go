package pocketmq

import (
	"cmp"
	"log/slog"
	"net/netip"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/remoting"
)

// newIdentity returns a client's identity. Without clientIP, its ID has the host's
// address if t uses the operating system's network.
func newIdentity(t Transport, clientIP, instance string) client.Identity {
	if tcp, ok := t.(*remoting.Transport); ok && clientIP == "" && tcp.OverTCP() {
		clientIP = client.HostIP()
	}
	return client.NewIdentity(cmp.Or(clientIP, client.Loopback), instance)
}

// checkIdentity checks a client's group and its optional address and instance name.
func checkIdentity(p *configErrors, group, clientIP, instance string) {
	if ip, err := netip.ParseAddr(clientIP); clientIP != "" && (err != nil || ip.Zone() != "") {
		p.add("ClientIP %q is not an IP literal without a port or zone", truncate.Name(clientIP))
	}
	p.check("Group", message.ValidateGroup(group))
	if strings.ContainsFunc(instance, func(r rune) bool { return r < 0x21 || r == 0x7f }) {
		p.add("InstanceName %q contains a space or a control character", instance)
	}
}

func clientConfig(id string, nameServers []string, transport Transport, t Timings, log *slog.Logger) client.Config {
	return client.Config{
		Node: id, NameServers: nameServers, Transport: transport, Logger: log,
		RouteRefresh: t.RouteRefresh, RouteRetry: t.RouteRetry, Heartbeat: t.ClientHeartbeat,
	}
}

// checkTenant checks a client's credentials and namespace.
func checkTenant(p *configErrors, credentials acl.Credentials, ns string) {
	p.check("Credentials", credentials.Validate())
	p.check("Namespace", namespace.Name(ns).Validate())
}

// clientTransport returns t for a client with these credentials, in a namespace.
func clientTransport(t Transport, credentials acl.Credentials, ns string) Transport {
	return namespace.Name(ns).Transport(access.Transport(t, credentials, nil))
}
