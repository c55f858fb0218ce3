// Package backup carries the files of a backup from running brokers to a directory.
//
// A [Stream] is one line of JSON, the [Manifest], followed by the contents of the files. The
// same bytes go to a [Writer] in this process, or over the wire to the command pocketmq backup.
// docs/internals/backup.md explains why the result is consistent.
package backup
