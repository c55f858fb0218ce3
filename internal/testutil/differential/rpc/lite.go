package rpc

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

func (sc *scenario) isLite() bool {
	_, ok := sc.options["lite"]
	return ok
}

func isLite(kind pb.ClientType) bool {
	return kind == pb.ClientType_LITE_PUSH_CONSUMER || kind == pb.ClientType_LITE_SIMPLE_CONSUMER
}

// lite syncs the client's lite topics. By default it adds the name l. It takes "names" for
// lite_topic_set, and "more", which adds that many.
func (c *call) lite() string {
	q := &pb.SyncLiteSubscriptionRequest{Group: c.resource("G"), Topic: c.resource("T"), LiteTopicSet: strings.Split(take(&c.parts[0], "names", "l"), ",")}
	for i := range must(strconv.Atoi(take(&c.parts[0], "more", "0"))) {
		q.LiteTopicSet = append(q.LiteTopicSet, fmt.Sprint("n", i))
	}
	return unary(c, c.stub.SyncLiteSubscription, edited(c, q), nil)
}

// spread sends one message to each of the names that "more" adds. Its argument is their number.
func (c *call) spread() (last string) {
	for i := range must(strconv.Atoi(c.parts[0][0])) {
		last = c.newCall(c.client, []string{fmt.Sprint("lite_topic=n", i)}).send()
	}
	return last
}

// evicted lists the lite topics that the server has told the client to give up, until 3 s from now.
func (c *call) evicted() string {
	var names []string
	for timeout := time.After(3 * time.Second); ; {
		select {
		case name := <-c.stream.evictions:
			names = append(names, name)
		case <-timeout:
			return fmt.Sprint(slices.Sorted(slices.Values(names)))
		}
	}
}

// liteTopicOf returns the lite topic that the client's SDK puts in a request about a received message.
func (c *call) liteTopicOf(id string) *string {
	if !isLite(c.kind) {
		return nil
	}
	return c.message(id).liteTopic
}
