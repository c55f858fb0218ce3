// Package command has what all commands share: their environment, exit codes, arguments and help.
package command
