package command

import (
	"fmt"
	"io"

	"github.com/pocketmq/pocketmq"
)

// Env holds the streams and variables of the process, which tests replace.
type Env struct {
	In          io.Reader
	Out, Err    io.Writer
	Terminal    bool               // in is a terminal, so a command may prompt
	OutTerminal bool               // out is a terminal
	Vars        map[string]string  // the environment variables
	Version     string             // replaces the module version, unless it is empty
	Transport   pocketmq.Transport // of the client commands; nil = TCP
}

// Exit codes.
const (
	ExitClean    = 0
	ExitFailure  = 1
	ExitUsage    = 2
	ExitFindings = 1 // inspect: action needed
	ExitError    = 2 // inspect and version: any failure
)

// ExitCodes is the key of the annotation that describes a command's exit codes.
const ExitCodes = "exit codes"

// ExitStatus is an error that selects the exit code. With a nil err nothing is printed.
type ExitStatus struct {
	Code int
	Err  error
}

func (e ExitStatus) Error() string { return fmt.Sprint(e.Err) }

func (e ExitStatus) Unwrap() error { return e.Err }

// UsageError is a mistake on the command line or in a config file.
type UsageError struct{ Err error }

func (e UsageError) Error() string { return e.Err.Error() }

func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }
