package full_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// fullBodies backs every body. The producer does not compress.
var fullBodies = make([]byte, largestBody)

// fullMessage is what a history knows about a message.
type fullMessage struct {
	size       int
	route      rig.MessageRoute
	timing     messageTiming
	waitsLong  bool           // it has the longest delay, and a lite topic of its own
	failure    handlerFailure // what handlers return for it; "" = nil
	rolledBack bool
}

func (h *fullHistory) drawMessage() fullMessage {
	most := rig.Pick(h.rng, h.mix.Bodies)
	m := fullMessage{size: most - h.rng.IntN(most/2+1), route: rig.Pick(h.rng, h.mix.Routes), timing: rig.Pick(h.rng, h.mix.Timings)}
	isTransaction := m.timing == inTransaction || m.timing == inOpenTransaction
	m.rolledBack = isTransaction && h.rng.IntN(8) == 0
	return m
}

// fill sends until the broker is full. It often stops a group first, so that a backlog stays.
func (h *fullHistory) fill() {
	if h.rng.IntN(3) > 0 {
		h.stopGroup(rig.Pick(h.rng, h.groups))
	}
	h.sendUntilRefused()
}

// sendUntilRefused stops at one and a half times the limit if nothing is refused.
func (h *fullHistory) sendUntilRefused() { h.sendBytes(h.room() * 3 / 2) }

func (h *fullHistory) sendSome() { h.sendBytes(h.rng.Int64N(h.room() / 4)) }

// sendBytes sends messages of the mix until they take about that much log, or a few are refused.
func (h *fullHistory) sendBytes(bytes int64) {
	const batchBytes = 16 << 10
	bytesPerSecond := int64(512 << 10)
	if h.mix.OnDisk {
		bytesPerSecond = h.limit / 8
	}
	if h.limit == 0 { // a larger backlog only takes longer
		bytes = min(bytes, 2*rig.SmallLimit-h.size())
	}
	accepted, refused := 0, 0
	for bytes > 0 && refused < 3 {
		m, count := h.drawMessage(), 1
		if h.mix.Batches && m.timing == atOnce && len(h.mix.Bodies) == 1 {
			count = max(batchBytes/(m.size+recordBytes), 1)
		}
		ok := h.send(m, count)
		for !ok && m.size > 256<<10 { // down to the largest that is accepted
			m.size -= m.size / 8
			ok = h.send(m, count)
		}
		if !ok {
			refused++
			continue
		}
		cost := int64(count * (m.size + recordBytes + h.mix.Keys*indexedKeyBytes))
		accepted += count
		bytes -= cost
		if h.mix.OnDisk || !h.mix.Bursts { // FreeBytes cannot stop a burst as a real disk does
			time.Sleep(time.Duration(cost) * time.Second / time.Duration(bytesPerSecond))
		}
	}
	h.rec.Op("sent %d messages, and %d were refused; the directory has %d KiB", accepted, refused, h.size()>>10)
	h.checkInvariants()
}

// sendFailing sends one message that fails until all faults end.
func (h *fullHistory) sendFailing() {
	m := h.drawMessage()
	m.failure = rig.Pick(h.rng, h.mix.Failures)
	h.rec.Op("send the failing message %+v, accepted: %v", m, h.send(m, 1))
}

// send sends copies of a message in one request, and reports whether the broker has accepted them.
func (h *fullHistory) send(m fullMessage, count int) bool {
	batch := h.expect(m, count)
	var err error
	switch {
	case m.timing == inTransaction || m.timing == inOpenTransaction:
		err = h.sendInTransaction(m, batch[0])
	case count > 1:
		_, err = h.p.SendBatch(h.t.Context(), batch)
	default:
		_, err = h.p.Send(h.t.Context(), batch[0])
	}
	if err == nil {
		return true
	}
	h.forget(batch)
	if canNeverFit := m.size > 256<<10 && errors.Is(err, pocketmq.ErrIllegalMessage); !canNeverFit {
		require.ErrorIs(h.t, err, pocketmq.ErrDiskFull, "send %+v", m)
		h.refusal = err
	}
	return false
}

// sendInTransaction returns nil once the message is prepared, because a check repeats a lost decision.
func (h *fullHistory) sendInTransaction(m fullMessage, msg *pocketmq.Message) error {
	result, err := h.p.SendInTransaction(h.t.Context(), msg, func(context.Context) (pocketmq.TransactionState, error) {
		if m.timing == inOpenTransaction {
			return pocketmq.TransactionUnknown, nil
		}
		return m.decision(), nil
	})
	if result != nil && result.Status == pocketmq.SendOK {
		return nil
	}
	return err
}

func (m fullMessage) decision() pocketmq.TransactionState {
	if m.rolledBack {
		return pocketmq.TransactionRollback
	}
	return pocketmq.TransactionCommit
}

func (h *fullHistory) checkTransaction(_ context.Context, msg *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := h.messages[msg.Flag]
	if m.timing == inOpenTransaction && !h.decides {
		return pocketmq.TransactionUnknown, nil
	}
	return m.decision(), nil
}

func (h *fullHistory) setDecides(decides bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.decides = decides
}

// expect numbers copies of a message, and adds them to the model. That precedes the send,
// because a consumer may be faster than the acknowledgement.
func (h *fullHistory) expect(m fullMessage, count int) (batch []*pocketmq.Message) {
	template := h.build(m)
	h.mu.Lock()
	defer h.mu.Unlock()
	for range count {
		msg := template
		msg.Flag = int32(len(h.messages))
		batch = append(batch, &msg)
		h.messages = append(h.messages, m)
		for _, g := range h.groups {
			if g.kind.reads(m.route) && !m.rolledBack {
				g.owed[msg.Flag] = true
			}
		}
	}
	return batch
}

// forget removes refused messages from the model.
func (h *fullHistory) forget(batch []*pocketmq.Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, msg := range batch {
		for _, g := range h.groups {
			delete(g.owed, msg.Flag)
		}
	}
}

func (h *fullHistory) build(m fullMessage) pocketmq.Message {
	msg := pocketmq.Message{Topic: "T", Body: fullBodies[:m.size]}
	for key := range h.mix.Keys {
		msg.Keys = append(msg.Keys, strconv.FormatInt(int64(key), 36))
	}
	switch {
	case m.route == rig.LightRoute:
		msg.LightQueues = h.lightQueues()
	case m.route == rig.LiteRoute && m.waitsLong:
		msg.LiteTopic = "waits"
	case m.route == rig.LiteRoute:
		msg.LiteTopic = fmt.Sprint("name", h.rng.IntN(h.mix.LiteNames))
	}
	level := 1 + h.rng.IntN(len(fullDelayLevels)-1)
	if m.waitsLong {
		level = len(fullDelayLevels)
	}
	switch m.timing {
	case afterLevel:
		msg.DelayLevel = level
	case afterTimer:
		msg.Delay = fullDelayLevels[level-1] - time.Duration(h.rng.IntN(900))*time.Millisecond
	}
	return msg
}
