package lite

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// The attributes of a consumer group.
const (
	AttrParent             = "lite.bind.topic"
	attrModel              = "lite.sub.model"
	attrResetOnTakeover    = "lite.sub.reset.offset.exclusive"
	attrResetOnUnsubscribe = "lite.sub.reset.offset.unsubscribe"
	attrQuota              = "lite.sub.client.quota"
	attrWildcard           = "lite.sub.wildcard"
	attrMaxEvents          = "lite.sub.client.max.event.cnt" // sizes a buffer that only RocketMQ has
)

// DefaultQuota is the default of Group.Quota.
const DefaultQuota = 2000

// Group is how a consumer group reads lite topics. pocketmq.LiteGroup documents the fields.
type Group struct {
	Parent                              string
	Exclusive, Wildcard                 bool
	ResetOnTakeover, ResetOnUnsubscribe bool
	Quota                               int
}

// GroupOf reads the stored attributes of a consumer group.
func GroupOf(attributes map[string]string) Group {
	g := Group{
		Parent: attributes[AttrParent], Exclusive: attributes[attrModel] == "Exclusive",
		ResetOnTakeover:    strings.EqualFold(attributes[attrResetOnTakeover], "true"),
		ResetOnUnsubscribe: strings.EqualFold(attributes[attrResetOnUnsubscribe], "true"),
	}
	_, g.Wildcard = attributes[attrWildcard] // whatever its value, as in RocketMQ
	if text, ok := attributes[attrQuota]; ok {
		n, _ := strconv.ParseInt(text, 10, 32) // saturated if it is too large
		g.Quota = int(n)
	} else {
		g.Quota = DefaultQuota
	}
	return g
}

// Limit returns how many lite topics a client may subscribe to.
func (g Group) Limit() int {
	if g.Quota < 0 {
		return math.MaxInt32
	}
	return g.Quota
}

// Changes returns the attribute changes after which GroupOf returns g.
func (g Group) Changes(stored map[string]string) map[string]string {
	changes := make(map[string]string)
	set := func(name, value string, wanted bool) {
		if _, has := stored[name]; wanted {
			changes["+"+name] = value
		} else if has {
			changes["-"+name] = ""
		}
	}
	set(AttrParent, g.Parent, g.Parent != "")
	set(attrModel, "Exclusive", g.Exclusive)
	set(attrWildcard, "true", g.Wildcard)
	set(attrResetOnTakeover, "true", g.ResetOnTakeover)
	set(attrResetOnUnsubscribe, "true", g.ResetOnUnsubscribe)
	set(attrQuota, strconv.Itoa(g.Quota), g.Quota != DefaultQuota)
	return changes
}

// CheckAttribute reports whether an attribute is one of these, and checks its value unless it is AttrParent.
func CheckAttribute(name, value string) (known bool, _ error) {
	n, notNumber := strconv.ParseInt(value, 10, 64)
	ok, want := true, ""
	switch name {
	case AttrParent, attrWildcard:
	case attrModel:
		ok, want = value == "Shared" || value == "Exclusive", "Shared or Exclusive"
	case attrResetOnTakeover, attrResetOnUnsubscribe:
		ok, want = strings.EqualFold(value, "true") || strings.EqualFold(value, "false"), "true or false"
	case attrQuota:
		ok, want = notNumber == nil && n >= -1, "a number of lite topics, or -1 for no limit"
	case attrMaxEvents:
		ok, want = notNumber == nil && n >= 10, "a number of at least 10"
	default:
		return false, nil
	}
	if !ok {
		return true, fmt.Errorf("attribute %s is %.40q, must be %s", name, value, want)
	}
	return true, nil
}
