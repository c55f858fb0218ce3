package consume

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ConsumeDirectly calls the handler with one stored record, concurrently with the workers, and
// returns the result. The message is not committed, sent back or counted. If ctx ends first, it
// returns ctx's error and the handler continues; Close and Shutdown wait for it.
//
// It returns a SystemError for an undecodable record, a polled consumer, or one that is not
// running. Java: ConsumeMessageService.consumeMessageDirectly.
func (c *Consumer) ConsumeDirectly(ctx context.Context, record []byte, broker string) (*protocol.ConsumeMessageDirectlyResponse, error) {
	r := c.run.Load()
	switch {
	case c.cfg.Polled:
		return nil, protocol.Errorf(protocol.SystemError, "consumer %s of group %s has no handler: the application polls it for messages",
			c.cfg.ClientID, c.cfg.Group)
	case r == nil:
		return nil, c.notRunning()
	}
	done := make(chan directResult, 1) // the handler must not block after ctx has ended
	if !r.tasks.spawnHandler(func() { r.workers.consumeDirectly(record, broker, done) }) {
		return nil, c.notRunning()
	}
	select {
	case d := <-done:
		return d.resp, d.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *Consumer) notRunning() error {
	return protocol.Errorf(protocol.SystemError, "consumer %s of group %s is not running", c.cfg.ClientID, c.cfg.Group)
}

// directResult is the result of consumeDirectly.
type directResult struct {
	resp *protocol.ConsumeMessageDirectlyResponse
	err  error
}

// consumeDirectly calls the handler with one record and sends the result to done, even after a
// panic or runtime.Goexit.
func (wp *workerPool) consumeDirectly(record []byte, broker string, done chan<- directResult) {
	var m *message.Ext
	view, err := message.ParseView(record)
	if err == nil {
		m, err = wp.cfg.codec.DecodeExt(record, broker, string(view.Topic()))
	}
	if err != nil {
		done <- directResult{err: protocol.Errorf(protocol.SystemError, "the stored record does not decode: %v", err)}
		return
	}
	began := time.Now()
	resp := &protocol.ConsumeMessageDirectlyResponse{
		Result: protocol.ConsumeException, Remark: errGoexit.Error(), Orderly: wp.cfg.Orderly, AutoCommit: true,
	}
	defer func() {
		if v := recover(); v != nil {
			resp.Remark = fmt.Sprintf("the handler panicked: %v", v)
			wp.log.Error("consumer handler panicked", "queue", m.Queue, "offset", m.QueueOffset, "panic", v, "stack", string(debug.Stack()))
		}
		resp.Spent = time.Since(began)
		done <- directResult{resp: resp}
	}()
	if wp.cfg.Handler != nil {
		err = wp.cfg.Handler(wp.tasks.handlerCtx, []*message.Ext{m})
	}
	if judge(err, 1).done == 1 {
		resp.Result, resp.Remark = protocol.ConsumeSuccess, ""
		return
	}
	resp.Result, resp.Remark = protocol.ConsumeLater, err.Error()
}
