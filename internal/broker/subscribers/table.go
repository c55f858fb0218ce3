package subscribers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// Key names a client.
type Key = protocol.LiteSubscriber

// Wildcard returns the queue whose subscribers get all lite topics of a parent.
func Wildcard(parent string) string { return lite.Queue(parent, "*") }

// Conn is how a client has subscribed.
type Conn struct {
	Session  uint64
	Peer     protocol.Handler
	Settings lite.Group // of its group at that time
}

type client struct {
	Key
	Conn
	claims   map[string]int64 // by queue
	list     *readyList
	attempts map[string]string // the queues of recent deliveries, by attempt ID
	lastPop  time.Time
}

// Table holds the clients of one broker. Safe for concurrent use.
type Table struct {
	wake func(Key)

	mu      sync.Mutex // guards the rest; taken after POP's state and before its waiters
	clients map[Key]*client
	byQueue map[string][]*client
	shared  map[string][]*readyList // of the wildcard groups, by parent
	count   int                     // of subscriptions
}

// New returns an empty Table. wake makes the long polls of a ListOwner read again, and must not block.
func New(wake func(Key)) *Table {
	return &Table{wake: wake, clients: make(map[Key]*client), byQueue: make(map[string][]*client), shared: make(map[string][]*readyList)}
}

// Claim is a client's subscription to a queue.
type Claim struct {
	Key
	Peer  protocol.Handler
	Queue string
	Rank  int64
}

// Change creates a client if necessary, ends claims of any clients, and gives it new ones by queue.
func (t *Table) Change(k Key, conn Conn, ended []Claim, added map[string]int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.clients[k]
	if c == nil {
		c = &client{Key: k, claims: make(map[string]int64), attempts: make(map[string]string)}
		t.clients[k] = c
	}
	changesList := c.list == nil || c.Settings.Wildcard != conn.Settings.Wildcard || c.Settings.Parent != conn.Settings.Parent
	if changesList {
		t.leaveListLocked(c)
		c.list = t.joinListLocked(k, conn.Settings)
	}
	c.Conn = conn
	for _, claim := range ended {
		if holder := t.clients[claim.Key]; holder != nil {
			t.endLocked(holder, claim.Queue)
		}
	}
	for _, queue := range slices.Sorted(maps.Keys(added)) {
		if _, had := c.claims[queue]; !had {
			t.byQueue[queue] = append(t.byQueue[queue], c)
			t.count++
			c.list.mark(queue)
		}
		c.claims[queue] = added[queue]
	}
	t.wake(c.list.owner)
}

// joinListLocked returns the list for a client with the given settings.
func (t *Table) joinListLocked(k Key, settings lite.Group) *readyList {
	owner := ListOwner(k, settings)
	if !settings.Wildcard {
		return newReadyList(owner)
	}
	lists := t.shared[settings.Parent]
	i := slices.IndexFunc(lists, func(l *readyList) bool { return l.owner == owner })
	if i < 0 {
		i = len(lists)
		lists = append(lists, newReadyList(owner))
		t.shared[settings.Parent] = lists
	}
	lists[i].clients++
	return lists[i]
}

// leaveListLocked wakes the polls of a client's list, and deletes a shared one with its last client.
func (t *Table) leaveListLocked(c *client) {
	if c.list == nil {
		return
	}
	t.wake(c.list.owner)
	if !c.Settings.Wildcard {
		return
	}
	c.list.clients--
	parent := c.Settings.Parent
	t.shared[parent] = slices.DeleteFunc(t.shared[parent], func(l *readyList) bool { return l.clients == 0 })
	if len(t.shared[parent]) == 0 {
		delete(t.shared, parent)
	}
}

func (t *Table) endLocked(c *client, queue string) {
	if _, has := c.claims[queue]; !has {
		return
	}
	delete(c.claims, queue)
	delete(c.list.blocked, queue)
	t.count--
	if t.byQueue[queue] = slices.DeleteFunc(t.byQueue[queue], func(o *client) bool { return o == c }); len(t.byQueue[queue]) == 0 {
		delete(t.byQueue, queue)
	}
}

// Remove forgets the matching clients.
func (t *Table) Remove(match func(Key, Conn) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, c := range t.clients {
		if match(k, c.Conn) {
			for queue := range c.claims {
				t.endLocked(c, queue)
			}
			delete(t.clients, k)
			t.leaveListLocked(c)
		}
	}
}

// Status is the state of a client.
type Status struct {
	Conn
	Queues  int
	LastPop time.Time
}

// Status returns false for an unknown client.
func (t *Table) Status(k Key) (s Status, known bool) {
	t.with(k, func(c *client) { s, known = Status{c.Conn, len(c.claims), c.lastPop}, true })
	return s, known
}

// Require fails unless a client has subscribed under its group's present settings.
func (t *Table) Require(k Key, parent string, settings lite.Group) error {
	if s, known := t.Status(k); !known || s.Settings != settings || settings.Parent != parent {
		return protocol.Errorf(protocol.SubscriptionNotExist, "the lite topics of this client of group %s are unknown: send the whole set", k.Group)
	}
	return nil
}

// Queues returns what a client subscribes to, unordered.
func (t *Table) Queues(k Key) (queues []string) {
	t.with(k, func(c *client) { queues = slices.Collect(maps.Keys(c.claims)) })
	return queues
}

// Claims returns the claims to a queue of one group, or for "" of all.
func (t *Table) Claims(group, queue string) (claims []Claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.byQueue[queue] {
		if group == "" || c.Group == group {
			claims = append(claims, Claim{c.Key, c.Peer, queue, c.claims[queue]})
		}
	}
	return claims
}

// Reads reports whether a client of a group gets the messages of a queue.
func (t *Table) Reads(group, queue string) bool {
	ofGroup := func(c *client) bool { return c.Group == group }
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.byQueue[queue], ofGroup) || slices.ContainsFunc(t.byQueue[Wildcard(lite.Topic(queue).Owner())], ofGroup)
}

// HasClients reports whether a group has any client.
func (t *Table) HasClients(group string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.clients {
		if k.Group == group {
			return true
		}
	}
	return false
}

// Len returns the numbers of clients and of their subscriptions.
func (t *Table) Len() (clients, subscriptions int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.clients), t.count
}

// with calls f under the lock if a client is known.
func (t *Table) with(k Key, f func(*client)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.clients[k]; c != nil {
		f(c)
	}
}
