package topics

import (
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// MaxQueues limits a topic's queues on one broker, because a client's route state grows
// with them.
const MaxQueues = 65535

// check validates a topic that a user creates or updates.
func (t *Table) check(c protocol.TopicConfig) error {
	if err := checkName(c.Name); err != nil {
		return err
	}
	if err := message.CheckNotSystem(c.Name, t.o.Cluster, t.o.Broker); err != nil {
		return protocol.BadName(err)
	}
	return checkSize(c)
}

// checkSize validates queue counts and permissions. Zeros take a topic out of service.
func checkSize(c protocol.TopicConfig) error {
	if c.ReadQueues < 0 || c.WriteQueues < 0 || c.ReadQueues > MaxQueues || c.WriteQueues > MaxQueues {
		return protocol.Errorf(protocol.InvalidParameter,
			"topic[%s]: %d read and %d write queues; each must be 0 to %d", c.Name, c.ReadQueues, c.WriteQueues, MaxQueues)
	}
	if !c.Perm.Valid() {
		return protocol.Errorf(protocol.InvalidParameter,
			"topic[%s]: permission %d; it is a sum of 4 (read), 2 (write) and 1 (inherit)", c.Name, c.Perm)
	}
	return nil
}

func checkName(name string) error {
	if err := message.ValidateTopic(name); err != nil {
		return protocol.BadName(err)
	}
	return nil
}
