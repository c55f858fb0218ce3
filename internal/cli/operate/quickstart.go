package operate

import (
	"bytes"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
)

const quickStartHelp = `The container image's tools.sh runs these forms of pocketmq send and consume. They
read JAVA_OPT as mqadmin does, and print the lines of Apache RocketMQ's quick
start. In place of standard input, send takes that example's 1000 messages.`

// QuickStartCommand returns the command behind the image's tools.sh: send and consume, with
// the options, messages and output of RocketMQ's quick start.
func QuickStartCommand(env *command.Env) *cobra.Command {
	cmd := command.Parent("tools", "run the quick start as Apache RocketMQ's image does",
		quickStart(*env, sendCommand, "SendResult [sendStatus=SEND_OK, %s]\n"),
		quickStart(*env, consumeCommand, "Receive New Messages: %s\n"))
	cmd.Long = quickStartHelp
	cmd.Example = "  pocketmq tools -h"
	return cmd
}

func quickStart(env command.Env, newCommand func(*ClientFlags) *cobra.Command, lineFormat string) *cobra.Command {
	env.Out = &lineFormatter{out: env.Out, format: lineFormat}
	f := &ClientFlags{Env: &env, script: "tools"}
	cmd := newCommand(f)
	cmd.Long = quickStartHelp
	cmd.Example = "  pocketmq tools " + cmd.Name() + " -h"
	cmd.PreRunE = func(*cobra.Command, []string) error {
		env.In = quickStartBodies()
		env.Terminal = false
		if err := f.readJavaOptions(conf.NewLaunch(env.Vars)); err != nil {
			return command.UsageError{Err: err}
		}
		return nil
	}
	return cmd
}

func quickStartBodies() io.Reader {
	var lines bytes.Buffer
	for i := range 1000 {
		fmt.Fprintln(&lines, "Hello RocketMQ", i)
	}
	return &lines
}

// lineFormatter prints each complete line with a format.
type lineFormatter struct {
	out     io.Writer
	format  string
	pending []byte // an incomplete line
}

// Write implements io.Writer.
func (w *lineFormatter) Write(p []byte) (int, error) {
	w.pending = append(w.pending, p...)
	for {
		line, rest, complete := bytes.Cut(w.pending, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		w.pending = rest
		if _, err := fmt.Fprintf(w.out, w.format, line); err != nil {
			return 0, err
		}
	}
}
