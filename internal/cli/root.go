package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/offline"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
	"github.com/pocketmq/pocketmq/internal/cli/serve"
	"github.com/pocketmq/pocketmq/internal/cli/transfer"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

func Root(env *command.Env) *cobra.Command {
	root := command.Parent("pocketmq", "",
		serve.Command(env), serve.DemoCommand(env), offline.InspectCommand(env), transfer.BackupCommand(env), versionCommand(env),
		operate.TopicCommand(env), operate.GroupCommand(env), operate.SubscriptionCommand(env), operate.BrokerCommand(env), operate.AccountCommand(env),
		operate.SendCommand(env), operate.ConsumeCommand(env), operate.QueryCommand(env),
		transfer.MigrateCommand(env), transfer.ExportCommand(env), transfer.ImportCommand(env),
		serve.NameServerScript(env), serve.BrokerScript(env), serve.ProxyScript(env), operate.MQAdminCommand(env), operate.QuickStartCommand(env))
	root.Long = "Flags take one dash or two: -dir and --dir are the same."
	root.Example = `  pocketmq serve
  pocketmq demo
  pocketmq send orders hello
  pocketmq consume orders
  pocketmq inspect ./data/broker-a-0
  pocketmq help serve`
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	root.PersistentFlags().BoolP("help", "h", false, "show this help")
	root.SetFlagErrorFunc(flagError)
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		if !command.IsMistyped(cmd) {
			command.PrintHelp(env.Out, cmd)
		}
	})
	root.SetHelpCommand(helpCommand(env))
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Short, cmd.Long = "print a shell completion script", "Prints a script that completes commands, flags, and the names of topics and groups."
			cmd.Example = "  pocketmq completion bash"
			cmd.Args = cobra.ArbitraryArgs
			cmd.RunE = command.Missing
		}
	}
	return root
}

func helpCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "show help for a command", Example: "  pocketmq help inspect",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
			if parent, _, err := cmd.Root().Find(args); err == nil {
				for _, c := range command.Visible(parent) {
					names = append(names, c.Name())
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			subject, rest, err := cmd.Root().Find(args)
			if err != nil {
				return command.UsageError{Err: err}
			}
			if len(rest) > 0 && subject.HasSubCommands() {
				return command.Missing(subject, rest)
			}
			command.PrintHelp(env.Out, subject)
			return nil
		},
	}
}

// Run is the program without its process. It returns the exit code.
func Run(ctx context.Context, env *command.Env, args []string) int {
	ctx = format.WithHostNames(ctx, args)
	root := Root(env)
	if len(args) > 0 && (args[0] == "-version" || args[0] == "--version") {
		args = append([]string{"version"}, args[1:]...)
	}
	root.SetArgs(NormalizeFlags(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil && command.IsMistyped(cmd) {
		err = command.Missing(cmd, cmd.Flags().Args())
	}
	if err == nil {
		return command.ExitClean
	}
	code, hint := command.ExitFailure, ""
	if status, ok := errors.AsType[command.ExitStatus](err); ok {
		code, err = status.Code, status.Err
	} else if _, ok := errors.AsType[command.UsageError](err); ok {
		code, hint = command.ExitUsage, fmt.Sprintf(" (see %s -h)", cmd.CommandPath())
	}
	if err != nil { // the text may come from a server
		fmt.Fprintf(env.Err, "%s: %s%s\n", cmd.CommandPath(), format.Plain(truncate.Message(advice.ReplaceGoNames(err.Error()))), hint)
	}
	return code
}

// NormalizeFlags rewrites the spellings of Go's flag package for pflag: -dir becomes --dir,
// and --h becomes -h. Values of flags and arguments after -- stay unchanged.
func NormalizeFlags(root *cobra.Command, args []string) []string {
	out := append([]string{}, args...) // with nil, cobra would read os.Args
	cmd, words := root, out
	if len(args) > 1 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		words = out[1 : len(out)-1] // the last one is incomplete
	}
	for i := 0; i < len(words) && words[i] != "--"; i++ {
		word := words[i]
		if len(word) < 2 || word[0] != '-' {
			if j := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == word || c.HasAlias(word) }); j >= 0 {
				cmd = cmd.Commands()[j]
			}
			continue
		}
		word = strings.TrimPrefix(word[1:], "-")
		name, _, hasValue := strings.Cut(word, "=")
		flag := cmd.Flag(name)
		words[i] = "--" + word
		if len(name) == 1 {
			words[i] = "-" + word
			flag = cmp.Or(cmd.LocalFlags().ShorthandLookup(name), cmd.InheritedFlags().ShorthandLookup(name))
		}
		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			i++
		}
	}
	return out
}

// flagError words pflag's errors as Go's flag package does.
func flagError(_ *cobra.Command, err error) error {
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return command.Usagef("flag provided but not defined: -%s", e.GetSpecifiedName())
	}
	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		return command.Usagef("flag needs an argument: -%s", e.GetSpecifiedName())
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return command.Usagef("invalid value %q for flag -%s: %w", e.GetValue(), e.GetFlag().Name, e.Unwrap())
	}
	return command.UsageError{Err: err}
}
