package rebalance

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// Verify calls s.Allocate once for each member, and returns nil if every queue is assigned
// to exactly one member. Otherwise it returns a [*VerifyError] that lists every gap and
// overlap. It returns [ErrInvalidArguments] if queues or members is empty.
//
// Verify also reports intended gaps, such as the queues in other rooms under [MachineRoom].
// With [ByConfig] and several members, all queues overlap, because Verify sees only one
// member's list. Consumers therefore verify only strategies that are not [BuiltIn], and
// only log a warning.
//
// s gets copies, so Verify never modifies its arguments. It does not recover a panic in s.
func Verify(s Strategy, group string, queues []message.Queue, members []string) error {
	if len(queues) == 0 || len(members) == 0 {
		return fmt.Errorf("%w: group %q: nothing to verify with %d queues and %d members", ErrInvalidArguments, group, len(queues), len(members))
	}
	found := &VerifyError{Strategy: s.Name(), Group: group}
	owners := make(map[message.Queue][]string, len(queues))
	for _, q := range queues {
		owners[q] = nil
	}
	var foreign []message.Queue
	asked := make(map[string]bool, len(members))
	givenQueues, givenMembers := slices.Clone(queues), slices.Clone(members)
	for _, m := range members {
		if asked[m] {
			continue
		}
		asked[m] = true
		share, err := s.Allocate(group, m, givenQueues, givenMembers)
		if err != nil {
			found.Failures = append(found.Failures, fmt.Errorf("member %s: %w", m, err))
			share = nil
		}
		for _, q := range share {
			held, known := owners[q]
			if !known && len(held) == 0 && !slices.Contains(foreign, q) {
				foreign = append(foreign, q)
			}
			owners[q] = append(held, m)
		}
		if !slices.Equal(givenQueues, queues) || !slices.Equal(givenMembers, members) {
			found.Failures = append(found.Failures, fmt.Errorf("member %s: Allocate changed its arguments; it must work on a copy", m))
			givenQueues, givenMembers = slices.Clone(queues), slices.Clone(members)
		}
	}
	for _, q := range foreign {
		found.Foreign = append(found.Foreign, Claim{q, owners[q]})
	}
	seen := make(map[message.Queue]bool, len(queues))
	for _, q := range queues {
		switch held := owners[q]; {
		case seen[q]:
		case len(held) == 0:
			found.Gaps = append(found.Gaps, q)
		case len(held) > 1:
			found.Overlaps = append(found.Overlaps, Claim{q, held})
		}
		seen[q] = true
	}
	if len(found.Gaps)+len(found.Overlaps)+len(found.Foreign)+len(found.Failures) == 0 {
		return nil
	}
	return found
}

// Claim is a queue and the members that it is assigned to, in the order given to [Verify].
// A member that is assigned the queue twice appears twice.
type Claim struct {
	Queue   message.Queue
	Members []string
}

// VerifyError lists the inconsistencies that [Verify] found. The lists follow the order of
// the given queues and members, and the caller owns them.
type VerifyError struct {
	Strategy string // its Name
	Group    string
	Gaps     []message.Queue // assigned to no member
	Overlaps []Claim         // assigned more than once
	Foreign  []Claim         // assigned, but not among the given queues
	Failures []error         // errors from Allocate, and calls that modified their arguments
}

// Error returns a message that lists every finding.
func (e *VerifyError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "rebalance: strategy %s, group %q: ", e.Strategy, e.Group)
	sep := ""
	section := func(title string, n int, item func(i int)) {
		if n == 0 {
			return
		}
		b.WriteString(sep + title)
		sep = "; "
		for i := range n {
			if i > 0 {
				b.WriteString(", ")
			}
			item(i)
		}
	}
	claims := func(claims []Claim) func(i int) {
		return func(i int) {
			fmt.Fprintf(&b, "%v (%s)", claims[i].Queue, strings.Join(claims[i].Members, " "))
		}
	}
	section("gaps, queues without an owner: ", len(e.Gaps), func(i int) { b.WriteString(e.Gaps[i].String()) })
	section("overlaps, queues with several owners: ", len(e.Overlaps), claims(e.Overlaps))
	section("assigned queues that are not in the list: ", len(e.Foreign), claims(e.Foreign))
	section("", len(e.Failures), func(i int) { b.WriteString(e.Failures[i].Error()) })
	return b.String()
}

// Unwrap returns Failures, so that errors.Is finds what Allocate returned.
func (e *VerifyError) Unwrap() []error { return e.Failures }
