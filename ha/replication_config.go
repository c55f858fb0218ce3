package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

const (
	// DefaultHeartbeat is the longest time that a side goes without writing. Java:
	// haSendHeartbeatInterval.
	DefaultHeartbeat = 5 * time.Second
	// DefaultHousekeeping is the timeout after which a connection to an unresponsive peer
	// is closed. Java: haHousekeepingInterval.
	DefaultHousekeeping = 20 * time.Second
	// DefaultTransferBytes is the target size of a batch. Java: haTransferBatchSize.
	DefaultTransferBytes = 32 << 10
	// DefaultMaxFrameBytes limits the size of a frame, and therefore of a record.
	DefaultMaxFrameBytes = 64 << 20
	// DefaultConfirmDelay is how long a master waits for new records before it sends the
	// confirmed position in a frame of its own.
	DefaultConfirmDelay = 10 * time.Millisecond
)

// SlavesConfig configures [Slaves]. Zero durations and sizes select the defaults.
type SlavesConfig struct {
	Cluster, Group string // must match the slaves'; up to 255 bytes each
	// InSync gives the master's id and epoch, and the initial in-sync set. Its End is the
	// current end of the log. Report all later writes to [Slaves.Written].
	InSync InSyncConfig
	Log    MasterLog
	// SyncFlush makes the master's own copy of a record count only after [Slaves.Durable].
	// Otherwise it counts after [Slaves.Written].
	SyncFlush bool

	Heartbeat     time.Duration // DefaultHeartbeat; Java: haSendHeartbeatInterval
	Housekeeping  time.Duration // DefaultHousekeeping; Java: haHousekeepingInterval
	ConfirmDelay  time.Duration // DefaultConfirmDelay
	TransferBytes int           // DefaultTransferBytes; Java: haTransferBatchSize
	MaxFrameBytes int           // DefaultMaxFrameBytes

	// OnEvent, if not nil, is called for each event, from the connection's goroutine with
	// no lock held. It delays only that connection. It must not wait for Serve to return.
	OnEvent func(Event)
	// OnConfirmed, if not nil, is called as the confirmed position grows. It may skip
	// values, but always gets the latest. One goroutine calls it, and it may block.
	OnConfirmed func(position int64)
	// OnAck, if not nil, is called after each valid acknowledgement, from the connection's
	// goroutine. It must not block.
	OnAck func()
	// OnAsk, if not nil, is called once for each new request to change the in-sync set; see
	// [Slaves.Asked]. One goroutine calls it, and it must not block for long.
	OnAsk func(Change)
}

func (c *SlavesConfig) withDefaults() {
	c.Heartbeat = cmp.Or(c.Heartbeat, DefaultHeartbeat)
	c.Housekeeping = cmp.Or(c.Housekeeping, DefaultHousekeeping)
	c.ConfirmDelay = cmp.Or(c.ConfirmDelay, DefaultConfirmDelay)
	c.TransferBytes = cmp.Or(c.TransferBytes, DefaultTransferBytes)
	c.MaxFrameBytes = cmp.Or(c.MaxFrameBytes, DefaultMaxFrameBytes)
	if c.OnEvent == nil {
		c.OnEvent = func(Event) {}
	}
}

func (c *SlavesConfig) validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("ha: "+format, args...))
		}
	}
	check(len(c.Cluster) <= maxNameBytes && len(c.Group) <= maxNameBytes, "Cluster and Group must have at most %d bytes, not %d and %d",
		maxNameBytes, len(c.Cluster), len(c.Group))
	check(c.InSync.ID >= 0, "InSync.ID must be 0 or more, not %d", c.InSync.ID)
	check(c.InSync.Epoch >= 0, "InSync.Epoch must be 0 or more, not %d", c.InSync.Epoch)
	check(c.Log != nil, "Log is missing")
	check(c.Heartbeat > 0 && c.ConfirmDelay > 0, "Heartbeat and ConfirmDelay must be positive, not %v and %v", c.Heartbeat, c.ConfirmDelay)
	check(c.Housekeeping > c.Heartbeat, "Housekeeping (%v) must be longer than Heartbeat (%v)", c.Housekeeping, c.Heartbeat)
	check(c.TransferBytes > 0, "TransferBytes must be positive, not %d", c.TransferBytes)
	check(c.MaxFrameBytes >= c.TransferBytes, "MaxFrameBytes (%d) must be at least TransferBytes (%d)", c.MaxFrameBytes, c.TransferBytes)
	return errors.Join(errs...)
}

// DefaultRedial is the longest time between two attempts to reach the master.
const DefaultRedial = 5 * time.Second

// ReceiverConfig configures a [Receiver]. Zero durations and sizes select the defaults.
type ReceiverConfig struct {
	Cluster, Group  string // must match the master's; up to 255 bytes each
	ID, Incarnation int64  // of this replica
	Log             SlaveLog
	Promises        Promises
	// Dial connects to the master at its current address. Its ctx ends when Dial returns,
	// or after Redial.
	Dial func(ctx context.Context) (net.Conn, error)
	// FromLastFile makes an empty log start at the master's last file instead of its
	// oldest. Java: isSyncFromLastFile.
	FromLastFile bool
	// KeepOld makes a slave that is too far behind keep its log and refuse to follow. By
	// default it discards the log and starts again from the master's.
	KeepOld bool
	// LossEpoch is the epoch of the last unclean election that the controller has
	// announced, or 0. Confirmed records from earlier epochs may be truncated; see
	// [GivenUp].
	LossEpoch int64

	Heartbeat     time.Duration // DefaultHeartbeat; Java: haSendHeartbeatInterval
	Housekeeping  time.Duration // DefaultHousekeeping; Java: haHousekeepingInterval
	Redial        time.Duration // DefaultRedial; limits both a dial and the pause between dials
	MaxFrameBytes int           // DefaultMaxFrameBytes

	// OnEvent, if not nil, is called for each event, from the goroutine of Run with no lock
	// held. It delays replication, and must not wait for Run to return.
	OnEvent func(Event)
}

func (c *ReceiverConfig) withDefaults() {
	c.Heartbeat = cmp.Or(c.Heartbeat, DefaultHeartbeat)
	c.Housekeeping = cmp.Or(c.Housekeeping, DefaultHousekeeping)
	c.Redial = cmp.Or(c.Redial, DefaultRedial)
	c.MaxFrameBytes = cmp.Or(c.MaxFrameBytes, DefaultMaxFrameBytes)
	if c.OnEvent == nil {
		c.OnEvent = func(Event) {}
	}
}

func (c *ReceiverConfig) validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("ha: "+format, args...))
		}
	}
	check(len(c.Cluster) <= maxNameBytes && len(c.Group) <= maxNameBytes, "Cluster and Group must have at most %d bytes, not %d and %d",
		maxNameBytes, len(c.Cluster), len(c.Group))
	check(c.ID >= 0, "ID must be 0 or more, not %d", c.ID)
	check(c.Log != nil && c.Promises != nil && c.Dial != nil, "Log, Promises or Dial is missing")
	check(c.Heartbeat > 0 && c.Redial > 0, "Heartbeat and Redial must be positive, not %v and %v", c.Heartbeat, c.Redial)
	check(c.Housekeeping > c.Heartbeat, "Housekeeping (%v) must be longer than Heartbeat (%v)", c.Housekeeping, c.Heartbeat)
	check(c.MaxFrameBytes > 0, "MaxFrameBytes must be positive, not %d", c.MaxFrameBytes)
	return errors.Join(errs...)
}
