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
	if full, ok := errors.AsType[*store.DiskFullError](err); ok && full.Max > 0 {
		return fmt.Sprintf("%s refuses sends: %s takes %d of at most %d KiB (BrokerConfig.MaxBytes), and %d KiB must stay free; reads continue%s",
			s.cfg.Broker, full.Dir, full.Used>>10, full.Max>>10, full.Min>>10, s.hooks.Load().WhyFull())
	} else if ok {
		minimum, why := "BrokerConfig.MinFreeBytes", s.hooks.Load().WhyFull()
		if why != "" && s.cfg.MinFreeBytes == 0 && s.cfg.FreeBytes == nil { // only the default has a pledge
			minimum += ", and room to move the kept messages"
		}
		return fmt.Sprintf("%s refuses sends: %d MiB free on %s, minimum %d MiB (%s); reads continue%s",
			s.cfg.Broker, full.Free>>20, full.Dir, full.Min>>20, minimum, why)
	}
	return err.Error() + "; reads continue"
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
