package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/pocketmq/pocketmq"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	benchTopic    = "bench"
	peerWindow    = 4096 // unacknowledged asynchronous sends of the peers
	defaultQueues = 8
	popReceivers  = 4 // goroutines of a SimpleConsumer
)

// broker is one system with one topic on disk, and its client.
type broker struct {
	send    func(body []byte) error
	async   func(body []byte) error
	flush   func() error                // waits for the asynchronous sends
	batch   func(bodies [][]byte) error // nil if the client batches by itself
	consume func(group string, handle func(body []byte)) error
	close   func()
}

// setup is what a workload requires of a broker.
type setup struct {
	dir   string
	fsync bool // before each acknowledgement
	// defaults gives PocketMQ 8 queues and a default ConsumerConfig, instead of one queue and
	// one handler with batches of 32.
	defaults bool
	ordinary bool // see ordinary.go
	// syncBatches makes kfake await each batch, as PocketMQ does, instead of keeping peerWindow records in flight.
	syncBatches bool
}

var systems = map[string]func(setup) (*broker, error){
	"pocketmq":           variant{}.open,
	"pocketmq-tcp":       variant{tcp: true}.open,
	"pocketmq-pop":       variant{pop: true}.open,
	"pocketmq-pop-tcp":   variant{pop: true, tcp: true}.open,
	"pocketmq-reuse":     variant{reuse: true}.open,
	"pocketmq-reuse-tcp": variant{reuse: true, tcp: true}.open,
	"pocketmq-slave":     variant{slave: true}.open,
	"nats":               func(s setup) (*broker, error) { return openJetStream(s, false) },
	"nats-tcp":           func(s setup) (*broker, error) { return openJetStream(s, true) },
	"kfake":              openKfake, // always over TCP
	"kfake-sync": func(s setup) (*broker, error) {
		s.syncBatches = true
		return openKfake(s)
	},
}

func names[V any](m map[string]V) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

// acks waits for asynchronous sends and keeps their first error.
type acks struct {
	pending sync.WaitGroup
	first   sync.Once
	err     error
}

func (a *acks) done(err error) {
	if err != nil {
		a.first.Do(func() { a.err = err })
	}
	a.pending.Done()
}

func (a *acks) wait() error {
	a.pending.Wait()
	return a.err
}

// variant is one way to run PocketMQ.
type variant struct {
	tcp   bool
	pop   bool // consume with a SimpleConsumer; in ordinary workloads, with ConsumerConfig.Pop
	reuse bool // ConsumerConfig.ReuseMessages
	slave bool // wait for a slave in the same process
}

func (v variant) open(s setup) (*broker, error) {
	ctx, group := context.Background(), pocketmq.BrokerGroup{Name: "broker-a"}
	transport, queues := pocketmq.Transport(pocketmq.InMemory()), 1
	if v.tcp {
		transport = pocketmq.TCP("127.0.0.1")
	}
	if v.slave {
		group.Slaves, group.Config.Replication = 1, pocketmq.SyncReplication
	}
	if s.fsync {
		group.Config.Flush = pocketmq.SyncFlush
	}
	if s.defaults {
		queues = defaultQueues
	}
	c, err := pocketmq.StartCluster(ctx,
		pocketmq.ClusterConfig{Dir: s.dir, Transport: transport, Groups: []pocketmq.BrokerGroup{group}, Topics: map[string]int{benchTopic: queues}})
	if err != nil {
		return nil, err
	}
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	var a acks
	var receivers sync.WaitGroup
	acked := func(_ *pocketmq.SendResult, err error) { a.done(err) }
	b := &broker{
		send: func(body []byte) error {
			_, err := p.Send(ctx, &pocketmq.Message{Topic: benchTopic, Body: body})
			return err
		},
		async: func(body []byte) error {
			a.pending.Add(1)
			return p.SendAsync(ctx, &pocketmq.Message{Topic: benchTopic, Body: body}, acked)
		},
		flush: a.wait,
		batch: func(bodies [][]byte) error {
			values, msgs := make([]pocketmq.Message, len(bodies)), make([]*pocketmq.Message, len(bodies))
			for i := range values {
				values[i].Topic, values[i].Body, msgs[i] = benchTopic, bodies[i], &values[i]
			}
			_, err := p.SendBatch(ctx, msgs)
			return err
		},
		consume: func(group string, handle func([]byte)) error {
			topics := map[string]pocketmq.Filter{benchTopic: {}}
			if v.pop && !s.ordinary {
				co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: group, Subscriptions: topics, From: pocketmq.FromFirstOffset})
				for i := 0; i < popReceivers && err == nil; i++ {
					receivers.Go(func() { receive(ctx, co, handle) })
				}
				return err
			}
			cfg := pocketmq.ConsumerConfig{
				Group: group, Subscriptions: topics, From: pocketmq.FromFirstOffset, ReuseMessages: v.reuse, Pop: v.pop,
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					for _, m := range msgs {
						handle(m.Body)
					}
					return nil
				},
			}
			if !s.defaults {
				cfg.Concurrency, cfg.BatchSize = 1, 32
			}
			_, err := c.StartConsumer(ctx, cfg)
			return err
		},
		close: func() {
			_ = c.Close()
			receivers.Wait()
		}, // the directory is deleted next
	}
	if s.ordinary {
		b.sendOrdinary(p, &a)
	}
	return b, nil
}

