package produce

import (
	"errors"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// batchLimitFor is how long a lowered batch limit holds. A broker's limit can be raised.
const batchLimitFor = 10 * time.Minute

// loweredLimit is the size of automatic batches for a broker group that has refused a larger one.
type loweredLimit struct {
	bytes int
	until time.Time
}

// batchLimit returns the most bytes of an automatic batch for a broker group.
func (p *Producer) batchLimit(broker string) int {
	if v, ok := p.batchLimits.Load(broker); ok {
		if l := v.(loweredLimit); time.Now().Before(l.until) {
			return l.bytes
		}
	}
	return min(maxBatchBytes, p.cfg.MaxMessageSize)
}

// sendError returns the error of a request to a broker group. A refusal for its size becomes
// ErrMessageTooLarge, and makes later automatic batches smaller.
func (p *Producer) sendError(broker string, q *protocol.SendMessageRequest, err error) error {
	// RocketMQ 5 throws for a batch, which gives SystemError. Java: MessageExtEncoder.encode.
	if e, ok := errors.AsType[*protocol.Error](err); ok && e.Code == protocol.SystemError &&
		(strings.Contains(e.Remark, "message body size exceeded") || strings.Contains(e.Remark, "message size exceeded")) {
		err = protocol.Tagged(err.Error()+"; send less at once, or raise the broker's maxMessageSize", err, protocol.ErrMessageTooLarge)
	}
	if half := len(q.Body) / 2; q.Batch && errors.Is(err, protocol.ErrMessageTooLarge) && half < p.batchLimit(broker) {
		p.batchLimits.Store(broker, loweredLimit{half, time.Now().Add(batchLimitFor)})
	}
	return err
}
