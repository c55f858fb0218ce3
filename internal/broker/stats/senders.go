package stats

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// recentSeconds is the number of whole seconds, before the current one, that Sender.Rate covers.
const recentSeconds = 2

// Sender is the traffic of one connection that has sent messages.
type Sender struct {
	Client, Group string
	Messages      int64
	Rate          float64
}

// Senders holds the open connections that have sent messages.
type Senders struct {
	mu     sync.Mutex               // guards groups; a leaf
	groups map[*node.Session]string // the producer group of its first send
}

// Sent counts n stored messages of a session.
func (s *Senders) Sent(now time.Time, session *node.Session, group string, n int) {
	session.Sent.Add(now, int64(n), 0)
	if session.Sends.Load() || session.Sends.Swap(true) {
		return
	}
	_ = session.Register(func() { // an ended session needs no entry
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.groups == nil {
			s.groups = make(map[*node.Session]string)
		}
		s.groups[session] = truncate.To(group, 255)
	})
}

// Closed forgets a session that has ended.
func (s *Senders) Closed(session *node.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.groups, session)
}

// Snapshot returns the senders, sorted by client. One without a node name has its IP address.
func (s *Senders) Snapshot(now time.Time) (list []Sender) {
	s.mu.Lock()
	groups := maps.Clone(s.groups)
	s.mu.Unlock()
	from := now.Truncate(time.Second).Add(-recentSeconds * time.Second)
	for session, group := range groups {
		list = append(list, Sender{
			Client: cmp.Or(session.Node, session.Remote.Addr().String()), Group: group,
			Messages: session.Sent.Total().Count, Rate: float64(session.Sent.Since(from).Count) / now.Sub(from).Seconds(),
		})
	}
	slices.SortFunc(list, func(a, b Sender) int { return cmp.Or(cmp.Compare(a.Client, b.Client), cmp.Compare(a.Group, b.Group)) })
	return list
}
