// Package cli builds the command tree of pocketmq and runs it. Its subpackages hold the commands:
//
//   - serve runs servers, with the settings that conf makes of flags and config files.
//   - operate manages a running cluster, and sends and reads messages.
//   - transfer makes backups and migrates data.
//   - offline inspects and repairs the directories of stopped servers.
//   - command and format hold what they share.
package cli
