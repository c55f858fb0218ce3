package remoting

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// nameCaller identifies the client to the link faults. node is "" for official clients, which are
// identified only by their heartbeats.
func (s *session) nameCaller(node string) {
	switch faults := s.link.faults; {
	case faults == nil:
	case node != "":
		faults.SetCaller(node)
	case s.l.kind == toBroker:
		s.srv = &namedByHeartbeat{Conn: s.srv, faults: faults}
	}
}

// namedByHeartbeat is a session whose caller is the client ID of its first heartbeat.
type namedByHeartbeat struct {
	protocol.Conn
	faults *linkfault.Conn
	named  atomic.Bool
}

func (c *namedByHeartbeat) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if beat, ok := q.(*protocol.HeartbeatRequest); ok && len(beat.ClientID) <= maxNode && !c.named.Swap(true) {
		c.faults.SetCaller(strings.Clone(beat.ClientID))
		if c.faults.LosesIncoming() {
			return nil, protocol.Errorf(protocol.SystemError, "a link fault dropped the heartbeat")
		}
	}
	return c.Conn.Handle(ctx, q)
}

// directUnlessFaulty is directOf for a connection with link faults.
func directUnlessFaulty(c *linkfault.Conn) nonblocking {
	if direct := directOf(c.Conn); direct != nil {
		return unlessFaulty{direct, c}
	}
	return nil
}

// unlessFaulty leaves all writing to the writer goroutine while a rule matches.
type unlessFaulty struct {
	direct nonblocking
	conn   *linkfault.Conn
}

func (d unlessFaulty) write(b []byte) (int, error) {
	if !d.conn.Direct() {
		return 0, nil
	}
	return d.direct.write(b)
}
