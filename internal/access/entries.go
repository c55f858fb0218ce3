package access

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// The actions that only runtime accounts can have. They continue the bits of acl.Perm.
const (
	actCreate = acl.Sub << (iota + 1)
	actUpdate
	actDelete
	actGet
	actList
)

// actionNames are in the order of their bits, from acl.Pub.
func actionNames() []string {
	return []string{"Pub", "Sub", "Create", "Update", "Delete", "Get", "List", "All"}
}

// kind is a type of resource.
type kind string

const (
	anyKind     kind = ""
	topicKind   kind = "Topic"
	groupKind   kind = "Group"
	clusterKind kind = "Cluster"
)

// exact is the specificity of an entry without "*".
const exact = math.MaxInt

// resource is a name, or a prefix of names.
type resource struct {
	kind        kind
	name        string
	specificity int // exact, or the length of the prefix
}

func parseResource(text string) (resource, error) {
	if text == "*" || strings.EqualFold(text, "Any:*") { // the Dashboard always sends a type
		return resource{}, nil
	}
	prefix, name, _ := strings.Cut(text, ":")
	r := resource{name: strings.Clone(strings.TrimSuffix(name, "*")), specificity: exact}
	if r.name != name {
		r.specificity = len(r.name)
	}
	var legal bool
	switch strings.ToLower(prefix) {
	case "topic":
		r.kind, legal = topicKind, message.ValidateTopic(r.name) == nil
	case "group":
		r.kind, legal = groupKind, message.ValidateGroup(r.name) == nil
	case "cluster":
		r.kind, legal = clusterKind, r.name != "" && !strings.Contains(r.name, "*") && checkName(r.name) == nil
	case "namespace":
		return r, fmt.Errorf("resource %q would apply to no request: use Topic:NAMESPACE%%* and Group:NAMESPACE%%*", truncate.Name(text))
	}
	if r.kind == anyKind || !legal && name != "*" {
		return r, fmt.Errorf("resource %q is invalid: use *, or Topic:, Group: or Cluster: with a name, a prefix followed by *, or *", truncate.Name(text))
	}
	return r, nil
}

func (r resource) String() string {
	switch {
	case r.kind == anyKind:
		return "*"
	case r.specificity == exact:
		return string(r.kind) + ":" + r.name
	}
	return string(r.kind) + ":" + r.name + "*"
}

func (r resource) matches(k kind, name string) bool {
	kindMatches := r.kind == k || r.kind == anyKind
	return kindMatches && (r.name == name || r.specificity != exact && strings.HasPrefix(name, r.name))
}

// entry is a permission of a runtime account. Its exported fields are stored. Java: PolicyEntry.
type entry struct {
	Resource  string   `json:"resource"`
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps,omitempty"`
	Allow     bool     `json:"allow"`
	Default   bool     `json:"default,omitempty"`

	on      resource
	actions acl.Perm
	sources []netip.Prefix
}

// parseEntries returns entries in their usual spelling. They share no memory with list.
func parseEntries(list []protocol.ACLEntry) (entries []entry, _ error) {
	for _, from := range list {
		on, err := parseResource(from.Resource)
		if err != nil {
			return nil, err
		}
		e := entry{Resource: on.String(), Allow: from.Allow, Default: from.Default, on: on}
		if err := cmp.Or(e.setActions(from.Actions), e.setSources(from.SourceIPs)); err != nil {
			return nil, fmt.Errorf("the entry for %s: %w", on, err)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func (e *entry) setActions(list []string) error {
	names := actionNames()
	for _, text := range list {
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, text) })
		switch {
		case i < 0:
			return fmt.Errorf("action %q is unknown: use %s", truncate.Name(text), strings.Join(names, ", "))
		case names[i] == "All":
			e.actions = ^acl.Deny
		default:
			e.actions |= acl.Pub << i
		}
		e.Actions = append(e.Actions, names[i])
	}
	if e.actions == 0 {
		return errors.New("it has no action: use " + strings.Join(names, ", "))
	}
	return nil
}

func (e *entry) setSources(list []string) error {
	for _, text := range list {
		prefix, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil && ip.Zone() == "" {
			prefix, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil || prefix.Addr().Is4In6() {
			return fmt.Errorf("source address %q is invalid: use an IP literal, or a CIDR prefix such as 10.0.0.0/8", truncate.Name(text))
		}
		e.SourceIPs, e.sources = append(e.SourceIPs, strings.Clone(text)), append(e.sources, prefix)
	}
	return nil
}

// byPrecedence puts the entry that decides first. Java: AclAuthorizationHandler.
func byPrecedence(a, b entry) int {
	falseFirst := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return 1
		}
		return -1
	}
	return cmp.Or(falseFirst(a.Default, b.Default), cmp.Compare(b.on.specificity, a.on.specificity),
		falseFirst(a.on.kind == anyKind, b.on.kind == anyKind), cmp.Compare(a.Resource, b.Resource), falseFirst(a.Allow, b.Allow))
}

// decide is Caller.perm for sorted entries. The first one with any of the needed actions decides.
func decide(entries []entry, from netip.Addr, k kind, name string, specificity int, need acl.Perm) acl.Perm {
	if others := need &^ acl.Pub; others != need && others != 0 { // a denial to send must not hide a topic from its readers, or the reverse
		return decide(entries, from, k, name, specificity, acl.Pub) | decide(entries, from, k, name, specificity, others)
	}
	for i := range entries {
		switch e := &entries[i]; {
		case e.actions&need == 0, !e.on.matches(k, name):
		case e.sources != nil && !slices.ContainsFunc(e.sources, func(p netip.Prefix) bool { return p.Contains(from) }):
		case e.on.specificity < specificity:
			return 0
		case e.Allow:
			return e.actions & need
		default:
			return acl.Deny
		}
	}
	return 0
}
