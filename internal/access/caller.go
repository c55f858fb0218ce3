package access

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Caller is the sender of a request. Its checks return nil or an error that matches
// protocol.ErrAccessDenied. It is immutable.
type Caller struct {
	name    string   // the access key that it has claimed
	account *account // nil unless it has proved the claim
}

// Authorize applies a request's rule. Only ErrAllowAnyone admits a caller without an account,
// so a rule cannot do so by omission. A nil Caller is allowed: access control is off.
func (c *Caller) Authorize(rule Rule, q protocol.Request) error {
	if c == nil {
		return nil
	}
	switch err := rule(c, q); {
	case err == ErrAllowAnyone:
		return nil
	case c.account == nil && !errors.Is(err, protocol.ErrAccessDenied):
		return c.deny("permission for request code %d", q.Info().Code)
	default:
		return err
	}
}

// Known reports whether the caller has an account.
func (c *Caller) Known() bool { return c.account != nil }

// Credentials returns those of the caller's account, or a denial if it has none. They are
// zero for a trusted address and for a nil Caller.
func (c *Caller) Credentials() (acl.Credentials, error) {
	switch {
	case c == nil:
		return acl.Credentials{}, nil
	case c.account == nil:
		return acl.Credentials{}, c.deny("access")
	}
	return acl.Credentials{AccessKey: c.name, SecretKey: c.account.secret}, nil
}

// IsAdmin reports whether the caller may administer the server.
func (c *Caller) IsAdmin() bool { return c.account != nil && c.account.admin }

// Topic requires one of the permissions in need on a topic.
//
// Topics that hold messages of all others need an exact entry to be read. A group's %RETRY% topic
// belongs to the group. So does reading its %DLQ% topic, if the account lists the group.
func (c *Caller) Topic(topic string, need acl.Perm) error {
	var perm acl.Perm
	switch group, prefix := groupOf(topic); {
	case c.account == nil:
	case prefix != "":
		perm = c.account.topics.listed(topic, len(prefix))
		if perm == 0 && (prefix == message.RetryPrefix || c.account.admin || need&acl.Sub != 0 && c.listsGroup(group)) {
			return c.Group(group)
		}
	case topic == "" || isInternal(topic) || need == acl.Sub && slices.Contains(c.account.private, topic):
		perm = c.account.topics.entries[topic]
	default:
		perm = c.account.topics.of(topic)
	}
	if c.grants(perm, need) {
		return nil
	}
	return c.deny("%s on topic %q", strings.ReplaceAll(need.String(), "|", " or "), truncate.Name(topic))
}

// listsGroup reports whether an entry other than "*" decides the permission on a group.
func (c *Caller) listsGroup(group string) bool { return c.account.groups.listed(group, 1) != 0 }

// Group requires the permission to consume as a group.
func (c *Caller) Group(group string) error {
	if c.account != nil && (group != "" || c.account.admin) && c.grants(c.account.groups.of(group), acl.Sub) {
		return nil
	}
	return c.deny("SUB on group %q", truncate.Name(group))
}

// Consume requires the permission to read a topic as a group.
func (c *Caller) Consume(group, topic string) error {
	if err := c.Topic(topic, acl.Sub); err != nil {
		return err
	}
	return c.Group(group)
}

func (c *Caller) grants(perm, need acl.Perm) bool {
	return perm&need != 0 || perm == 0 && c.IsAdmin()
}

// deny returns the error for a missing permission. An unknown account looks like a wrong
// key, so that account names cannot be probed.
func (c *Caller) deny(format string, args ...any) error {
	missing, name := fmt.Sprintf(format, args...), truncate.Name(c.name)
	switch {
	case c.account != nil:
		return denied("account %q lacks %s: grant it in the server's ACL", name, missing)
	case name == "":
		return denied("an unsigned request lacks %s: give the client an access key and a secret key", missing)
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
