package main

import (
	"fmt"
	"io"

	"github.com/pocketmq/pocketmq"
)

// environment holds the streams and variables of the process, which tests replace.
type environment struct {
	in          io.Reader
	out, err    io.Writer
	terminal    bool               // in is a terminal, so a command may prompt
	outTerminal bool               // out is a terminal
	vars        map[string]string  // the environment variables
	version     string             // replaces the module version, unless it is empty
	transport   pocketmq.Transport // of the client commands; nil = TCP
}

// Exit codes.
const (
	exitClean    = 0
	exitFailure  = 1
	exitUsage    = 2
	exitFindings = 1 // inspect: action needed
	exitError    = 2 // inspect and version: any failure
)

// exitCodes is the key of the annotation that describes a command's exit codes.
const exitCodes = "exit codes"

// exitStatus is an error that selects the exit code. With a nil err nothing is printed.
type exitStatus struct {
	code int
	err  error
}

func (e exitStatus) Error() string { return fmt.Sprint(e.err) }

func (e exitStatus) Unwrap() error { return e.err }

// usageError is a mistake on the command line or in a config file.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }
