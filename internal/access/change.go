package access

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/protocol"
)

// repeatWindow is how long a tool may take to send one change to all brokers.
const repeatWindow = time.Minute

// lastChange is the latest change of an account. RocketMQ's tools send a change to every broker
// in turn. Each broker of a Store therefore confirms it once, even if it has revoked its own author.
type lastChange struct {
	edit    Edit
	author  acl.Credentials
	at      time.Time
	brokers []string // that have confirmed it
}

// Editor changes accounts for one broker.
type Editor struct {
	store     *Store
	addr      string
	diskFault func(op, path string) error
}

// Editor registers the broker at addr. diskFault is the BeforeWrite of its vfs.FS.
func (p *Policy) Editor(addr string, diskFault func(op, path string) error) Editor {
	if p == nil {
		return Editor{}
	}
	s := p.store
	s.holdReserve()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.brokers, addr) {
		s.brokers = append(s.brokers, addr)
	}
	return Editor{s, addr, diskFault}
}

// ChangeAccount is the rule of the requests that Editor.Change serves. No entry allows them,
// because an account could then give itself any other.
func ChangeAccount(c *Caller, q protocol.Request) error {
	if e, err := ParseEdit(q); err == nil && c.policy.store.repeats(c, e, "") {
		return ErrAllowAnyone
	}
	return Admin(c, q)
}

// Change stores the change that c requests, and then revokes what it no longer allows. It returns
// the account's name, or "" for a repeated change. After an error nothing has changed.
func (ed Editor) Change(ctx context.Context, c *Caller, q protocol.Request) (changed string, _ error) {
	s := ed.store
	if s == nil {
		return "", refused("access control is off, so an account would have no effect: start the server with an ACL")
	}
	e, err := ParseEdit(q)
	useReserve := e.code != protocol.CodeCreateUser // any other change may be a revocation
	if err == nil && ed.diskFault != nil {
		err = ed.diskFault("write", FileName) // before the turn: a paused disk must not block other brokers
	}
	if err != nil && !(useReserve && vfs.IsDiskFull(err)) {
		return "", err
	}
	if err := s.turn.LockContext(ctx); err != nil {
		return "", err
	}
	defer s.turn.Unlock()
	if s.repeats(c, e, ed.addr) {
		return "", nil
	}
	if err := c.Authorize(Admin, q); err != nil { // the previous change may have revoked it
		return "", err
	}
	old := s.account(e.Name)
	a, err := e.apply(old)
	if err != nil || a == old {
		return "", err
	}
	next := maps.Clone(*s.runtime.Load())
	next[e.Name] = a
	if a == nil {
		delete(next, e.Name)
	}
	if old != nil && old.admin && !old.disabled && !hasAdmin(next) && !hasAdmin(s.configured) {
		return "", refused("account %q is the last admin: create another one first", e.Name)
	}
	if err := s.save(next, e.code == protocol.CodeCreateUser || e.code == protocol.CodeCreateACL, useReserve); err != nil {
		return "", fmt.Errorf("store account %q: %w", e.Name, err)
	}
	s.mu.Lock()
	maps.DeleteFunc(s.recent, func(_ string, l *lastChange) bool { return time.Since(l.at) >= repeatWindow })
	s.recent[e.Name] = &lastChange{e, c.proved, time.Now(), []string{ed.addr}}
	s.runtime.Store(&next)
	s.mu.Unlock()
	s.recheck(e.Name)
	return e.Name, nil
}

// Brokers returns the addresses of the brokers that share p's accounts.
func (p *Policy) Brokers() []string {
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	return slices.Clone(p.store.brokers)
}

// repeats reports whether c has just made this change at another broker than addr, and notes addr
// unless it is "".
func (s *Store) repeats(c *Caller, e Edit, addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.recent[e.Name]
	anonymous := c.proved.IsZero() && !c.IsAdmin()
	if l == nil || l.author != c.proved || anonymous ||
		time.Since(l.at) >= repeatWindow || slices.Contains(l.brokers, addr) || !reflect.DeepEqual(l.edit, e) {
		return false
	}
	if addr != "" {
		l.brokers = append(l.brokers, addr)
	}
	return true
}

// formerSelf returns the credentials with which an account has made its own latest change, if any.
func (s *Store) formerSelf(name string) (_ acl.Credentials, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.recent[name]; l != nil && l.author.AccessKey == name {
		return l.author, true
	}
	return acl.Credentials{}, false
}

// hasAdmin leaves out the servers' random account, which no operator knows.
func hasAdmin(all accounts) bool {
	for name, a := range all {
		if a.admin && !a.disabled && !isClusterAccount(name) {
			return true
		}
	}
	return false
}
