package vfs

import "errors"

// Package store exports ErrClosed, and ErrCorrupt as ErrDamaged. Users see these texts.
var (
	// ErrClosed reports a read after [Handles.Close].
	ErrClosed = errors.New("store closed")
	// ErrCorrupt reports stored bytes that differ from those written.
	ErrCorrupt = errors.New("stored data is damaged")
	// ErrLocked reports that another open file holds the lock.
	ErrLocked = errors.New("locked")
)
