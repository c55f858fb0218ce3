package client

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// RedialPause is the least time between two dials of one broker by RedialMasters.
const RedialPause = 100 * time.Millisecond

// ExpectReplies registers the client with every master in the cluster of a broker group,
// because an official replier may choose any of them. Only the first use of a cluster
// blocks, for at most wait. Failures are left to the loop and to RedialMasters.
func (c *Client) ExpectReplies(ctx context.Context, brokerName string, wait time.Duration) {
	defer c.RedialMasters()
	b, known := c.addresses.get(brokerName)
	topic := message.ReplyTopic(b.Cluster)
	if _, watched := c.watched.get(topic); watched || !known {
		return
	}
	defer c.Watch(topic)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if _, err := c.Route(ctx, topic); err != nil {
		c.Suspect()
		return
	}
	_ = node.Each(c.unconnectedMasters(), func(addr string) error {
		_, err := c.Broker(ctx, addr)
		return err
	})
}

// RedialMasters dials the known masters that have no session. It does not block.
func (c *Client) RedialMasters() {
	for _, addr := range c.unconnectedMasters() {
		if _, busy := c.redials.LoadOrStore(addr, struct{}{}); busy || !c.begin() {
			continue
		}
		go func() {
			defer c.running.Done()
			defer c.redials.Delete(addr)
			if _, err := c.Broker(c.life, addr); err != nil {
				c.Suspect() // the group may have a new master
			}
			_ = node.Sleep(c.life, RedialPause)
		}()
	}
}

func (c *Client) unconnectedMasters() (addrs []string) {
	for _, b := range c.addresses.all() {
		if addr, ok := b.Addrs[protocol.MasterID]; ok {
			if _, held := c.brokers.held(addr); !held {
				addrs = append(addrs, addr)
			}
		}
	}
	return addrs
}
