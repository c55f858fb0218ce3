package watermill_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/watermill"
	"github.com/pocketmq/pocketmq/mqtest"
)

func pubSub(t *testing.T, cfg watermill.SubscriberConfig) (message.Publisher, message.Subscriber) {
	pub, err := watermill.NewPublisher(t.Context(), watermill.PublisherConfig{Cluster: cfg.Cluster})
	require.NoError(t, err)
	sub := watermill.NewSubscriber(cfg)
	t.Cleanup(func() { assert.NoError(t, sub.Close()) })
	return pub, sub
}

func subscribe(t *testing.T, sub message.Subscriber, topic string) <-chan *message.Message {
	messages, err := sub.Subscribe(t.Context(), topic)
	require.NoError(t, err)
	return messages
}

func twoBrokers() pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}}
}

func TestWatermillSuite(t *testing.T) {
	c := mqtest.Run(t, twoBrokers())
	ofGroup := func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
		return pubSub(t, watermill.SubscriberConfig{Cluster: c, Group: group, Configure: func(_ string, cfg *pocketmq.ConsumerConfig) {
			cfg.Timings.OrderlySuspend = 10 * time.Millisecond // the suite calls Nack hundreds of times
		}})
	}
	features := tests.Features{ConsumerGroups: true, GuaranteedOrder: true, Persistent: true}
	tests.TestPubSub(t, features, func(t *testing.T) (message.Publisher, message.Subscriber) { return ofGroup(t, "test") }, ofGroup)
}

func TestSubscribersWithoutAGroupGetEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pub, sub := pubSub(t, watermill.SubscriberConfig{Cluster: mqtest.Run(t, twoBrokers())})
		early := subscribe(t, sub, "T")
		require.NoError(t, pub.Publish("T", message.NewMessage("1", nil), message.NewMessage("2", nil)))
		for _, messages := range []<-chan *message.Message{early, subscribe(t, sub, "T")} {
			(<-messages).Nack()
			for _, want := range []string{"1", "2"} {
				msg := <-messages
				assert.Equal(t, want, msg.UUID)
				msg.Ack()
			}
		}
	})
}

func TestAnyMessageArrivesUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topic = "events.Order placed/é"
		pub, sub := pubSub(t, watermill.SubscriberConfig{Cluster: mqtest.Run(t, twoBrokers()), Group: "a.group"})
		messages := subscribe(t, sub, topic)
		for _, uuid := range []string{"plain", "", "two words"} {
			sent := message.NewMessage(uuid, []byte(uuid))
			sent.Metadata = message.Metadata{"a": "b", "empty": "", "": "x", "TAGS": "reserved", "bytes": "\x01\xff", "_watermill_empty": "no", "_watermill_metadata": "k=v"}
			require.NoError(t, pub.Publish(topic, sent))
			got := <-messages
			assert.True(t, sent.Equals(got), "%q %q %q", got.UUID, got.Metadata, got.Payload)
			got.Ack()
		}
	})
}

func TestOtherClientsShareATopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("foreign"), Properties: map[string]string{"a": "b"}})
		sub := watermill.NewSubscriber(watermill.SubscriberConfig{Group: "g", Configure: func(_ string, cfg *pocketmq.ConsumerConfig) {
			cfg.NameServers, cfg.Transport = c.NameServerAddrs(), c.Transport()
		}})
		defer sub.Close()
		got := <-subscribe(t, sub, "T")
		assert.Equal(t, mqtest.Messages(t, c, "T")[0].MsgID, got.UUID)
		assert.Equal(t, message.Metadata{"a": "b"}, got.Metadata)

		pub, err := watermill.NewPublisher(t.Context(), watermill.PublisherConfig{
			Producer:    pocketmq.ProducerConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport()},
			ShardingKey: func(_ string, msg *message.Message) string { return msg.Metadata.Get("a") },
		})
		require.NoError(t, err)
		defer pub.Close()
		require.NoError(t, pub.Publish("T", got))
		stored := mqtest.Messages(t, c, "T")[1]
		assert.Equal(t, []string{"foreign", "b", "b", got.UUID}, []string{string(stored.Body), stored.Properties["a"], stored.ShardingKey, stored.Keys[0]})
	})
}

func TestDelayComponentSetsTheTimeOfDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pub, sub := pubSub(t, watermill.SubscriberConfig{Cluster: mqtest.Run(t, twoBrokers()), Group: "g"})
		msg, began := message.NewMessage("1", nil), time.Now()
		delay.Message(msg, delay.For(10*time.Minute))
		require.NoError(t, pub.Publish("T", msg))
		<-subscribe(t, sub, "T")
		assert.InDelta(t, 600, time.Since(began).Seconds(), 1)
		msg.Metadata.Set(delay.DelayedUntilKey, "soon")
		require.ErrorIs(t, pub.Publish("T", msg), pocketmq.ErrIllegalMessage)
	})
}

func TestAMessageIsPublishedAgainAfterTheTimeoutMiddleware(t *testing.T) {
	for name, handler := range map[string]message.HandlerFunc{
		"by the router":  message.PassthroughHandler,
		"by PoisonQueue": func(*message.Message) ([]*message.Message, error) { return nil, errors.New("bad") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"in": 1, "out": 1}})
				pub, sub := pubSub(t, watermill.SubscriberConfig{Cluster: c, Group: "g"})
				router, err := message.NewRouter(message.RouterConfig{}, nil)
				require.NoError(t, err)
				poison, err := middleware.PoisonQueue(pub, "out")
				require.NoError(t, err)
				router.AddMiddleware(poison, middleware.Timeout(time.Second))
				router.AddHandler("h", "in", sub, "out", pub, handler)
				go func() { assert.NoError(t, router.Run(t.Context())) }()
				<-router.Running()
				require.NoError(t, pub.Publish("in", message.NewMessage("1", nil), message.NewMessage("2", nil)))
				time.Sleep(3 * time.Second)
				assert.Len(t, mqtest.Messages(t, c, "out"), 2)
				require.NoError(t, router.Close())
			})
		})
	}
}

func TestSendTimeoutLimitsAPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		pub, err := watermill.NewPublisher(t.Context(), watermill.PublisherConfig{Cluster: c, Producer: pocketmq.ProducerConfig{SendTimeout: 2 * time.Second}})
		require.NoError(t, err)
		require.NoError(t, c.Pause("broker-a", 0))
		began := time.Now()
		assert.ErrorIs(t, pub.Publish("T", message.NewMessage("1", nil)), pocketmq.ErrTimeout)
		assert.LessOrEqual(t, time.Since(began), 2*time.Second)
		require.NoError(t, c.Resume("broker-a", 0))
	})
}

func TestMaxReconsumeEndsRedelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, twoBrokers())
		pub, sub := pubSub(t, watermill.SubscriberConfig{Cluster: c, Group: "g", Configure: func(_ string, cfg *pocketmq.ConsumerConfig) { cfg.MaxReconsume = 1 }})
		require.NoError(t, pub.Publish("T", message.NewMessage("bad", nil), message.NewMessage("good", nil)))
		ctx, cancel := context.WithCancel(t.Context())
		abandoned, err := sub.Subscribe(ctx, "T")
		require.NoError(t, err)
		<-abandoned
		cancel() // uses up no attempt
		<-abandoned

		messages := subscribe(t, sub, "T")
		(<-messages).Nack()
		(<-messages).Nack()
		assert.Equal(t, "good", (<-messages).UUID)
		assert.Len(t, mqtest.DeadLetters(t, c, "g--T"), 1)
	})
}

func TestInvalidSubscriptionsAreRefused(t *testing.T) {
	c := mqtest.Run(t, pocketmq.ClusterConfig{})
	for _, configure := range []func(string, *pocketmq.ConsumerConfig){
		func(_ string, cfg *pocketmq.ConsumerConfig) { cfg.BatchSize = 2 },
		func(_ string, cfg *pocketmq.ConsumerConfig) { cfg.ReuseMessages = true },
		func(_ string, cfg *pocketmq.ConsumerConfig) {
			cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })
		},
	} {
		_, err := watermill.NewSubscriber(watermill.SubscriberConfig{Cluster: c, Configure: configure}).Subscribe(t.Context(), "T")
		require.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
	}
	sub := watermill.NewSubscriber(watermill.SubscriberConfig{Cluster: c})
	require.NoError(t, sub.Close())
	_, err := sub.Subscribe(t.Context(), "T")
	require.ErrorIs(t, err, pocketmq.ErrClosed)
}
