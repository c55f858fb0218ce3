// Command opener starts and closes a cluster with one broker in a directory. .ci/long builds it
// from each release.
package main

import (
	"context"
	"log"
	"os"

	"github.com/pocketmq/pocketmq"
)

func main() {
	c, err := pocketmq.StartCluster(context.Background(), pocketmq.ClusterConfig{Dir: os.Args[1]})
	if err == nil {
		err = c.Close()
	}
	if err != nil {
		log.Fatal(err)
	}
}
