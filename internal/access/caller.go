package access

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Caller is the sender of a request. Its checks return nil or an error that matches
// protocol.ErrAccessDenied. It is immutable.
type Caller struct {
	name     string   // the access key that it has claimed
	account  *account // nil unless it has proved the claim, and the account is enabled
	policy   *Policy
	proved   acl.Credentials // what it has signed with, even if that is revoked
	from     netip.Addr      // not set for a configured account
	disabled bool
}

// Key is equal for callers that always have the same permissions.
type Key struct {
	proved acl.Credentials
	from   netip.Addr
}

// Key returns the key of a caller with an account, or of a nil Caller.
func (c *Caller) Key() Key {
	if c == nil {
		return Key{}
	}
	return Key{c.proved, c.from}
}

// Name returns the access key that the caller has claimed.
func (c *Caller) Name() string { return c.name }

// current returns the caller with the latest version of its account.
func (c *Caller) current() *Caller {
	if !c.Revocable() {
		return c
	}
	a := c.policy.store.account(c.name)
	if a == c.account {
		return c
	}
	now := *c
	now.account = nil
	if a != nil && a.secret == c.proved.SecretKey {
		now.setAccount(a)
	}
	return &now
}

func (c *Caller) setAccount(a *account) {
	if c.disabled = a.disabled; !c.disabled {
		c.account = a
	}
}

// Authorize applies a request's rule to the account as it is now, and checks all that Caller.uses lists
// for it. Only ErrAllowAnyone admits a caller without an account, so a rule cannot do so by omission.
// A nil Caller is allowed: access control is off.
func (c *Caller) Authorize(rule Rule, q protocol.Request) error {
	if c == nil {
		return nil
	}
	c = c.current()
	switch err := rule(c, q); {
	case err == ErrAllowAnyone:
		return nil
	case c.account == nil && !errors.Is(err, protocol.ErrAccessDenied):
		return c.deny("permission for request code %d", q.Info().Code)
	case err != nil, c.IsAdmin():
		return err
	}
	for _, u := range c.uses(q) {
		if err := c.act(u); err != nil {
			return err
		}
	}
	return nil
}

// Known reports whether the caller has an account.
func (c *Caller) Known() bool { return c.account != nil }

// Credentials returns those of the caller's account, or a denial if it has none. They are
// zero for a trusted address, a runtime account and a nil Caller.
func (c *Caller) Credentials() (acl.Credentials, error) {
	switch {
	case c == nil, c.Revocable():
		return acl.Credentials{}, nil
	case c.account == nil:
		return acl.Credentials{}, c.deny("access")
	}
	return c.proved, nil
}

// Unverifiable reports whether the caller may have a runtime account that this server cannot know,
// because its process has no broker.
func (c *Caller) Unverifiable() bool {
	return c.account == nil && c.name != "" && len(c.policy.Brokers()) == 0
}

// IsAdmin reports whether the caller may administer the server.
func (c *Caller) IsAdmin() bool { return c.account != nil && c.account.admin }

// Topic requires one of the permissions in need on a topic.
//
// Topics that hold messages of all others need an exact entry to be read. A group's %RETRY% topic
// belongs to the group. So does reading its %DLQ% topic, if the account lists the group.
func (c *Caller) Topic(topic string, need acl.Perm) error {
	topic = lite.Topic(topic).Owner()
	var perm acl.Perm
	switch group, prefix := groupOf(topic); {
	case c.account == nil:
	case prefix != "":
		perm = c.perm(topicKind, topic, len(prefix), need)
		followsGroup := prefix == message.RetryPrefix || c.account.admin || need&acl.Sub != 0 && c.listsGroup(group)
		if perm == 0 && followsGroup {
			return c.group(group, need&^acl.Pub|acl.Sub)
		}
	case topic == "" || isInternal(topic) || need&acl.Pub == 0 && slices.Contains(c.policy.private, topic):
		perm = c.perm(topicKind, topic, exact, need)
	default:
		perm = c.perm(topicKind, topic, 0, need)
	}
	if c.grants(perm, need) {
		return nil
	}
	return c.deny("%s on topic %q", strings.ReplaceAll((need&(acl.Pub|acl.Sub)).String(), "|", " or "), truncate.Name(topic))
}

