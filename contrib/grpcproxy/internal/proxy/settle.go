package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// handle is a receipt handle: a receipt and the position of its message. Its text has the
// source FromRetry for a message of the group's retry topic, and ends with the name of a lite topic.
// Java: ReceiptHandle.
type handle struct {
	protocol.Ack
	position int64
}

func (h handle) String() string {
	if h.Topic == message.RetryTopic(h.Group) {
		h.Receipt.Source = protocol.FromRetry
	}
	text := h.Receipt.String() + " " + strconv.FormatInt(h.position, 10)
	if _, name, ok := lite.Topic(h.Topic).Split(); ok {
		text += " " + name
	}
	return text
}

// Settle names a delivery that a client acknowledges, postpones or gives up.
type Settle struct{ Group, Topic, LiteTopic, Handle string }

// Ack finishes a message. Here and in the next two methods, the error matches
// protocol.ErrInvalidReceipt if repeating the call cannot help.
func (s *Session) Ack(ctx context.Context, d Settle) error {
	return s.settle(ctx, d, func(h handle) error {
		if end := h.Receipt.PopTime.Add(h.Receipt.Invisible); s.proxy.cfg.Policy.CheckExpiry && !time.Now().Before(end) && !s.leases.holds(h.Ack) {
			return fmt.Errorf("%w: the handle expired at %s; raise or extend the invisible time", protocol.ErrInvalidReceipt, end.UTC().Format(time.RFC3339))
		}
		return s.acknowledge(ctx, h.Ack)
	})
}

// ChangeInvisible makes a message visible after the given time, and returns its new handle.
// With suspend, this delivery uses up no attempt.
func (s *Session) ChangeInvisible(ctx context.Context, d Settle, invisible time.Duration, suspend bool) (next string, _ error) {
	err := s.settle(ctx, d, func(h handle) error {
		change := &protocol.ChangeInvisibleTimeRequest{Ack: h.Ack, Invisible: invisible, Suspend: suspend}
		resp, err := produce.CallMaster(ctx, &s.producer, h.Receipt.BrokerName, change)
		if err == nil {
			h.Receipt = h.Receipt.Changed(resp)
			next = h.String()
		}
		return err
	})
	return next, err
}

// DeadLetter moves a message to its group's dead-letter topic.
func (s *Session) DeadLetter(ctx context.Context, d Settle, reason string) error {
	return s.settle(ctx, d, func(h handle) error {
		broker := h.Receipt.BrokerName
		// A send-back checks no receipt, so a repeated request would store a second dead letter.
		renew := &protocol.ChangeInvisibleTimeRequest{Ack: h.Ack, Invisible: leaseTime, Renew: true}
		if _, err := produce.CallMaster(ctx, &s.producer, broker, renew); err != nil {
			return err
		}
		if err := s.checkPosition(ctx, h); err != nil {
			return err
		}
		if !s.forwarded.peek(d.Handle) { // else only the acknowledgement has failed
			back := &protocol.ConsumerSendMsgBackRequest{Group: d.Group, Topic: lite.Topic(h.Topic).Owner(), Position: h.position, DelayLevel: -1,
				LastError: reason}
			if _, err := produce.CallMaster(ctx, &s.producer, broker, back); err != nil {
				return err
			}
			s.forwarded.put(d.Handle, true)
		}
		_, err := produce.CallMaster(ctx, &s.producer, broker, &protocol.AckMessageRequest{Ack: h.Ack})
		return err
	})
}

// checkPosition requires the client's permission for the record at a handle's position,
// which the receipt does not cover.
func (s *Session) checkPosition(ctx context.Context, h handle) error {
	return s.caller.Authorize(func(c *access.Caller, _ protocol.Request) error {
		return c.RecordAt(h.position, h.Group, func(position int64) ([]byte, error) {
			addr, _ := s.client.MasterAddr(h.Receipt.BrokerName) // it has just responded
			resp, err := client.Call(ctx, s.proxy.own, addr, &protocol.ViewMessageRequest{Position: position})
			if err != nil {
				return nil, err
			}
			return resp.Record, nil
		})
	}, &protocol.AckMessageRequest{Ack: h.Ack})
}

// settle parses and authorizes a handle for call, and ends its renewal.
func (s *Session) settle(ctx context.Context, d Settle, call func(handle) error) error {
	h := handle{Ack: protocol.Ack{Group: d.Group, Topic: d.Topic}}
	err := s.caller.Authorize(access.Consume, &protocol.AckMessageRequest{Ack: h.Ack})
	if err != nil {
		return err
	}
	text := d.Handle
	if at := strings.LastIndexByte(text, ' '); strings.Count(text, " ") == 9 && lite.CheckName(text[at+1:]) == nil {
		text, h.Topic = text[:at], lite.Queue(d.Topic, text[at+1:])
		if d.LiteTopic != "" && h.Topic != lite.Queue(d.Topic, d.LiteTopic) {
			return fmt.Errorf("%w: the handle is not of lite topic %q; pass both as they were received", protocol.ErrInvalidReceipt, truncate.Name(d.LiteTopic))
		}
	}
	if h.Receipt, err = protocol.ParseReceipt(text); err != nil {
		return err
	}
	h.position, err = strconv.ParseInt(text[strings.LastIndexByte(text, ' ')+1:], 10, 64)
	if err != nil || h.position < 0 || strings.Count(text, " ") != 8 {
		return fmt.Errorf("%w: %q is malformed; pass the handle as it was received", protocol.ErrInvalidReceipt, truncate.Name(d.Handle))
	}
	if h.Receipt.Source == protocol.FromRetry {
		h.Topic, h.Receipt.Source = message.RetryTopic(d.Group), protocol.FromTopic
	}
	s.leases.confirm(h.Ack)
	if err = s.findBroker(ctx, d.Topic, h.Receipt.BrokerName); err == nil {
		err = call(h)
	}
	if errors.Is(err, protocol.ErrNoRoute) { // the topic was deleted
		err = fmt.Errorf("%w: %v", protocol.ErrInvalidReceipt, err)
	}
	if err == nil || errors.Is(err, protocol.ErrInvalidReceipt) {
		s.leases.drop(h.Ack)
	}
	return err
}

// findBroker loads the route of a topic. It fails with ErrNoRoute if the broker group is
// neither in it nor down.
func (s *Session) findBroker(ctx context.Context, topic, broker string) error {
	if _, ok := s.client.MasterAddr(broker); ok {
		return nil
	}
	route, _, err := s.client.Refresh(ctx, topic)
	if err == nil && slices.ContainsFunc(route.Brokers, func(b protocol.BrokerData) bool { return b.BrokerName == broker }) {
		return nil
	}
	if absent, err := s.client.AbsentBrokers(ctx, topic); err != nil || slices.Contains(absent, broker) {
		return err
	}
	return fmt.Errorf("%w: topic %s is not on broker %q", protocol.ErrNoRoute, topic, truncate.Name(broker))
}
