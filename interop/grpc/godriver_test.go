package grpc

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

// goDriver is the Go SDK's driver. It runs in the test's process.
type goDriver struct {
	ctx   context.Context
	write func(fields)

	clients, transactions, received, verdicts sync.Map
}

func load[T any](m *sync.Map, key string) T {
	v, _ := m.Load(key)
	return v.(T)
}

func (g *goDriver) request(q fields) {
	go func() {
		response := fields{"id": q["id"]}
		if err := g.perform(q, response); err != nil {
			response["error"] = err.Error()
		}
		g.write(response)
	}()
}

func (g *goDriver) report(client, ref string, m *rmq.MessageView) {
	f := fields{
		"client": client, "ref": ref, "messageId": m.GetMessageId(), "body": string(m.GetBody()), "n": m.GetProperties()["n"],
		"keys": strings.Join(slices.Sorted(slices.Values(m.GetKeys())), " "), "attempt": fmt.Sprint(m.GetDeliveryAttempt()), "liteTopic": m.GetLiteTopic(),
	}
	for name, value := range map[string]*string{"tag": m.GetTag(), "messageGroup": m.GetMessageGroup()} {
		if value != nil {
			f[name] = *value
		}
	}
	g.write(f)
}

func (g *goDriver) ask(client string, m *rmq.MessageView) bool {
	ref, verdict := rand.Text(), make(chan bool, 1)
	g.verdicts.Store(ref, verdict)
	g.report(client, ref, m)
	select {
	case ok := <-verdict:
		return ok
	case <-g.ctx.Done():
		return false
	}
}

func (g *goDriver) perform(q, response fields) (err error) {
	name, invisible := q["client"], time.Duration(q.int("seconds"))*time.Second
	switch q["op"] {
	case "producer", "simple", "push", "lite-push":
		c, err := g.create(name, q)
		if err != nil {
			return err
		}
		g.clients.Store(name, c)
		return c.Start()
	case "send":
		receipts, err := g.send(load[rmq.Producer](&g.clients, name), q)
		if err == nil {
			response["messageId"], response["recallHandle"] = receipts[0].MessageID, receipts[0].RecallHandle
		}
		return err
	case "recall":
		response["messageId"], err = load[rmq.Producer](&g.clients, name).Recall(g.ctx, q["topic"], q["recallHandle"])
		return err
	case "commit":
		return load[rmq.Transaction](&g.transactions, q["transaction"]).Commit()
	case "rollback":
		return load[rmq.Transaction](&g.transactions, q["transaction"]).RollBack()
	case "receive":
		ms, err := receive(g.ctx, load[rmq.SimpleConsumer](&g.clients, name), int32(q.int("max")), invisible)
		for _, m := range ms {
			ref := rand.Text()
			g.received.Store(ref, m)
			g.report(name, ref, m)
		}
		return err
	case "ack":
		return load[rmq.SimpleConsumer](&g.clients, name).Ack(g.ctx, load[*rmq.MessageView](&g.received, q["ref"]))
	case "change":
		return load[rmq.SimpleConsumer](&g.clients, name).ChangeInvisibleDuration(load[*rmq.MessageView](&g.received, q["ref"]), invisible)
	case "subscribe":
		return load[rmq.LitePushConsumer](&g.clients, name).SubscribeLite(q["liteTopic"])
	case "unsubscribe":
		return load[rmq.LitePushConsumer](&g.clients, name).UnSubscribeLite(q["liteTopic"])
	case "verdict":
		load[chan bool](&g.verdicts, q["ref"]) <- q["ok"] == "true"
		return nil
	case "close":
		return load[sdkClient](&g.clients, name).GracefulStop()
	}
	return errors.New("unknown operation")
}

// receive returns an empty result without an error, as the other SDKs do.
func receive(ctx context.Context, c rmq.SimpleConsumer, most int32, invisible time.Duration) ([]*rmq.MessageView, error) {
	ms, err := c.Receive(ctx, most, invisible)
	if status, ok := rmq.AsErrRpcStatus(err); ok && status.Code == int32(pb.Code_MESSAGE_NOT_FOUND) {
		return nil, nil
	}
	return ms, err
}

func (g *goDriver) create(name string, q fields) (sdkClient, error) {
	cfg := &rmq.Config{Endpoint: q["endpoint"], ConsumerGroup: q["group"], Credentials: &credentials.SessionCredentials{AccessKey: q["key"], AccessSecret: q["secret"]}}
	filters := map[string]*rmq.FilterExpression{q["topic"]: rmq.SUB_ALL}
	if q["sql"] != "" {
		filters[q["topic"]] = rmq.NewFilterExpressionWithType(q["sql"], rmq.SQL92)
	} else if q["tags"] != "" {
		filters[q["topic"]] = rmq.NewFilterExpression(q["tags"])
	}
	switch q["op"] {
	case "producer":
		return rmq.NewProducer(cfg, rmq.WithTopics(q["topic"]), rmq.WithTransactionChecker(&rmq.TransactionChecker{Check: func(m *rmq.MessageView) rmq.TransactionResolution {
			if g.ask(name, m) {
				return rmq.COMMIT
			}
			return rmq.ROLLBACK
		}}))
	case "simple":
		return rmq.NewSimpleConsumer(cfg, rmq.WithSimpleAwaitDuration(5*time.Second), rmq.WithSimpleSubscriptionExpressions(filters))
	}
	listener := rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: func(m *rmq.MessageView) rmq.ConsumerResult {
		if g.ask(name, m) {
			return rmq.SUCCESS
		}
		return rmq.FAILURE
	}})
	if q["op"] == "lite-push" {
		return rmq.NewLitePushConsumer(cfg, rmq.NewLitePushConsumerConfig(q["topic"], 30*time.Second), listener)
	}
	return rmq.NewPushConsumer(cfg, rmq.WithPushSubscriptionExpressions(filters), listener)
}

func (g *goDriver) send(p rmq.Producer, q fields) ([]*rmq.SendReceipt, error) {
	m := &rmq.Message{Topic: q["topic"], Body: []byte(q["body"])}
	for name, value := range q {
		switch name {
		case "tag":
			m.SetTag(value)
		case "keys":
			m.SetKeys(strings.Fields(value)...)
		case "n":
			m.AddProperty(name, value)
		case "messageGroup":
			m.SetMessageGroup(value)
		case "liteTopic":
			m.SetLiteTopic(value)
		case "due":
			m.SetDelayTimestamp(time.UnixMilli(q.int(name)))
		case "priority":
			if err := m.SetPriority(int32(q.int(name))); err != nil {
				return nil, err
			}
		}
	}
	if q["transaction"] == "" {
		return p.Send(g.ctx, m)
	}
	tx := p.BeginTransaction()
	g.transactions.Store(q["transaction"], tx)
	return p.SendWithTransaction(g.ctx, m, tx)
}
