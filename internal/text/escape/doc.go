// Package escape keeps users' text from controlling a terminal.
package escape
