package access

import (
	"hash/maphash"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/message"
)

// maxRequests is how many of the latest request messages are remembered, at least.
const maxRequests = 1 << 16

// requestSenders has the accounts that sent the latest request messages. Any account can register
// under a requester's client ID, but none knows a correlation ID before the request is stored.
type requestSenders struct {
	seed         maphash.Seed
	mu           sync.Mutex // guards the maps
	newer, older map[uint64]string
}

// findLocked takes the properties of a request or of its reply.
func (r *requestSenders) findLocked(properties string) (key uint64, account string, found bool) {
	client, _ := message.Property(properties, message.PropReplyToClient)
	id, _ := message.Property(properties, message.PropCorrelationID)
	key = maphash.Comparable(r.seed, [2]string{client, id})
	if account, found = r.newer[key]; !found {
		account, found = r.older[key]
	}
	return key, account, found
}

// NoteRequest records the caller as the sender of a request message, unless that has one. A nil Caller is allowed.
func (c *Caller) NoteRequest(properties string) {
	if c == nil {
		return
	}
	r := &c.policy.store.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	if key, _, found := r.findLocked(properties); !found {
		if r.newer == nil || len(r.newer) == maxRequests {
			r.newer, r.older = make(map[uint64]string), r.newer
		}
		r.newer[key] = c.name
	}
}

// Requesters removes from the clients with a requester's ID those that may not get a reply. account
// returns a client's. If the process does not know the request, the ID must belong to one account.
func Requesters[T any](p *Policy, properties string, clients []T, account func(T) string) []T {
	if p == nil || len(clients) == 0 {
		return clients
	}
	r := &p.store.requests
	r.mu.Lock()
	_, sender, known := r.findLocked(properties)
	r.mu.Unlock()
	other := func(client T) bool { return account(client) != sender }
	if !known {
		sender = account(clients[0])
		if slices.ContainsFunc(clients, other) {
			return nil
		}
	}
	return slices.DeleteFunc(clients, other)
}
