// Command master runs a name server and the master of broker-a on loopback, prints the name server's
// address, and ends with its input. .ci/long builds it from each release.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/pocketmq/pocketmq"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	ctx, tcp := context.Background(), pocketmq.TCP("127.0.0.1")
	names := must(pocketmq.NewNameServer(pocketmq.NameServerConfig{Transport: tcp}))
	must(0, names.Start(ctx))
	master := must(pocketmq.NewBroker(pocketmq.BrokerConfig{
		Name: "broker-a", Dir: os.Args[1], NameServers: []string{names.Addr()}, Transport: tcp, Topics: map[string]int{"T": 1},
	}))
	must(0, master.Start(ctx))
	fmt.Println(names.Addr())
	must(io.Copy(io.Discard, os.Stdin))
	must(0, master.Close())
}
