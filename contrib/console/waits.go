package console

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/testwait"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/message"
)

// Limits of the queries that wait, or return a whole topic.
const (
	maxWait         = time.Hour
	maxReadMessages = 100_000
	maxReadBytes    = 64 << 20
)

// await runs wait until the parameter timeout ends. Without one it uses mqtest's timeout, and
// diagnose may end it earlier.
func await(ctx context.Context, p *queryParameters, diagnose testwait.Diagnosis, wait func(context.Context) error) error {
	limit := testwait.Timeout
	if text := p.Get("timeout"); text != "" {
		var err error
		if limit, err = time.ParseDuration(text); err != nil || limit <= 0 || limit > maxWait {
			p.refuse("timeout is %q, must be a positive duration of at most 1h, such as 500ms or 1m30s", text)
		}
		diagnose = nil
	}
	if p.err != nil {
		return p.err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ctx, stop := testwait.Watch(ctx, diagnose, nil)
	defer stop()
	err := wait(ctx)
	if err != nil && ctx.Err() != nil {
		return refuse(http.StatusGatewayTimeout, "%v", err)
	}
	return err
}

func (c *Console) allMessages(ctx context.Context, r *http.Request) (messageList, error) {
	return c.readAll(ctx, r, r.PathValue("topic"))
}

func (c *Console) allDeadLetters(ctx context.Context, r *http.Request) (messageList, error) {
	if err := apache.ValidateLongGroup(r.PathValue("group")); err != nil {
		return messageList{}, err
	}
	return c.readAll(ctx, r, message.DLQTopic(r.PathValue("group")))
}

// readAll returns a whole topic, once it has the number of messages in the parameter atLeast.
func (c *Console) readAll(ctx context.Context, r *http.Request, topic string) (messageList, error) {
	p := parameters(r, "atLeast", "timeout")
	n, limit := int(p.number("atLeast", 0, 0, maxReadMessages)), testwait.Limit{Messages: maxReadMessages, Bytes: maxReadBytes}
	list := messageList{Messages: []storedMessage{}}
	err := await(ctx, p, testwait.DiagnoseTopic(c.cluster, topic, n), func(ctx context.Context) (err error) {
		var msgs []*pocketmq.MessageExt
		if n > 0 {
			msgs, err = testwait.WaitMessages(ctx, c.cluster, topic, n, limit)
		} else {
			msgs, err = testwait.Messages(ctx, c.cluster, topic, limit, func(check func() error) {
				if err := check(); err != nil {
					list.Warning = advice.ReplaceGoNames(err.Error())
				}
			})
		}
		for _, m := range msgs {
			list.Messages = append(list.Messages, stored(m, math.MaxInt))
		}
		return err
	})
	return list, err
}

func (c *Console) consumed(ctx context.Context, r *http.Request) (none, error) {
	p, group := parameters(r, "timeout"), r.PathValue("group")
	if err := errors.Join(p.err, apache.ValidateLongGroup(group)); err != nil {
		return none{}, err
	}
	return none{}, await(ctx, p, testwait.DiagnoseGroup(c.cluster, group), func(ctx context.Context) error {
		return testwait.WaitConsumed(ctx, c.cluster, group)
	})
}
