package rpc

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"
)

// client is a producer or consumer of a scenario.
type client struct {
	id     string
	kind   pb.ClientType
	stream *stream // nil unless it is open
}

// stream is a telemetry stream. No scenario fills its channels.
type stream struct {
	pb.MessagingService_TelemetryClient
	settings  chan *pb.TelemetryCommand
	checks    chan *pb.RecoverOrphanedTransactionCommand
	evictions chan string
	ended     chan error
}

var kinds = map[string]pb.ClientType{
	"p": pb.ClientType_PRODUCER, "q": pb.ClientType_PRODUCER, "c": pb.ClientType_SIMPLE_CONSUMER, "d": pb.ClientType_SIMPLE_CONSUMER,
	"x": pb.ClientType_PUSH_CONSUMER, "y": pb.ClientType_PUSH_CONSUMER,
	"k": pb.ClientType_LITE_PUSH_CONSUMER, "l": pb.ClientType_LITE_PUSH_CONSUMER, "s": pb.ClientType_LITE_SIMPLE_CONSUMER,
}

func (r *run) clientOf(name string) (*client, error) {
	if cl := r.clients[name]; cl != nil {
		return cl, nil
	}
	cl := &client{id: r.unique(name), kind: kinds[name]}
	r.clients[name] = cl
	if cl.kind != pb.ClientType_CLIENT_TYPE_UNSPECIFIED {
		if outcome := r.newCall(cl, nil).settings(); !strings.HasPrefix(outcome, "OK") {
			return nil, fmt.Errorf("the settings of client %s: %s", name, outcome)
		}
	}
	return cl, nil
}

// settings sends settings on the client's stream, which it opens if necessary. The argument "as"
// names the client whose kind it takes.
func (c *call) settings() string {
	args := c.parts[0]
	if like := take(&args, "as", ""); like != "" {
		c.kind = kinds[like]
	}
	set := &pb.Settings{ClientType: new(c.kind), AccessPoint: c.server.Endpoint,
		RequestTimeout: durationpb.New(3 * time.Second), UserAgent: &pb.UA{Language: pb.Language_JAVA, Version: "5.2.2"}}
	switch c.kind {
	case pb.ClientType_CLIENT_TYPE_UNSPECIFIED:
		edit(args, set)
	case pb.ClientType_PRODUCER:
		publishing := &pb.Publishing{Topics: []*pb.Resource{c.resource("T")}}
		set.PubSub = &pb.Settings_Publishing{Publishing: publishing}
		edit(args, set, publishing)
	default:
		entry := &pb.SubscriptionEntry{Topic: c.resource("T"), Expression: filterOf(&args)}
		subscription := &pb.Subscription{Group: c.resource("G"), Subscriptions: []*pb.SubscriptionEntry{entry}}
		set.PubSub = &pb.Settings_Subscription{Subscription: subscription}
		edit(args, set, subscription, entry)
	}
	if c.stream == nil {
		if err := c.open(); err != nil {
			return failure(err)
		}
	}
	_ = c.stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: set}}) // the reader reports the cause
	select {
	case reply := <-c.stream.settings:
		return code(reply.Status) + describeSettings(reply.GetSettings())
	case err := <-c.stream.ended:
		c.stream = nil
		return failure(err)
	case <-time.After(patience):
		return "no response"
	}
}

func (c *call) open() error {
	telemetry, err := c.stub.Telemetry(c.ctx)
	if err != nil {
		return err
	}
	st := &stream{telemetry, make(chan *pb.TelemetryCommand, 64), make(chan *pb.RecoverOrphanedTransactionCommand, 64),
		make(chan string, 64), make(chan error, 1)}
	c.stream = st
	c.readers.Go(func() {
		for {
			switch command, err := st.Recv(); {
			case err != nil:
				st.ended <- err
				return
			case command.GetSettings() != nil:
				st.settings <- command
			case command.GetNotifyUnsubscribeLiteCommand() != nil:
				st.evictions <- command.GetNotifyUnsubscribeLiteCommand().LiteTopic
			case command.GetRecoverOrphanedTransactionCommand() != nil:
				st.checks <- command.GetRecoverOrphanedTransactionCommand()
			}
		}
	})
	return nil
}

// closeStream ends the client's side of its stream, and waits for the server's.
func (c *call) closeStream() string {
	st := c.stream
	c.stream = nil
	_ = st.CloseSend() // it returns no error
	select {
	case err := <-st.ended:
		if errors.Is(err, io.EOF) {
			return "closed"
		}
		return failure(err)
	case <-time.After(patience):
		return "no response"
	}
}

// check waits for a transaction check, by default for longer than any mode takes. It sends heartbeats meanwhile.
func (c *call) check() string {
	timeout := time.After(must(time.ParseDuration(take(&c.parts[0], "within", "130s"))))
	for {
		select {
		case check := <-c.stream.checks:
			id := check.Message.GetSystemProperties().GetMessageId()
			c.latest = strings.TrimSuffix(id, c.unique(""))
			c.message(id).transactionID = check.TransactionId
			return "transaction=" + check.TransactionId + " " + c.describe(check.Message)
		case <-time.After(10 * time.Second):
			c.heartbeat()
		case <-timeout:
			return "none"
		}
	}
}
