package groups

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func sameSubscription(a, b protocol.Subscription) bool {
	return a.Version == b.Version && sameFilter(a, b)
}

// sameFilter is sameSubscription without the version.
func sameFilter(a, b protocol.Subscription) bool {
	return a.Topic == b.Topic && a.Expression == b.Expression && a.ExpressionType == b.ExpressionType &&
		slices.Equal(a.Tags, b.Tags) && slices.Equal(a.Codes, b.Codes)
}

// Differ reports whether a group's members disagree on subscriptions or model. They should
// agree, because each member reads only its own queues, with its own filter. The
// text gives an example of each variant, or is "".
func (g *Registry) Differ(name string) (bool, string) {
	if g.Agree(name) {
		return false, ""
	}
	snap, _ := g.Snapshot(name)
	how := Differ(name, snap.Members)
	return how != "", how
}

// DifferHarmlessly reports whether all members are gRPC clients, and no two filter one topic
// differently. Such members share no queues of a topic that only some of them read.
func (g *Registry) DifferHarmlessly(name string) bool {
	snap, _ := g.Snapshot(name)
	filters := make(map[string]string) // by topic
	for _, m := range snap.Members {
		if !m.GRPC {
			return false
		}
		for i, sub := range m.Subscriptions {
			for text := range describe(m.Subscriptions[i:i+1], "") {
				if other, ok := filters[sub.Topic]; ok && other != text {
					return false
				}
				filters[sub.Topic] = text
			}
		}
	}
	return true
}

// Agree reports whether all of a group's sessions are of one kind. That usual case needs
// no snapshot.
func (g *Registry) Agree(name string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	byAge := g.groupLocked(name).byAge
	return !slices.ContainsFunc(byAge, func(reg *registration) bool { return !reg.kind.known || reg.kind != byAge[0].kind })
}

// Limits on the client data in Differ's text.
const (
	shownKinds = 3
	shownBytes = 256 // of the subscriptions of one kind
	shownID    = 100
)

// Differ is Registry.Differ for a given list of members. It skips members that have not
// sent subscriptions. The text is always under 2 KiB, and "" if they agree.
func Differ(name string, members []Member) string {
	members = slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Untold })
	retry := true // all have the retry topic, so the text omits it
	for i := range members {
		m := &members[i]
		if !m.kind.known {
			m.kind = kindOf(m.Subscriptions, name, m.Model)
		}
		retry = retry && m.kind.retry
	}
	type variant struct {
		first *Member
		more  int
	}
	var variants []*variant
	byKind := make(map[kind]*variant)
	for i := range members {
		m := &members[i]
		if l := byKind[m.kind]; l != nil {
			l.more++
			continue
		}
		l := &variant{first: m}
		byKind[m.kind] = l
		variants = append(variants, l)
	}
	if len(variants) < 2 {
		return ""
	}
	own := ""
	if retry {
		own = message.RetryTopic(name)
	}
	shown := variants[:min(len(variants), shownKinds)]
	described := make([][]string, len(shown))
	long, in := false, make(map[string]int)
	for i, l := range shown {
		bytes := 0
		for s := range describe(l.first.Subscriptions, own) {
			described[i] = append(described[i], s)
			bytes += len(s)
			in[s]++
		}
		long = long || bytes > shownBytes
	}
	texts := make([]string, 0, len(shown)+1)
	for i, l := range shown {
		who := truncate.To(l.first.ClientID, shownID)
		if l.more > 0 {
			who = fmt.Sprintf("%s and %d more", who, l.more)
		}
		same := 0
		what := described[i]
		if long { // omit the common subscriptions
			what = slices.DeleteFunc(what, func(s string) bool { return in[s] == len(shown) })
			same = len(described[i]) - len(what)
		}
		text := who + ": " + l.first.Model.String() + truncate.To(strings.Join(what, ""), shownBytes)
		if same > 0 {
			text += fmt.Sprintf(" and %d that all of these have", same)
		}
		texts = append(texts, text)
	}
	if rest := len(variants) - len(shown); rest > 0 {
		texts = append(texts, fmt.Sprintf("%d more kinds", rest))
	}
	return fmt.Sprintf("members of group %q subscribe differently: %s; give all of them the same subscriptions, or use another group",
		truncate.To(name, shownID), strings.Join(texts, "; "))
}

// kind is equal for members that agree. sum excludes the group's retry topic.
type kind struct {
	sum   [sha256.Size]byte
	retry bool // subscribed to the retry topic
	known bool
}

func kindOf(subs []protocol.Subscription, group string, model protocol.MessageModel) kind {
	own := message.RetryTopic(group)
	h := sha256.New()
	io.WriteString(h, model.String())
	for s := range describe(subs, own) {
		io.WriteString(h, s)
	}
	k := kind{retry: slices.ContainsFunc(subs, func(s protocol.Subscription) bool { return s.Topic == own }), known: true}
	h.Sum(k.sum[:0])
	return k
}

// describe yields a canonical text, independent of tag order, for each subscription except
// the topic without.
func describe(subs []protocol.Subscription, without string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range subs {
			s := &subs[i]
			if s.Topic == without {
				continue
			}
			expression := strings.TrimSpace(s.Expression)
			if len(s.Tags) > 0 {
				tags := slices.Sorted(slices.Values(s.Tags))
				expression = strings.Join(slices.Compact(tags), " || ")
			}
			text := " " + s.Topic + "(" + cmp.Or(expression, "*") + ")"
			if s.ExpressionType != "" && s.ExpressionType != protocol.ExpressionTag {
				text += s.ExpressionType
			}
			if !yield(text) {
				return
			}
		}
	}
}
