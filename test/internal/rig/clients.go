package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
)

func Producer(t testing.TB, c *pocketmq.Cluster, cfg pocketmq.ProducerConfig) *pocketmq.Producer {
	t.Helper()
	p, err := c.StartProducer(context.Background(), cfg)
	require.NoError(t, err)
	return p
}

func Consumer(t testing.TB, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	t.Helper()
	co, err := c.StartConsumer(context.Background(), cfg)
	require.NoError(t, err)
	return co
}

func SimpleConsumer(t testing.TB, c *pocketmq.Cluster, cfg pocketmq.SimpleConsumerConfig) *pocketmq.SimpleConsumer {
	t.Helper()
	cfg.Group = "G"
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = All("T")
	}
	co, err := c.StartSimpleConsumer(t.Context(), cfg)
	require.NoError(t, err)
	return co
}

func StartAdmin(t *testing.T, cfg pocketmq.AdminConfig) *pocketmq.Admin {
	t.Helper()
	a, err := pocketmq.NewAdmin(cfg)
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, a.Close()) })
	return a
}

// All subscribes to everything of these topics.
func All(topics ...string) map[string]pocketmq.Filter {
	subs := make(map[string]pocketmq.Filter)
	for _, topic := range topics {
		subs[topic] = pocketmq.Filter{}
	}
	return subs
}

func Queue(topic, broker string, id int) pocketmq.MessageQueue {
	return pocketmq.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id}
}

// Text is a message whose body is formatted.
func Text(topic, format string, args ...any) *pocketmq.Message {
	return &pocketmq.Message{Topic: topic, Body: fmt.Appendf(nil, format, args...)}
}

// Numbers are the bodies "0" to n-1, sorted as strings.
func Numbers(n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprint(i)
	}
	slices.Sort(out)
	return out
}

// NumbersInOrder are the bodies "0" to n-1 in order.
func NumbersInOrder(n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = strconv.Itoa(i)
	}
	return out
}

// NumberedBodies are the bodies that sendNumbered sends.
func NumberedBodies(first, n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("message %03d", first+i)
	}
	return out
}

// SendNow sends a message and returns its id.
func SendNow(t testing.TB, p *pocketmq.Producer, m *pocketmq.Message) string {
	t.Helper()
	res, err := p.Send(t.Context(), m)
	require.NoError(t, err)
	return res.MsgID
}

func PatientSend(p *pocketmq.Producer, body string) error {
	_, err := p.Send(context.Background(), Text("T", "%s", body))
	return err
}

// OneTry makes one attempt of at most a second.
var OneTry = pocketmq.ProducerConfig{Retries: pocketmq.NoRetries, SendTimeout: time.Second}

// SendNumbers sends n messages to queue 0 of T at broker-a, whose bodies are the numbers
// from from on.
func SendNumbers(t testing.TB, p *pocketmq.Producer, from, n int) {
	t.Helper()
	for i := range n {
		_, err := p.SendTo(t.Context(), Queue("T", "broker-a", 0), Text("T", "%d", from+i))
		require.NoError(t, err)
	}
}

// SendUntilStored sends a number to T until that succeeds.
func SendUntilStored(t testing.TB, p *pocketmq.Producer, n int) {
	t.Helper()
	for range 1000 {
		if _, err := p.SendTo(t.Context(), Queue("T", "broker-a", 0), Text("T", "%d", n)); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("no master accepts messages")
}

// FillT sends n numbers to queue 0 of T, with a producer that has no earlier connection.
func FillT(t *testing.T, c *pocketmq.Cluster, from, n int) {
	p := Producer(t, c, pocketmq.ProducerConfig{})
	SendNumbers(t, p, from, n)
	require.NoError(t, p.Close())
}

// SendConcurrently runs that many senders, and waits for them.
func SendConcurrently(send func(i int)) {
	var wg sync.WaitGroup
	for i := range ConcurrentSenders {
		wg.Go(func() { send(i) })
	}
	wg.Wait()
}

// ConcurrentSenders is enough for the sends of one producer to share requests.
const ConcurrentSenders = 16

// KeyOf returns the credentials of an account of shopACL.
func KeyOf(account string) acl.Credentials { return acl.NewCredentials(account, "s3cr3t-of-"+account) }

// InboxNames returns the names of n light queues, from a number on.
func InboxNames(first, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%%LMQ%%u%04d", first+i))
	}
	return names
}

var ErrTrial = errors.New("the handler's own error")
