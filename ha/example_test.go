package ha_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/ha"
)

// A master replicates to one slave, and acknowledges each append once both have it.
func Example() {
	masterLog, slaveLog := new(sliceLog), new(sliceLog)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	master, err := ha.NewSlaves(ha.SlavesConfig{
		Group: "broker-a", Log: masterLog,
		InSync: ha.InSyncConfig{ID: 0, Acks: ha.AckCount, InSyncReplicas: 2, MaxLag: 15 * time.Second},
	})
	if err != nil {
		log.Fatal(err)
	}
	slave, err := ha.NewReceiver(ha.ReceiverConfig{
		Group: "broker-a", ID: 1, Log: slaveLog, Promises: noElections{},
		Dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
		},
	})
	if err != nil {
		log.Fatal(err)
	}

	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	var running sync.WaitGroup
	running.Go(func() { slave.Run(ctx) })
	running.Go(func() {
		if err := master.Serve(ctx, listener); err != nil {
			log.Fatal(err)
		}
	})

	for _, record := range []string{"one", "two", "three"} {
		position := masterLog.add([]byte(record))
		master.Written(position) // starts sending the record
		if err := master.Wait(ctx, position); err != nil {
			log.Fatal(err)
		}
		fmt.Printf("position %d is acknowledged, and the slave has %s\n", position, slaveLog.all())
	}
	stop()
	running.Wait()
	// Output:
	// position 1 is acknowledged, and the slave has [one]
	// position 2 is acknowledged, and the slave has [one two]
	// position 3 is acknowledged, and the slave has [one two three]
}

// sliceLog is a log in memory. It has no retention, and all its records are of epoch 0.
type sliceLog struct {
	mu        sync.Mutex // guards what follows
	records   [][]byte   // position p is records[p-1]
	confirmed int64
}

func (l *sliceLog) add(record []byte) (position int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, bytes.Clone(record))
	return int64(len(l.records))
}

func (l *sliceLog) all() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.records)
}

// The methods of ha.Log, which both sides use.

func (l *sliceLog) Bounds() (first, end int64) { return 1, int64(len(l.all())) }

func (l *sliceLog) Epochs() []ha.Epoch { return []ha.Epoch{{Number: 0, First: 1}} }

// Read returns one record at a time.
func (l *sliceLog) Read(from int64, _ int) (ha.Batch, error) {
	rest := l.all()[from-1:]
	return ha.Batch{First: from, Records: rest[:min(1, len(rest))]}, nil
}

// The methods of ha.MasterLog.

func (l *sliceLog) Beginning(bool) (position int64, state []byte, err error) { return 1, nil, nil }

func (l *sliceLog) BytesBetween(from, to int64) int64 {
	return int64(len(bytes.Join(l.all()[from:to], nil)))
}

// The methods of ha.SlaveLog.

func (l *sliceLog) Append(_ context.Context, b ha.Batch) error {
	for _, record := range b.Records {
		l.add(record)
	}
	return nil
}

func (l *sliceLog) Confirm(position int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = min(position, int64(len(l.records)))
	return nil
}

func (l *sliceLog) Confirmed() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.confirmed
}

func (l *sliceLog) Cut(_ context.Context, last int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = l.records[:last]
	return nil
}

// Begin gets the position that Beginning has returned, which is always 1.
func (l *sliceLog) Begin(ctx context.Context, _ int64, _ []byte) error { return l.Cut(ctx, 0) }

// noElections is the ha.Promises of a broker group without failover, which stays in epoch 0.
type noElections struct{}

func (noElections) Highest() int64 { return 0 }

func (noElections) Promise(context.Context, int64) error { return errors.ErrUnsupported }
