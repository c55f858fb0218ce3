package grpc

import (
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/interop/internal/chaostest"
)

// underChaos is the part of TestSDKs that needs a cluster for each seed.
func underChaos(t *testing.T, d *driver) {
	if *onApache {
		t.Skip("Apache RocketMQ has no chaos")
	}
	chaostest.Run(t, "gRPC "+d.sdk+" SDK", func(t *testing.T, app chaostest.Case) chaostest.App {
		sc, options := sdkScenario{name: "chaos"}, fields{}
		if app.Ordered {
			sc.group.FIFO, sc.messageType, options["messageGroup"] = true, pocketmq.MessageTypeFIFO, "k"
		} else if app.Transaction {
			sc.messageType, options["transaction"] = pocketmq.MessageTypeTransaction, d.newID()
		}
		r := newRun(t, d, sc, nil)
		p := r.producer()
		for range app.Members {
			r.start("push", nil, nil)
		}
		return chaostest.App{Cluster: r.cluster, Name: r.name, Received: r.bodies, Send: func(body string) error {
			_, err := p.try("send", options.with(fields{"body": body}))
			if err == nil && app.Transaction {
				p.do("commit", options)
			}
			return err
		}}
	})
}
