package grpcproxy_test

import (
	"log/slog"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// mistakes lists the logged ones with their topic or group.
func (l *syncLog) mistakes() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range regexp.MustCompile(`level=WARN .* mistake=(\S+ \S+)`).FindAllStringSubmatch(l.text.String(), -1) {
		all = append(all, m[1])
	}
	return all
}

// withWarnings runs a test with the topic T, which has no type, a topic for each of two types, and the group G.
func withWarnings(t *testing.T, strict bool, test func(c *client, log *syncLog)) {
	log := new(syncLog)
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: strict}, grpcproxy.Config{Logger: slog.New(slog.NewTextHandler(log, nil))}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G"}))
		for _, kind := range []pocketmq.MessageType{pocketmq.MessageTypeDelay, pocketmq.MessageTypeTransaction} {
			require.NoError(c, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: string(kind), MessageType: kind}))
		}
		test(c, log)
	})
}

func TestAMistakeIsLoggedOnceOrRefused(t *testing.T) {
	sent := func(c *client, m *pb.Message) bool { return c.trySend(m).Status.Code == pb.Code_OK }
	polled := func(r received) bool { return r.status.Code == pb.Code_MESSAGE_NOT_FOUND }
	for want, served := range map[string]func(c *client) bool{
		"missing-topic topic=U":         func(c *client) bool { return c.route("U").Status.Code == pb.Code_OK },
		"message-type topic=T":          func(c *client) bool { return sent(c, msg("T", "m", inGroup)) },
		"far-delivery-time topic=DELAY": func(c *client) bool { return sent(c, msg("DELAY", "m", after(25*time.Hour))) },
		"short-invisible-time group=G":  func(c *client) bool { return polled(c.receive(invisible(9 * time.Second))) },
		"short-poll group=G":            func(c *client) bool { return polled(c.within(4 * time.Second).receive()) },
		"undeclared-topic topic=TRANSACTION": func(c *client) bool {
			stream, cancel := c.open(producerOf("T"))
			defer cancel()
			must(stream.Recv())
			c.send(msg("TRANSACTION", "m", transactional))
			defer time.AfterFunc(119*time.Second, cancel).Stop()
			require.NoError(c, c.FastForward(c.ctx, 2*time.Minute))
			_, err := stream.Recv()
			return err == nil
		},
	} {
		for mode, strict := range map[string]bool{"default": false, "strict": true} {
			t.Run(want+" "+mode, func(t *testing.T) {
				withWarnings(t, strict, func(c *client, log *syncLog) {
					for _, id := range []string{"first", "second"} {
						c := c.as(id)
						must(c.settings(consumerOf("G", "T")))
						assert.Equal(c, !strict, served(c))
					}
					assert.Equal(c, map[bool][]string{false: {want}}[strict], log.mistakes())
				})
			})
		}
	}
}

// Apache's proxy creates the group in cluster mode, and refuses the consumer in local mode.
func TestAMissingGroupIsCreatedAndLoggedInBothModes(t *testing.T) {
	for mode, strict := range map[string]bool{"default": false, "strict": true} {
		t.Run(mode, func(t *testing.T) {
			withWarnings(t, strict, func(c *client, log *syncLog) {
				for _, id := range []string{"first", "second"} {
					_, err := c.as(id).settings(consumerOf("H", "T"))
					require.NoError(c, err)
				}
				_, err := c.Admin().Group(c.ctx, "H")
				assert.NoError(c, err)
				assert.Equal(c, []string{"missing-group group=H"}, log.mistakes())
			})
		})
	}
}

func TestCorrectClientsCauseNoWarning(t *testing.T) {
	withWarnings(t, false, func(c *client, log *syncLog) {
		p := c.as("producer", "x-mq-language", "GO")
		must(p.settings(producerOf("TRANSACTION")))
		p.send(msg("T", "m"))
		p.send(msg("DELAY", "m", after(24*time.Hour)))
		p.send(msg("TRANSACTION", "m", transactional))
		must(c.settings(consumerOf("G", "T")))
		c.within(8 * time.Second).receiveOne(invisible(10 * time.Second))
		c.receive(renewing, invisible(0))
		assert.Empty(c, log.mistakes())
	})
}

func TestAGoProducerWithoutItsStreamIsLogged(t *testing.T) {
	withWarnings(t, false, func(c *client, log *syncLog) {
		for _, language := range []string{"JAVA", "GO"} { // Java's SDK opens a new stream after 1 s
			p := c.as(language, "x-mq-language", language)
			stream, cancel := p.open(producerOf("TRANSACTION"))
			must(stream.Recv())
			p.send(msg("TRANSACTION", language, transactional))
			cancel()
			synctest.Wait()
			assert.Empty(c, log.mistakes())
			c.is(pb.Code_OK, must(p.stub.Heartbeat(p.ctx, &pb.HeartbeatRequest{})))
		}
		assert.Equal(c, []string{"lost-stream topic=TRANSACTION"}, log.mistakes())
	})
}

// Go's SDK opens its first stream without waiting for a response.
func TestASendThatOvertakesTheFirstStreamIsNotLogged(t *testing.T) {
	withWarnings(t, false, func(c *client, log *syncLog) {
		p := c.as("producer", "x-mq-language", "GO")
		p.send(msg("TRANSACTION", "first", transactional))
		stream, cancel := p.open(producerOf("TRANSACTION"))
		must(stream.Recv())
		c.is(pb.Code_OK, must(p.stub.Heartbeat(p.ctx, &pb.HeartbeatRequest{})))
		assert.Empty(c, log.mistakes())

		cancel()
		synctest.Wait()
		p.send(msg("TRANSACTION", "second", transactional))
		assert.Equal(c, []string{"lost-stream topic=TRANSACTION"}, log.mistakes())
	})
}

// A restarted endpoint has never seen the producer's stream.
func TestAGoProducerThatOpensNoStreamIsLoggedAtItsHeartbeat(t *testing.T) {
	withWarnings(t, false, func(c *client, log *syncLog) {
		p := c.as("producer", "x-mq-language", "GO")
		p.send(msg("TRANSACTION", "m", transactional))
		must(p.stub.Heartbeat(p.ctx, &pb.HeartbeatRequest{}))
		assert.Equal(c, []string{"lost-stream topic=TRANSACTION"}, log.mistakes())
	})
}

// An SDK's deadline is the wait of the endpoint's settings plus 3 s, so it can arrive just below 5 s.
func TestAPushConsumerIsNotWarnedOfTheEndpointsOwnWait(t *testing.T) {
	withWarnings(t, false, func(c *client, log *syncLog) {
		must(c.settings(consumerOf("G", "T")))
		c.within(5*time.Second - time.Millisecond).receive(renewing)
		assert.Empty(c, log.mistakes())
	})
}
