// Command pocketmq runs name servers and brokers for RocketMQ clients, operates
// PocketMQ and RocketMQ clusters, and inspects and repairs data directories.
//
//	pocketmq serve [-c FILE]         run name servers and brokers over TCP
//	pocketmq demo                    run a cluster with traffic and the web console
//	pocketmq topic|group|broker ...  inspect and manage a running cluster
//	pocketmq send|consume|query ...  send, read and find messages
//	pocketmq migrate|export|import   move data to another cluster, or through JSON Lines
//	pocketmq inspect DIR             verify or repair the data of stopped servers
//	pocketmq backup DIR              copy the data of a running cluster
//	pocketmq version                 print the program and protocol versions
//	pocketmq help [COMMAND]
package main

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func main() {
	ctx, stop := untilSignal()
	env := &command.Env{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Terminal: isTerminal(os.Stdin), OutTerminal: isTerminal(os.Stdout),
		Vars: make(map[string]string), Version: buildVersion,
	}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		env.Vars[name] = value
	}
	code := cli.Run(ctx, env, os.Args[1:])
	stop()
	os.Exit(code)
}

// signalEcho is how long further signals count as the first: timeout(1) and others signal a
// process, and then its group.
const signalEcho = 250 * time.Millisecond

// untilSignal returns a context that ends with the first SIGINT, SIGTERM or SIGHUP. An ignored
// SIGHUP, as under nohup, stays ignored. A signal after signalEcho or after stop ends the process.
// stop waits for the listening goroutine.
func untilSignal() (ctx context.Context, stop func()) {
	listening, stopListening := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(listening)
	signals, done := make(chan os.Signal, 1), make(chan struct{}) // buffered, so that no signal is lost
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		defer close(done)
		select {
		case <-signals:
		case <-ctx.Done():
		}
		cancel()
		select {
		case <-time.After(signalEcho):
		case <-listening.Done():
		}
		signal.Stop(signals)
	}()
	return ctx, func() {
		stopListening()
		<-done
	}
}

func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// buildVersion replaces the module version. A release sets it with -ldflags "-X main.buildVersion=v1.2.3".
var buildVersion string
