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
)

func main() {
	ctx, stop := untilSignal()
	env := &environment{
		in: os.Stdin, out: os.Stdout, err: os.Stderr, terminal: isTerminal(os.Stdin), outTerminal: isTerminal(os.Stdout),
		vars: make(map[string]string), version: buildVersion,
	}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		env.vars[name] = value
	}
	code := run(ctx, env, os.Args[1:])
	stop()
	os.Exit(code)
}

// signalEcho is for how long more signals count as the first one: timeout(1) and others
// signal a process, and then its group.
const signalEcho = 250 * time.Millisecond

// untilSignal returns a context that ends with the first SIGINT, SIGTERM or SIGHUP,
// the last one unless whoever started the program had it ignored, as nohup does. A
// second one, signalEcho later or more, ends the process, as does the first after stop.
// stop waits for the goroutine that listens.
func untilSignal() (ctx context.Context, stop func()) {
	listening, deafen := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(listening)
	signals, over := make(chan os.Signal, 1), make(chan struct{}) // 1: none is lost before it is looked at
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		defer close(over)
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
	return ctx, func() { deafen(); <-over }
}

func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// buildVersion replaces the module version. A release sets it with -ldflags "-X main.buildVersion=v1.2.3".
var buildVersion string
