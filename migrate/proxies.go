package migrate

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// In cluster mode, RocketMQ's proxies do not report their consumers to the brokers. They share each
// heartbeat with other proxies through a topic. Java: HeartbeatSyncer.
const (
	heartbeatTopic = "DefaultHeartBeatSyncerTopic"
	// heartbeatExpiry is how long a proxy keeps a consumer without a heartbeat (channelExpiredTimeout).
	heartbeatExpiry = 2 * time.Minute
)

// heartbeat is a record of heartbeatTopic. Java: HeartbeatSyncerData.
type heartbeat struct {
	Group         string `json:"group"`
	Client        string `json:"clientId"`
	Subscriptions []struct {
		Topic string `json:"topic"`
	} `json:"subscriptionDataSet"`
}

// proxied returns the topics of the consumers behind proxies, by consumer group. Names have their namespace.
func (cl *cluster) proxied(ctx context.Context) (map[string][]string, error) {
	var readers []*reader
	for _, b := range cl.brokers {
		for id := range b.otherTopics[heartbeatTopic] {
			recent, err := call(ctx, b, &protocol.SearchOffsetRequest{Topic: heartbeatTopic, QueueID: id, Time: time.Now().Add(-heartbeatExpiry)})
			if err != nil {
				return nil, err
			}
			r, err := queue{b, heartbeatTopic, id}.reader(ctx, recent.Offset)
			if err != nil {
				return nil, err
			}
			readers = append(readers, r)
		}
	}
	latest := make(map[[2]string]heartbeat)
	if err := merge(ctx, readers, func(_ int, rec record) error {
		if time.Since(time.UnixMilli(rec.StoreTime())) > heartbeatExpiry { // a search may return the last one
			return nil
		}
		var h heartbeat
		if err := json.Unmarshal(rec.Body(), &h); err != nil {
			return cl.errorf("%s: read the proxy's heartbeat at offset %d of %s: %w", cl.role, rec.offset, heartbeatTopic, err)
		}
		latest[[2]string{h.Group, h.Client}] = h
		return nil
	}); err != nil {
		return nil, err
	}
	topics := make(map[string][]string)
	for _, h := range latest {
		for _, sub := range h.Subscriptions { // a consumer that has left has none
			topics[h.Group] = append(topics[h.Group], sub.Topic)
		}
	}
	return topics, nil
}
