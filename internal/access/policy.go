package access

import (
	"context"
	"crypto/subtle"
	"net/netip"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access/addrpattern"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Policy is one server's view of a Store. A nil Policy means that access control is off.
type Policy struct {
	store               *Store
	configured          map[string]*Caller
	cluster, replyTopic string
	private             []string // topics that only an exact entry makes readable
	groups              func(name string) (protocol.GroupConfig, bool)
	trustsAll           bool
}

// account is immutable.
type account struct {
	secret         acl.Secret
	admin, runtime bool

	// Of a configured account.
	topics, groups perms
	trusted        addrpattern.Set

	// Of a runtime account.
	disabled bool
	entries  []entry // sorted byPrecedence
}

// NewPolicy returns the policy of a server that has only the accounts of a valid config, or nil for nil.
func NewPolicy(cfg *acl.Config) *Policy { return newStore(cfg).Policy("", "") }

// Policy returns the view of a broker, or with empty names of another server. The cluster's reply
// topic holds replies to all topics, and the broker writes its own records under the group's name.
func (s *Store) Policy(cluster, broker string) *Policy {
	if s == nil {
		return nil
	}
	p := &Policy{store: s, configured: make(map[string]*Caller), cluster: cluster, replyTopic: message.ReplyTopic(cluster)}
	p.groups = func(string) (_ protocol.GroupConfig, _ bool) { return }
	p.private = []string{message.TraceTopic, p.replyTopic, broker}
	for name, a := range s.configured {
		p.configured[name] = &Caller{policy: p, name: name, account: a, proved: acl.Credentials{AccessKey: name, SecretKey: a.secret}}
	}
	return p
}

// Identify returns the sender of ctx's request. An in-process transport supplies
// credentials, and any other a signature in ctx. The result is nil if p is.
func (p *Policy) Identify(ctx context.Context, from netip.Addr, credentials acl.Credentials) *Caller {
	if p == nil {
		return nil
	}
	name, valid := credentials.AccessKey, func(secret acl.Secret) bool { return secret == credentials.SecretKey }
	if s := protocol.SignatureOf(ctx); s != nil && name == "" {
		name, valid = s.AccessKey, func(secret acl.Secret) bool { return equal(secret.Sign(s.Fields, s.Body), s.Value) }
	}
	return p.IdentifyBy(from, name, valid)
}

// IdentifyBy is Identify for another protocol. valid reports whether the request proves that
// its sender has a secret key.
func (p *Policy) IdentifyBy(from netip.Addr, name string, valid func(acl.Secret) bool) *Caller {
	if p == nil {
		return nil
	}
	if p.trustsAll || p.store.trusted.Contains(from) {
		return &Caller{policy: p, account: &account{admin: true}}
	}
	if c := p.configured[name]; c != nil && (c.account.trusted.Contains(from) || valid(c.account.secret)) {
		return c
	}
	c := &Caller{policy: p, name: strings.Clone(name), from: from.Unmap().WithZone("")}
	if a := (*p.store.runtime.Load())[name]; a != nil && valid(a.secret) {
		c.proved = acl.Credentials{AccessKey: c.name, SecretKey: a.secret}
		c.setAccount(a)
	} else if former, ok := p.store.formerSelf(name); ok && valid(former.SecretKey) {
		c.proved = former
	}
	return c
}

// AdminSecret returns the secret key of an enabled admin account, or else the zero value.
func (p *Policy) AdminSecret(name string) (secret acl.Secret) {
	if p == nil {
		return secret
	}
	if a := p.store.account(name); a != nil && a.admin && !a.disabled {
		secret = a.secret
	}
	return secret
}

// Own returns a view in which every caller is an admin, for the requests that a server makes at itself.
func (p *Policy) Own() *Policy {
	if p == nil {
		return nil
	}
	own := *p
	own.trustsAll = true
	return &own
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// perms are an account's permissions on topics, or on groups.
type perms struct {
	entries  map[string]acl.Perm
	prefixes []string // the entries that end in "*", longest first
	fallback acl.Perm
}

func newPerms(entries map[string]acl.Perm, fallback acl.Perm) perms {
	p := perms{entries: entries, fallback: fallback}
	for name := range entries {
		if strings.HasSuffix(name, "*") {
			p.prefixes = append(p.prefixes, name)
		}
	}
	slices.SortFunc(p.prefixes, func(a, b string) int { return len(b) - len(a) })
	return p
}

// of is Caller.perm for a configured account. The best entry for the name decides all actions.
func (p *perms) of(name string, specificity int) acl.Perm {
	if perm, ok := p.entries[name]; ok {
		return perm
	}
	for _, pattern := range p.prefixes {
		if prefix := pattern[:len(pattern)-1]; len(prefix) >= specificity && strings.HasPrefix(name, prefix) {
			return p.entries[pattern]
		}
	}
	if specificity > 0 {
		return 0
	}
	return p.fallback
}