// MayWrite reports whether the caller may send to a topic, or change its settings. A nil Caller may.
func (c *Caller) MayWrite(topic string) bool {
	if c == nil {
		return true
	}
	c = c.current()
	return c.IsAdmin() || c.Topic(topic, acl.Pub|actCreate) == nil
}

// listsGroup reports whether an entry other than "*" decides the permission on a group.
func (c *Caller) listsGroup(group string) bool { return c.perm(groupKind, group, 1, acl.Sub) != 0 }

// Group requires the permission to consume as a group.
func (c *Caller) Group(group string) error { return c.group(group, acl.Sub) }

func (c *Caller) group(group string, need acl.Perm) error {
	if c.account != nil && (group != "" || c.account.admin) && c.grants(c.perm(groupKind, group, 0, need), need) {
		return nil
	}
	return c.deny("SUB on group %q", truncate.Name(group))
}

// Consume requires the permission to read a topic as a group.
func (c *Caller) Consume(group, topic string) error { return c.both(group, topic, acl.Sub) }

func (c *Caller) both(group, topic string, need acl.Perm) error {
	if err := c.Topic(topic, need); err != nil {
		return err
	}
	return c.group(group, need)
}

// perm returns the permission that decides the needed actions on a name, or 0 if it is unset. An
// entry counts only if it is exact, or its prefix has at least specificity bytes.
func (c *Caller) perm(k kind, name string, specificity int, need acl.Perm) acl.Perm {
	switch a := c.account; {
	case a.runtime && a.admin:
		return 0
	case a.runtime:
		return decide(a.entries, c.from, k, name, specificity, need)
	case k == topicKind:
		return a.topics.of(name, specificity)
	default:
		return a.groups.of(name, specificity)
	}
}

func (c *Caller) grants(perm, need acl.Perm) bool {
	return perm&need != 0 || perm == 0 && c.IsAdmin()
}

// deny returns the error for a missing permission. An unknown account looks like a wrong
// key, so that account names cannot be probed.
func (c *Caller) deny(format string, args ...any) error {
	missing, name := fmt.Sprintf(format, args...), truncate.Name(c.name)
	switch {
	case c.account != nil && c.account.runtime:
		return denied("account %q lacks %s: have an admin grant it with pocketmq account", name, missing)
	case c.account != nil:
		return denied("account %q lacks %s: grant it in the server's ACL", name, missing)
	case c.disabled:
		return denied("account %q is disabled, so it lacks %s: have an admin enable it", name, missing)
	case name == "":
		return denied("an unsigned request lacks %s: give the client an access key and a secret key", missing)
	case isClusterAccount(c.name):
		return denied("account %q is known only in its own process, so it lacks %s: %s", name, missing, shareCredentials)
	}
	return denied("account %q is unknown or its secret key is wrong, so it lacks %s: check the client's credentials", name, missing)
}

func denied(format string, args ...any) error {
	return protocol.Errorf(protocol.NoPermission, protocol.RemarkAccessDenied+" "+format, args...)
}

// groupOf splits a %RETRY% or %DLQ% topic. prefix is "" for any other.
func groupOf(topic string) (group, prefix string) {
	for _, prefix := range [...]string{message.RetryPrefix, message.DLQPrefix} {
		if group, ok := strings.CutPrefix(topic, prefix); ok {
			return group, prefix
		}
	}
	return "", ""
}

// isInternal reports whether a topic holds the broker's state or pending messages.
func isInternal(topic string) bool {
	return message.IsNotSendable(topic) || strings.HasPrefix(topic, message.SystemTopicPrefix)
}
