package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// kv is a key-value store on files, reached without a socket. Neither waits for an fsync.
type kv struct {
	put func(key string, value []byte) error
	get func(key string) ([]byte, error)
}

func pocketmqKV(b *testing.B) kv {
	ctx := context.Background()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Dir: b.TempDir(), CompactedTopics: map[string]int{"kv": 1}})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	table, err := c.StartTable(ctx, pocketmq.TableConfig{Topic: "kv"})
	require.NoError(b, err)
	return kv{
		put: func(key string, value []byte) error { return table.Put(ctx, key, value) },
		get: func(key string) ([]byte, error) { value, _ := table.Get(key); return value, nil },
	}
}

func natsKV(b *testing.B) kv {
	ctx := context.Background()
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: b.TempDir()})
	require.NoError(b, err)
	s.Start()
	b.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	require.True(b, s.ReadyForConnections(time.Minute))
	conn, err := nats.Connect("", nats.InProcessServer(s))
	require.NoError(b, err)
	b.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	require.NoError(b, err)
	bucket, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "kv", Storage: jetstream.FileStorage})
	require.NoError(b, err)
	return kv{
		put: func(key string, value []byte) error { _, err := bucket.Put(ctx, key, value); return err },
		get: func(key string) ([]byte, error) {
			entry, err := bucket.Get(ctx, key)
			if err != nil {
				return nil, err
			}
			return entry.Value(), nil
		},
	}
}

// BenchmarkKeyValue puts and gets 128-byte values of 10,000 keys from one goroutine.
func BenchmarkKeyValue(b *testing.B) {
	const keyCount, operations = 10_000, 50_000
	keys, value := make([]string, keyCount), make([]byte, 128)
	for i := range keys {
		keys[i] = fmt.Sprint("key-", i)
	}
	perSecond := func(operation func(key string) error) float64 {
		began := time.Now()
		for i := range operations {
			if err := operation(keys[i%keyCount]); err != nil {
				b.Fatal(err)
			}
		}
		return operations / time.Since(began).Seconds()
	}
	measure := func(s kv) (puts, gets float64) {
		puts = perSecond(func(key string) error { return s.put(key, value) })
		return puts, perSecond(func(key string) error {
			got, err := s.get(key)
			if err == nil && len(got) != len(value) {
				err = fmt.Errorf("key %s has %d bytes", key, len(got))
			}
			return err
		})
	}
	for b.Loop() {
		ourPuts, ourGets := measure(pocketmqKV(b))
		natsPuts, natsGets := measure(natsKV(b))
		b.ReportMetric(ourPuts, "puts/s")
		b.ReportMetric(ourGets, "gets/s")
		b.ReportMetric(ourPuts/natsPuts, "puts/nats")
		b.ReportMetric(ourGets/natsGets, "gets/nats")
	}
}
