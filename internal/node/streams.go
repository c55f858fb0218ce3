package node

import (
	"io"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// Stream is data that a client reads in pages.
type Stream struct {
	io.Reader
	PageSize int
	Close    func() // may be nil

	offset int64 // bytes read
}

func (s *Stream) close() {
	if s != nil && s.Close != nil {
		s.Close()
	}
}

// Streams holds the streams of one kind that clients are reading, at most one per session. The zero value is empty.
type Streams struct {
	mu        sync.Mutex // guards bySession; a leaf
	bySession map[uint64]*Stream
}

// swap replaces a session's stream, and returns the former one or nil.
func (s *Streams) swap(session uint64, next *Stream) *Stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	former := s.bySession[session]
	delete(s.bySession, session)
	if next != nil {
		if s.bySession == nil {
			s.bySession = make(map[uint64]*Stream)
		}
		s.bySession[session] = next
	}
	return former
}

// Closed closes the stream of a session that has ended.
func (s *Streams) Closed(session uint64) { s.swap(session, nil).close() }

// Read returns the page at an offset. Offset 0 replaces the session's stream by the one that open
// returns. what names the stream in an error.
func (s *Streams) Read(session *Session, what string, offset int64, open func() (*Stream, error)) (page []byte, last bool, err error) {
	current := s.swap(session.ID, nil) // no other request reads it meanwhile
	defer func() { current.close() }()
	if offset == 0 {
		current.close()
		if current, err = open(); err != nil {
			return nil, false, err
		}
	} else if current == nil || current.offset != offset {
		return nil, false, protocol.Errorf(protocol.SystemError,
			"the %s cannot continue at byte %d, because the connection was lost; start it again", what, offset)
	}
	page = make([]byte, current.PageSize)
	n, err := io.ReadFull(current, page)
	current.offset += int64(n)
	switch err {
	case nil:
		return page, false, session.Register(func() { current = s.swap(session.ID, current) })
	case io.EOF, io.ErrUnexpectedEOF:
		return page[:n], true, nil
	}
	return nil, false, err
}
