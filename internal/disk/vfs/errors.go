package vfs

import (
	"errors"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
)

// Package store exports ErrClosed and ErrInUse, and ErrCorrupt as ErrDamaged. Users see these texts.
var (
	// ErrClosed reports a read after [Handles.Close].
	ErrClosed = errors.New("store closed")
	// ErrCorrupt reports stored bytes that differ from those written.
	ErrCorrupt = errors.New(remark.Corrupt)
	// ErrInUse reports that a directory has another owner.
	ErrInUse = errors.New("directory in use")
	// ErrLocked reports that another open file holds the lock.
	ErrLocked = errors.New("locked")
)
