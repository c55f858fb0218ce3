// Package vfs is the file-system layer of a server. It creates, syncs, renames and removes
// files, and it can simulate a slow or full disk and a power loss.
//
//   - [FS] performs every change, so that its [Tracker] knows what is not yet durable.
//   - [Faults] delays or fails writes and syncs.
//   - [Handles] limits the files that are open for reading.
//   - [Lock] gives one process exclusive use of a directory.
//   - [Series] holds the numbered files that a store derives from its log.
//
// The operations use real files. Reads bypass the package unless they need [Handles].
package vfs
