package judge

import (
	"time"

	"github.com/pocketmq/pocketmq"
)

// Solutions is a learner's code. Each New function stands for the start of a process.
type Solutions struct {
	Allocate  func(self string, queues []pocketmq.MessageQueue, members []string) []pocketmq.MessageQueue
	NewPicker func() Picker
	NewBiller func() Biller
	Check     func(db Orders, m *pocketmq.MessageExt) (pocketmq.TransactionState, error)
	NewRouter func() Router
}

// Picker chooses the queue of each send attempt. Its calls are never concurrent.
type Picker interface {
	Pick(queues []pocketmq.MessageQueue, lastBroker string) pocketmq.MessageQueue
	Report(broker string, latency time.Duration, err error)
}

// Biller is the handler of one consumer process. Its calls are never concurrent.
type Biller interface {
	Charge(db Database, m *pocketmq.MessageExt) error
}

// Database is shared by all processes, and survives their crashes. A call that fails has no effect.
type Database interface {
	// Pay takes the money for an order, each time that it is called.
	Pay(order string) error
	// Has reports whether Put has stored a key.
	Has(key string) (bool, error)
	// Put stores a key. Repeating it has no effect.
	Put(key string) error
	// Transaction calls f. The calls that f makes take effect together if it returns nil, and not at
	// all after an error or a crash. Transactions run one at a time.
	Transaction(f func() error) error
}

// TransactionTimeout is the longest time from a message's BornTime to the commit of its order.
// The database rolls a later one back.
const TransactionTimeout = 3 * time.Minute

// Orders is the database in which a producer's local transaction stores an order.
type Orders interface {
	// Committed is false for an order that was rolled back, and for one that may still commit.
	Committed(order string) (bool, error)
}

// Router chooses the queue of each message. Its calls are never concurrent.
type Router interface {
	Route(customer string, queues []Queue) pocketmq.MessageQueue
}

// Queue is a message queue with the progress of its consumer.
type Queue struct {
	pocketmq.MessageQueue
	Next     int64 // the offset that its next message gets
	Consumed int64 // the consumer has finished every offset below this one
}
