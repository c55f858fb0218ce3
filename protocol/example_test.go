package protocol_test

import (
	"context"
	"fmt"
	"log"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

type loggingTransport struct{ protocol.Transport }

func (t loggingTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	conn, err := t.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(loggingConn{protocol.FromBrokerConn(conn)}), nil
}

type loggingConn struct{ protocol.Conn }

func (c loggingConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if info := q.Info(); info.Code == protocol.CodeSendMessage {
		fmt.Println("send to", info.Topic)
	}
	return c.Conn.Handle(ctx, q)
}

// Alive is optional. It lets clients detect a closed connection before they use it.
func (c loggingConn) Alive() bool {
	a, ok := c.Conn.(interface{ Alive() bool })
	return !ok || a.Alive()
}

// This transport sees every request to a broker, including commands of later versions.
func ExampleAsBrokerConn() {
	ctx := context.Background()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Transport: loggingTransport{pocketmq.InMemory()}, Topics: map[string]int{"orders": 1}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err == nil {
		_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("paid")})
	}
	if err != nil {
		log.Fatal(err)
	}
	// Output: send to orders
}
