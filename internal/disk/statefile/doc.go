// Package statefile keeps a small piece of state in a file that stays readable after a crash
// at any moment.
//
// A save writes a temporary file and renames it into place. The previous version stays as a
// backup. The content is followed by a line with its checksum:
//
//	{"offsetTable":{"orders@billing":{"0":12}}}
//	#crc32c 1a32c115
//
// Load thus detects a torn, zero-filled or mixed file and uses the backup instead.
//
// Files of one File:
//
//	offsets.json          the last saved version
//	offsets.json.bak      the previous version
//	offsets.json.tmp      being written; ignored and replaced after a crash
//	offsets.json.bak.tmp  the same, for the backup
//
// A large [Journaled] file also has these, until it is compacted:
//
//	offsets.json.journal      the changes since the file was written
//	offsets.json.journal.bak  a second copy of them
//
// A [Table] keeps named values and their data version in a Journaled file.
//
// All changes go through package vfs. There is no locking between processes.
package statefile
