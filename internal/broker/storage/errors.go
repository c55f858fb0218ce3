package storage

import (
	"errors"
	"fmt"
	"strings"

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
		return fmt.Sprintf("%s refuses this send, also when it is empty: storing, delivering and retrying it takes more than its %d KiB "+
			"(BrokerConfig.MaxBytes); send less at once, or raise the limit", s.cfg.Broker, full.Max>>10)
	case full.Oversized:
		return fmt.Sprintf("%s refuses this send, also when it is empty: storing, delivering and retrying it takes %s free on %s; "+
			"send less at once, or free disk space", s.cfg.Broker, sizeText(full.Min), full.Dir)
	}
	why := s.hooks.Load().WhyFull()
	if full.Max > 0 {
		use := " to deliver and move its messages"
		if why == "" { // the files that took the room may be deleted by now
			use, why = "", "; try again, or raise the limit"
		}
		return fmt.Sprintf("%s refuses sends: %s takes %d of at most %d KiB (BrokerConfig.MaxBytes), and %d KiB must stay free%s; reads continue%s",
			s.cfg.Broker, full.Dir, full.Used>>10, full.Max>>10, full.Min>>10, use, why)
	}
	minimum := "BrokerConfig.MinFreeBytes"
	if why != "" {
		minimum += ", or the room to deliver the kept messages"
	}
	return fmt.Sprintf("%s refuses sends: %s free on %s, minimum %s (%s); reads continue%s",
		s.cfg.Broker, sizeText(full.Free), full.Dir, sizeText(full.Min), minimum, why)
}

func sizeText(bytes int64) string {
	if bytes < 10<<20 {
		return fmt.Sprintf("%d KiB", bytes>>10)
	}
	return fmt.Sprintf("%d MiB", bytes>>20)
}

// WriteError converts the error of a write to a wire error.
func (s *Storage) WriteError(err error) error {
	switch {
	case errors.Is(err, store.ErrDiskFull):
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
