package compact

import "time"

const (
	// copiesPerSentByte is what the cleaner may copy without a pause for each byte of a new message.
	// A pass gains at least a 48th of a limit of up to 1.5 GiB, so this covers all garbage that sends leave there.
	copiesPerSentByte = 48
	// carryRate is the bytes per second, and the burst, that it copies beyond that in small steps.
	carryRate = 512 << 10
	// maxPause follows a larger step.
	maxPause = time.Second
)

// pace spaces the steps of the cleaner at a broker without slaves. Sends must not wait for a pause, so the
// copying that they cause has none. The pauses limit the writes that failing handlers cause at a nearly full broker.
type pace struct {
	sent int64 // at the last step
	// unearned is the bytes that were copied without a pause, and that sends have not made up for. It
	// may reach the size of the log, so that a whole pass needs no pause.
	unearned int64
	paidAt   time.Time // when the other copies would have ended at carryRate
}

// pauseAfter returns the pause after a step that has copied some bytes. sent is the sum of all new messages.
func (p *pace) pauseAfter(now time.Time, copied, sent, logBytes int64) time.Duration {
	p.unearned = max(p.unearned-copiesPerSentByte*(sent-p.sent), 0)
	p.sent = sent
	free := min(copied, max(logBytes-p.unearned, 0))
	p.unearned += free

	cost := min(time.Duration(copied-free)*time.Second/carryRate, maxPause)
	owed := max(p.paidAt.Sub(now), 0) + cost
	p.paidAt = now.Add(owed)
	return max(owed-time.Second, 0)
}
