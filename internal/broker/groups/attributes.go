package groups

import (
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// alter returns the attributes after an update. As in RocketMQ, "+name" sets one, "-name" removes
// one, and the others stay. Tools also send back the plain names that they have read, which replace all.
func alter(stored, update map[string]string) map[string]string {
	all, keys := make(map[string]string), slices.Sorted(maps.Keys(update))
	if !slices.ContainsFunc(keys, func(key string) bool { return key == strings.TrimLeft(key, "+-") }) {
		maps.Copy(all, stored)
	}
	for _, key := range slices.Backward(keys) { // plain names first
		if name := strings.TrimLeft(key, "+-"); strings.HasPrefix(key, "-") {
			delete(all, name)
		} else {
			all[name] = update[key]
		}
	}
	return all
}

// CheckAttributes checks the attributes that an update changes, and returns the group's next parent. Java: SubscriptionGroupAttributes.
func (s *Settings) CheckAttributes(c protocol.GroupConfig, onlyKnown bool) (parent string, _ error) {
	stored, _ := s.Get(c.Name)
	next := alter(stored.Attributes, c.Attributes)
	for name, value := range next {
		known, err := lite.CheckAttribute(name, value)
		if name == lite.AttrParent {
			err = message.CheckTopic(value)
		}
		switch old, had := stored.Attributes[name]; {
		case had && old == value:
		case err != nil:
			return "", protocol.Errorf(protocol.SystemError, "group[%.130s]: %v", c.Name, err)
		case onlyKnown && !had && !known && name != "priority.factor":
			return "", protocol.Errorf(protocol.SystemError, "group[%.130s]: unsupported key: %.130s", c.Name, name)
		}
	}
	return next[lite.AttrParent], nil
}

// Lite returns how a consumer group reads lite topics.
func (s *Settings) Lite(group string) lite.Group {
	c, _ := s.Get(group)
	return lite.GroupOf(c.Attributes)
}