// receive handles batches of 32 after acknowledging them. It stops at the first error, and
// the workload then reports the missing messages.
func receive(ctx context.Context, co *pocketmq.SimpleConsumer, handle func([]byte)) {
	for {
		msgs, err := co.Receive(ctx, 32, 0)
		if err != nil || co.Ack(ctx, msgs...) != nil {
			return
		}
		for _, m := range msgs {
			handle(m.Body)
		}
	}
}

func openJetStream(set setup, tcp bool) (*broker, error) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT,
		DontListen: !tcp, JetStream: true, StoreDir: set.dir, SyncAlways: set.fsync, NoLog: true, NoSigs: true})
	if err != nil {
		return nil, err
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		return nil, errors.New("NATS did not start")
	}
	url, options := "", []nats.Option{nats.InProcessServer(s)}
	if tcp {
		url, options = s.ClientURL(), nil
	}
	conn, err := nats.Connect(url, options...)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(peerWindow))
	if err != nil {
		return nil, err
	}
	ctx := context.Background()
	cfg := jetstream.StreamConfig{Name: benchTopic}
	if set.ordinary {
		cfg.Subjects = subjects()
	}
	stream, err := js.CreateStream(ctx, cfg)
	b := &broker{
		send: func(body []byte) error {
			_, err := js.Publish(ctx, benchTopic, body)
			return err
		},
		async: func(body []byte) error {
			_, err := js.PublishAsync(benchTopic, body, jetstream.WithStallWait(time.Minute))
			return err
		},
		flush: func() error {
			<-js.PublishAsyncComplete()
			return nil
		},
		consume: func(group string, handle func([]byte)) error {
			c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: group})
			if err == nil {
				_, err = c.Consume(func(m jetstream.Msg) {
					handle(m.Data())
					_ = m.Ack()
				}) // a lost ack only repeats it
			}
			return err
		},
		close: func() {
			conn.Close()
			s.Shutdown()
			s.WaitForShutdown()
		},
	}
	if set.ordinary {
		b.publishOrdinary(js)
	}
	return b, err
}

func openKfake(s setup) (*broker, error) {
	if s.ordinary {
		return nil, errors.New("kfake has no ordinary workloads: use nats or pocketmq")
	}
	options := []kfake.Opt{kfake.NumBrokers(1), kfake.DataDir(s.dir), kfake.SeedTopics(1, benchTopic)}
	if s.fsync {
		options = append(options, kfake.SyncWrites())
	}
	c, err := kfake.NewCluster(options...)
	if err != nil {
		return nil, err
	}
	seeds := kgo.SeedBrokers(c.ListenAddrs()...)
	p, err := kgo.NewClient(seeds, kgo.ProducerLinger(0), kgo.MaxBufferedRecords(peerWindow), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return nil, err
	}
	var a acks
	var readers sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	acked := func(_ *kgo.Record, err error) { a.done(err) }
	var batch func([][]byte) error
	if s.syncBatches {
		batch = func(bodies [][]byte) error {
			records := make([]*kgo.Record, len(bodies))
			for i, body := range bodies {
				records[i] = &kgo.Record{Topic: benchTopic, Value: body}
			}
			return p.ProduceSync(context.Background(), records...).FirstErr()
		}
	}
	return &broker{
		batch: batch,
		send: func(body []byte) error {
			return p.ProduceSync(context.Background(), &kgo.Record{Topic: benchTopic, Value: body}).FirstErr()
		},
		async: func(body []byte) error {
			a.pending.Add(1)
			p.Produce(context.Background(), &kgo.Record{Topic: benchTopic, Value: body}, acked)
			return nil
		},
		flush: a.wait,
		consume: func(group string, handle func([]byte)) error {
			reader, err := kgo.NewClient(seeds, kgo.ConsumerGroup(group), kgo.ConsumeTopics(benchTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
			if err != nil {
				return err
			}
			readers.Go(func() {
				defer reader.Close()
				for ctx.Err() == nil {
					reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { handle(r.Value) })
				}
			})
			return nil
		},
		close: func() {
			stop()
			readers.Wait()
			p.Close()
			c.Close()
		},
	}, nil
}
