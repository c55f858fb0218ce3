package acl

import (
	"fmt"
	"strings"
)

// Perm is a permission on a topic or a consumer group: Deny, Pub, Sub or Pub|Sub. The zero
// value is unset. Java: Permission.
type Perm uint8

const (
	Deny Perm = 1 << iota // nothing is allowed
	Pub                   // send to a topic
	Sub                   // read a topic, or consume as a group
)

// ParsePerm reads DENY, PUB, SUB, PUB|SUB or its synonym ANY. It ignores case and spaces.
func ParsePerm(text string) (Perm, error) {
	switch strings.ToUpper(strings.Join(strings.Fields(text), "")) {
	case "DENY":
		return Deny, nil
	case "PUB":
		return Pub, nil
	case "SUB":
		return Sub, nil
	case "PUB|SUB", "SUB|PUB", "ANY":
		return Pub | Sub, nil
	}
	return 0, fmt.Errorf("permission %.32q is not DENY, PUB, SUB, PUB|SUB or ANY", text)
}

// String returns the form that ParsePerm reads, or "" if p is unset.
func (p Perm) String() string {
	switch p {
	case 0:
		return ""
	case Deny:
		return "DENY"
	case Pub:
		return "PUB"
	case Sub:
		return "SUB"
	case Pub | Sub:
		return "PUB|SUB"
	}
	return fmt.Sprintf("Perm(%d)", uint8(p))
}

// MarshalText returns String.
func (p Perm) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText is ParsePerm. Empty text is unset.
func (p *Perm) UnmarshalText(text []byte) (err error) {
	*p = 0
	if len(text) > 0 {
		*p, err = ParsePerm(string(text))
	}
	return err
}

func (p Perm) valid() bool { return p == Deny || p != 0 && p&^(Pub|Sub) == 0 }
