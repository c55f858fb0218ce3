package storage

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/internal/text/size"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Err returns why the store refuses writes, as ErrFenced or ErrDiskFull, or nil.
func (s *Storage) Err() error { return withSentinel(s.Store().Err()) }

func withSentinel(err error) error {
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, store.ErrDiskFull):
		return protocol.Tagged(err.Error(), protocol.ErrFenced, err)
	case !errors.Is(err, store.ErrFenced):
		return protocol.Tagged(strings.Replace(err.Error(), "(Config.", "(BrokerConfig.", 1), protocol.ErrDiskFull, err)
	}
	return protocol.Tagged(err.Error(), protocol.ErrDiskFull, protocol.ErrFenced, err)
}

// Refusal describes an error that blocks writes, for producers and the status.
func (s *Storage) Refusal(err error) string {
	full, ok := errors.AsType[*store.DiskFullError](err)
	switch {
	case !ok:
		return err.Error() + "; reads continue"
	case full.Oversized && full.Max > 0:
		return fmt.Sprintf("%s %s: storing, delivering and retrying it takes more than its %s "+
			"(BrokerConfig.MaxBytes); send less at once, or raise the limit", s.cfg.Broker, remark.Oversized, size.MiB(full.Max))
	case full.Oversized:
		return fmt.Sprintf("%s %s: storing, delivering and retrying it takes %s free on %s; "+
			"send less at once, or free disk space", s.cfg.Broker, remark.Oversized, size.MiB(full.Min), full.Dir)
	}
	why := s.hooks.Load().WhyFull()
	text := limitRefusal(full, why)
	if full.Max == 0 {
		text = s.diskRefusal(full, why)
	}
	if why != "" && s.owesReason.Swap(false) { // the store's own line cannot name the holder
		s.cfg.Logger.Error("sends are refused", "reason", text)
	}
	return text
}

// limitRefusal describes a directory that has reached MaxBytes. why is the result of Hooks.WhyFull.
func limitRefusal(full *store.DiskFullError, why string) string {
	if why == "" { // the files that took the room may be deleted by now
		why = fmt.Sprintf("%s takes %s, and %s must stay free: try again, or raise the limit", full.Dir, size.MiB(full.Used), size.MiB(full.Min))
	}
	return fmt.Sprintf("%s (BrokerConfig.MaxBytes is %s)", why, size.MiB(full.Max))
}

// diskRefusal describes a full disk. It begins with other programs' files if consuming cannot free enough, or may be stopped.
func (s *Storage) diskRefusal(full *store.DiskFullError, why string) string {
	st := s.Store()
	at := st.Positions()
	logCoversShortage := st.BytesBetween(at.Min, at.Written) >= full.Min-full.Free
	deliveriesMayWait, _ := st.Deficits()

	figures := fmt.Sprintf("%s free on %s, minimum %s", size.MiB(full.Free), full.Dir, size.MiB(full.Min))
	switch {
	case why == "":
		return fmt.Sprintf("other files leave %s (BrokerConfig.MinFreeBytes): free disk space", figures)
	case deliveriesMayWait || !logCoversShortage:
		return fmt.Sprintf("other files leave %s: free disk space; %s", figures, why)
	}
	return fmt.Sprintf("%s, or free disk space (%s)", why, figures)
}

// WriteError converts the error of a write to a wire error. It reports a lack of space to Hooks.Refused,
// unless the write is too large even for an empty broker.
func (s *Storage) WriteError(err error) error {
	switch {
	case errors.Is(err, store.ErrDiskFull):
		if full, ok := errors.AsType[*store.DiskFullError](err); ok && !full.Oversized {
			s.hooks.Load().Refused()
		}
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s", protocol.RemarkDiskFull, s.Refusal(err))
	case errors.Is(err, store.ErrFenced), errors.Is(err, store.ErrReadOnly):
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s %v; reads continue", protocol.RemarkFenced, err)
	case errors.Is(err, store.ErrNoEpoch):
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s could not begin a log epoch at start, and retries every second; reads continue", s.cfg.Broker)
	case errors.Is(err, store.ErrBehind):
		return protocol.Errorf(protocol.SystemBusy, "%s is busy: %v; reads continue", s.cfg.Broker, err)
	}
	return s.ReadError(err)
}

// ReadError converts the error of a read to a wire error.
func (s *Storage) ReadError(err error) error {
	if errors.Is(err, store.ErrClosed) {
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is closed", s.cfg.Broker)
	}
	return err
}

// CloseError adds ErrHandlersRunning when the user's FreeBytes has not returned.
func CloseError(err error) error {
	if errors.Is(err, store.ErrHookRunning) {
		return errors.Join(err, protocol.ErrHandlersRunning)
	}
	return err
}
