package namespace

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/rebalance"
)

// Name is a namespace. "" is none, and changes no name. Java: NamespaceUtil.
type Name string

const separator = "%"

// Validate returns an error that matches message.ErrIllegalName for an illegal namespace.
func (n Name) Validate() error {
	if n != "" && (strings.Contains(string(n), separator) || message.ValidateGroup(string(n)+separator+"x") != nil) {
		return fmt.Errorf("%w: %.130q must be at most %d characters of a-z A-Z 0-9 _ - |", message.ErrIllegalName, string(n), message.MaxGroupLength-2)
	}
	return nil
}

// Wrap returns the name by which servers know a topic or group. System names and names that
// are in the namespace already stay as they are.
//
// Differs: a light queue keeps %LMQ% in front, and TOOLS_CONSUMER counts as a system
// name. Java's client wraps them into names that no broker serves.
func (n Name) Wrap(name string) string {
	if n == "" || isSystem(name) || n.Contains(name) {
		return name
	}
	kind, rest := cutKind(name)
	return kind + string(n) + separator + rest
}

// Unwrap reverses Wrap. It reports false, with the name unchanged, if Wrap cannot return it.
func (n Name) Unwrap(name string) (string, bool) {
	if !n.Contains(name) {
		return name, n == "" || isSystem(name)
	}
	kind, rest := cutKind(name)
	return kind + rest[len(n)+len(separator):], true
}

// Contains reports whether a name has the namespace's prefix.
func (n Name) Contains(name string) bool {
	_, rest := cutKind(name)
	rest, ok := strings.CutPrefix(rest, string(n))
	return ok && n != "" && strings.HasPrefix(rest, separator) && !isSystem(name)
}

// Allocate is s.Allocate on a copy of the arguments. A built-in strategy gets the wrapped
// names, because one that hashes them must agree with Java's members of the group.
func (n Name) Allocate(s rebalance.Strategy, group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	queues, members = slices.Clone(queues), slices.Clone(members)
	if n == "" || !rebalance.BuiltIn(s) || s.Name() == rebalance.ByConfig().Name() {
		return s.Allocate(group, self, queues, members)
	}
	for i := range queues {
		queues[i].Topic = n.Wrap(queues[i].Topic)
	}
	share, err := s.Allocate(n.Wrap(group), self, queues, members)
	for i := range share {
		share[i].Topic, _ = n.Unwrap(share[i].Topic)
	}
	return share, err
}

// cutKind splits off the prefix that stays in front of the namespace.
func cutKind(name string) (kind, rest string) {
	for _, kind := range [...]string{message.RetryPrefix, message.DLQPrefix, lite.Prefix, message.LightQueuePrefix} {
		if rest, ok := strings.CutPrefix(name, kind); ok {
			return kind, rest
		}
	}
	return "", name
}

func isSystem(name string) bool {
	return name == "" || name == message.ToolsGroup || message.IsSystemTopic(name, "", "") || message.IsSystemGroup(name)
}
