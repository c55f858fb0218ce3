//go:build linux

// Command probe runs one scenario on an embedded queue, and prints what it cost this process.
// bench/footprint/run builds and runs it. A build tag selects the queue, so that only one is linked.
package main

import (
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	smallBody = 128
	largeBody = 250_000

	// settleTime lets the queue save its offsets and checkpoints.
	settleTime = 12 * time.Second
	// finishedBeforeKill is the number of messages that workAndKill handles.
	finishedBeforeKill = 160
)

// flushMode says whether each send waits for its fsync.
type flushMode bool

const (
	synced   flushMode = true
	unsynced flushMode = false
)

var scenarios = map[string]func(dir string){
	"idle":      idle,
	"paced":     paced,
	"fill":      fillAndClose,
	"fill-kill": fillAndKill,
	"first":     firstMessage,
	"backlog":   backlog,
	"work-kill": workAndKill,
	"repeats":   repeats,
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: probe SCENARIO DIR")
	}
	scenario, ok := scenarios[os.Args[1]]
	if !ok {
		log.Fatalf("unknown scenario %q", os.Args[1])
	}
	scenario(os.Args[2])
}

// idle measures a minute without traffic, after ten messages were sent and consumed.
func idle(dir string) {
	q := open(dir, synced)
	defer q.close()
	var handled counter
	q.consume(handled.add)
	printFiles("empty", dir)
	for range 10 {
		q.send(randomBody(smallBody))
	}
	handled.await(10)
	time.Sleep(settleTime)
	printFiles("after 10 messages", dir)

	used := measure(func() { time.Sleep(time.Minute) })
	figure("idle goroutines", float64(runtime.NumGoroutine()), "")
	figure("idle RSS", memoryMiB("VmRSS"), "MiB")
	figure("idle RSS, anonymous", memoryMiB("RssAnon"), "MiB")
	figure("idle open files", float64(openFiles()), "")
	figure("idle voluntary context switches", used.switches, "per min")
	figure("idle CPU", used.cpuMillis, "ms per min")
	figure("idle disk writes", used.writtenBytes, "bytes per min")
}

// paced sends and consumes one message per second for a minute.
func paced(dir string) {
	const messages = 60
	q := open(dir, synced)
	defer q.close()
	q.consume(func() {})
	body := randomBody(smallBody)
	q.send(body)
	time.Sleep(settleTime)
	used := measure(func() {
		for range messages {
			q.send(body)
			time.Sleep(time.Second)
		}
	})
	figure("paced disk writes", used.writtenBytes/messages, "bytes per message")
}

func fillAndClose(dir string) {
	storeMillion(dir).close()
}

func fillAndKill(dir string) {
	storeMillion(dir)
	kill()
}

func storeMillion(dir string) queue {
	q := open(dir, unsynced)
	q.fill(1_000_000, randomBody(smallBody))
	return q
}

// firstMessage prints the CPU milliseconds until one send is acknowledged and one message is delivered.
func firstMessage(dir string) {
	q := open(dir, synced)
	q.send(randomBody(smallBody))
	delivered := make(chan usage)
	q.consume(func() { delivered <- sample() })
	fmt.Printf("%.0f\n", (<-delivered).cpuMillis)
}

// backlog sends large messages, and consumes them with a handler that stalls until the prefetch is full.
func backlog(dir string) {
	const messages = 2000
	q := open(dir, unsynced)
	defer q.close()
	body := randomBody(largeBody)
	for range messages {
		q.send(body)
	}
	figure("peak RSS, backlog sent", memoryMiB("VmHWM"), "MiB")

	var handled counter
	resume := time.Now().Add(5 * time.Second)
	q.consume(func() {
		time.Sleep(time.Until(resume))
		handled.add()
	})
	handled.await(messages)
	figure("peak RSS, backlog consumed", memoryMiB("VmHWM"), "MiB")
}

// workAndKill handles 20 messages per second, and kills the process a second after the last.
func workAndKill(dir string) {
	q := open(dir, synced)
	var handled counter
	q.consume(handled.add)
	for range finishedBeforeKill {
		q.send(randomBody(smallBody))
		time.Sleep(50 * time.Millisecond)
	}
	handled.await(finishedBeforeKill)
	time.Sleep(time.Second)
	kill()
}

// repeats counts the redeliveries after workAndKill.
func repeats(dir string) {
	q := open(dir, synced)
	defer q.close()
	var handled counter
	q.consume(handled.add)
	time.Sleep(35 * time.Second) // JetStream redelivers after 30 s
	figure("finished messages repeated after a kill", float64(handled.Load()), fmt.Sprint("of ", finishedBeforeKill))
}

type counter struct{ atomic.Int64 }

func (c *counter) add() {
	c.Add(1)
}

func (c *counter) await(n int64) {
	for c.Load() < n {
		time.Sleep(10 * time.Millisecond)
	}
}

// randomBody returns a body that does not compress.
func randomBody(size int) []byte {
	body := make([]byte, size)
	_, err := rand.Read(body)
	check(err)
	return body
}

func kill() {
	check(syscall.Kill(os.Getpid(), syscall.SIGKILL))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
