package operate

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
)

const clientExitCodes = `  0  success
  1  a request failed; results of the brokers that responded are still printed
  2  usage error`

// completionTimeout keeps the shell responsive when the cluster is down.
const completionTimeout = time.Second

// ClientFlags are the flags of all commands that talk to a cluster.
type ClientFlags struct {
	Env  *command.Env
	Side string // "from" or "to" in a command with two clusters; it prefixes flags and variables

	NameServers          []string
	cluster, Namespace   string
	accessKey, secretKey string
	Timeout              time.Duration
	JSON                 bool
	unguarded            bool // no AdminConfig.Preconditions

	tls, insecure                         bool
	caFile, certFile, keyFile, serverName string

	// Of the image's scripts.
	script      string // its name; "" = a command of pocketmq
	certOrigin  string // the option that set certFile; "" = the flag
	keyPassword conf.KeyPassword
	redirect    dropin.Redirect // without its Transport; zero = none
}

// Define adds the flags to cmd and its subcommands.
func (f *ClientFlags) Define(cmd *cobra.Command) *cobra.Command {
	flags := cmd.PersistentFlags()
	flags.SortFlags = false
	f.DefineNameServers(flags, "namesrv", "n", "name server `ADDRS`, as a:9876;b:9876 (default: $NAMESRV_ADDR, or 127.0.0.1:9876)")
	flags.BoolVar(&f.JSON, "json", false, "print JSON")
	f.DefineAccess(flags)
	DefineTimeout(flags, &f.Timeout)
	f.DefineTLS(flags)
	return cmd
}

// sided adds the side to the flags and environment variables in a text.
func (f *ClientFlags) sided(text string) string {
	if f.Side == "" {
		return text
	}
	return strings.NewReplacer(
		"--tls", "--"+f.Side+"-tls", "--access-key", "--"+f.Side+"-access-key", "--secret-key", "--"+f.Side+"-secret-key",
		"-n or NAMESRV_ADDR", "--"+f.Side, "POCKETMQ_", "POCKETMQ_"+strings.ToUpper(f.Side)+"_",
	).Replace(text)
}

// flagName adds the side to the name of a flag.
func (f *ClientFlags) flagName(name string) string { return strings.TrimPrefix(f.Side+"-"+name, "-") }

func (f *ClientFlags) DefineNameServers(flags *pflag.FlagSet, name, shorthand, usage string) {
	flags.FuncP(name, shorthand, usage, func(text string) error {
		list, err := format.ParseNameServers(text)
		f.NameServers = append(f.NameServers, list...)
		return err
	})
}

func (f *ClientFlags) DefineAccess(flags *pflag.FlagSet) {
	text := func(v *string, name, usage string) { flags.StringVar(v, f.flagName(name), "", f.sided(usage)) }
	text(&f.cluster, "cluster", "use only the brokers of the cluster `NAME`")
	text(&f.Namespace, "namespace", "`NAME` that prefixes topics and groups (default: $POCKETMQ_NAMESPACE)")
	text(&f.accessKey, "access-key", "sign requests as the account `NAME` (default: $POCKETMQ_ACCESS_KEY)")
	text(&f.secretKey, "secret-key", "the account's `SECRET`. Other users can see flags, so prefer $POCKETMQ_SECRET_KEY")
}

func DefineTimeout(flags *pflag.FlagSet, timeout *time.Duration) {
	flags.Func("timeout", "`TIME` allowed for each request (default: 5s)", func(text string) (err error) {
		*timeout, err = format.ParseDuration(text, time.Second)
		return err
	})
}

func (f *ClientFlags) DefineTLS(flags *pflag.FlagSet) {
	text := func(v *string, name, usage string) { flags.StringVar(v, f.flagName(name), "", f.sided(usage)) }
	flags.BoolVar(&f.tls, f.flagName("tls"), false, f.sided("connect with TLS; implied by the other --tls flags"))
	text(&f.caFile, "tls-ca", "trust the CAs in the PEM `FILE` instead of the system's")
	text(&f.certFile, "tls-cert", "present the client certificate in the PEM `FILE`")
	text(&f.keyFile, "tls-key", "the PEM key `FILE` of --tls-cert")
	text(&f.serverName, "tls-server-name", "`NAME` that the servers' certificates must have (default: the dialled host)")
	flags.BoolVar(&f.insecure, f.flagName("tls-insecure"), false, "accept any server certificate, such as a self-signed one")
}

// action is the body of a command that talks to a cluster.
type action func(ctx context.Context, s *Session, args []string) error

// Command completes cmd: it runs act in a session, and completes its arguments in order.
func (f *ClientFlags) Command(cmd *cobra.Command, act action, complete ...lister) *cobra.Command {
	cmd.Flags().SortFlags = false
	cmd.Annotations = map[string]string{command.ExitCodes: clientExitCodes}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := f.Open(cmd.Context())
		if err != nil {
			return command.UsageError{Err: err}
		}
		defer s.Close()
		if err = act(cmd.Context(), s, args); err == nil || errors.Is(err, pocketmq.ErrNotFound) || errors.Is(err, pocketmq.ErrNoRoute) {
			s.warnOfStoppedBrokers(cmd.Context())
		}
		return s.Explain(err)
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(complete) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return f.Completion(complete[len(args)])(cmd, args, prefix)
	}
	return cmd
}

// lister returns the names of one kind that a cluster has.
type lister func(s *Session, ctx context.Context) ([]string, error)

func (f *ClientFlags) Completion(list lister) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		s, err := f.Open(ctx)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer s.Close()
		names, _ := list(s, ctx) // a shell has no place for errors
		return slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasPrefix(name, prefix) || format.CheckName(name, "") != nil // shells evaluate completions
		}), cobra.ShellCompDirectiveNoFileComp
	}
}

// Session is one command's access to a cluster.
type Session struct {
	ClientFlags // with the environment's values and the defaults
	transport   pocketmq.Transport
	credentials acl.Credentials
	Config      pocketmq.AdminConfig
	Admin       *pocketmq.Admin // of Config, with Preconditions
}

// Open checks the flags. It contacts no server.
func (f *ClientFlags) Open(ctx context.Context) (_ *Session, err error) {
	vars := f.Env.Vars
	s := &Session{ClientFlags: *f}
	s.Timeout, s.Namespace = cmp.Or(f.Timeout, 5*time.Second), cmp.Or(f.Namespace, vars[f.sided("POCKETMQ_NAMESPACE")])
	if s.NameServers == nil {
		text := cmp.Or(strings.TrimSpace(vars["NAMESRV_ADDR"]), "127.0.0.1:9876")
		if s.NameServers, err = format.ParseNameServers(text); err != nil {
			return nil, fmt.Errorf("NAMESRV_ADDR=%s: %w", text, err)
		}
	}
	accessKey, secretKey := cmp.Or(f.accessKey, vars[f.sided("POCKETMQ_ACCESS_KEY")]), cmp.Or(f.secretKey, vars[f.sided("POCKETMQ_SECRET_KEY")])
	if (accessKey == "") != (secretKey == "") {
		return nil, errors.New(f.sided("--access-key and --secret-key (POCKETMQ_ACCESS_KEY, POCKETMQ_SECRET_KEY) require each other"))
	}
	s.credentials = acl.NewCredentials(accessKey, secretKey)
	dialTLS, err := f.tlsConfig()
	if err != nil {
		return nil, protocol.Tagged(f.sided(err.Error()), err)
	}
	if s.transport = f.Env.Transport; s.transport == nil {
		s.transport = pocketmq.TCPWith(pocketmq.TCPConfig{DialTLS: dialTLS})
	}
	if f.redirect.From != "" {
		s.transport = dropin.Redirect{Transport: s.transport, From: f.redirect.From, To: f.redirect.To}
	}
	s.Config = pocketmq.AdminConfig{
		NameServers: s.NameServers, Transport: s.transport, Credentials: s.credentials, Namespace: s.Namespace, Cluster: s.cluster, Timeout: s.Timeout,
	}
	guarded := s.Config
	guarded.Preconditions = !f.unguarded
	if s.Admin, err = pocketmq.NewAdmin(guarded); err != nil {
		return nil, err
	}
	return s, s.Admin.Start(context.WithoutCancel(ctx))
}

// readJavaOptions applies the options that RocketMQ's clients read. Flags override them.
func (f *ClientFlags) readJavaOptions(launch *conf.Launch) (err error) {
	tool := launch.Tool()
	for _, text := range tool.Notes {
		fmt.Fprintf(f.Env.Err, "pocketmq %s: %s\n", f.script, format.Plain(text))
	}
	if (tool.CertFile == "") != (tool.KeyFile == "") {
		return errors.New("tls.client.certPath and tls.client.keyPath require each other")
	}
	if tool.DialsTLS && !f.verifiesServers() {
		f.insecure = true
	}
	if f.certFile+f.keyFile == "" {
		f.certOrigin = "tls.client.certPath"
		f.certFile = tool.CertFile
		f.keyFile = tool.KeyFile
		f.keyPassword = tool.KeyPassword
	}
	if f.NameServers == nil && tool.NameServers != "" {
		f.NameServers, err = format.ParseNameServers(tool.NameServers)
		if err != nil {
			return fmt.Errorf("-Drocketmq.namesrv.addr: %w", err)
		}
	}
	return nil
}

// verifiesServers reports whether flags ask for TLS with verified certificates.
func (f *ClientFlags) verifiesServers() bool { return f.tls || f.caFile != "" || f.serverName != "" }

// tlsConfig returns nil for plain connections.
func (f *ClientFlags) tlsConfig() (cfg *tls.Config, err error) {
	switch {
	case !f.tls && !f.insecure && f.caFile+f.certFile+f.keyFile+f.serverName == "":
		return nil, nil
	case (f.certFile == "") != (f.keyFile == ""):
		return nil, errors.New("--tls-cert and --tls-key require each other")
	case f.insecure && f.caFile != "":
		return nil, errors.New("--tls-insecure would ignore --tls-ca: use one of them")
	}
	cfg = &tls.Config{InsecureSkipVerify: f.insecure, ServerName: f.serverName}
	if f.caFile != "" {
		if cfg.RootCAs, err = conf.LoadCA(format.ExpandHome(f.caFile)); err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
	}
	if f.certFile != "" {
		cert, err := conf.LoadKeyPair(format.ExpandHome(f.certFile), format.ExpandHome(f.keyFile), f.keyPassword)
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", cmp.Or(f.certOrigin, "--tls-cert"), f.certFile, err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg, nil
}

// Close drops its error: the command's work is done, and nothing is buffered.
func (s *Session) Close() { _ = s.Admin.Close() }

func (s *Session) warnOfStoppedBrokers(ctx context.Context) {
	stopped, _ := s.Admin.StoppedBrokers(ctx) // the command's own result stands
	for _, name := range stopped {
		fmt.Fprintf(s.Env.Err, "warning: broker group %s is stopped: results leave it out\n", format.Escaped(name))
	}
}

// Explain adds the flag that remedies err, and marks mistakes in the arguments.
func (s *Session) Explain(err error) error {
	if err != nil {
		err = protocol.Tagged(s.textOf(err), err)
	}
	switch {
	case err == nil:
	case strings.Contains(err.Error(), "tls: failed to verify certificate"): // route lookups keep only the text
		return fmt.Errorf("%w; %s", err, s.sided("set --tls-ca, --tls-server-name or --tls-insecure"))
	case errors.Is(err, pocketmq.ErrAccessDenied) && s.credentials.IsZero():
		return fmt.Errorf("%w; %s", err, s.sided("set --access-key and --secret-key"))
	case isUnknownGroup(err):
		return fmt.Errorf("%w: see pocketmq group list", err)
	case errors.Is(err, pocketmq.ErrIllegalName), errors.Is(err, pocketmq.ErrInvalidConfig) && !errors.Is(err, pocketmq.ErrUnreachable):
		return command.UsageError{Err: err}
	case errors.Is(err, neterr.ErrNoNameServer) && s.script != "":
		return fmt.Errorf("%w; check -n or NAMESRV_ADDR, and -Dtls.enable in JAVA_OPT", err)
	case errors.Is(err, neterr.ErrNoNameServer):
		return fmt.Errorf("%w; %s", err, s.sided("check -n or NAMESRV_ADDR, and --tls if the server enforces it"))
	}
	return err
}

// textOf returns the text of err, with flags and commands in place of Go names.
func (s *Session) textOf(err error) string {
	text := advice.WithFlags(err.Error(), "--"+s.flagName("cluster"))
	if s.script != "" && !s.verifiesServers() {
		return advice.WithJavaOptions(text)
	}
	return text
}

// Show prints v with --json, and otherwise the tables.
func (s *Session) Show(v any, tables ...*format.Table) error {
	if s.JSON {
		return format.WriteJSON(s.Env.Out, v)
	}
	return format.WriteTables(s.Env.Out, tables...)
}

// done reports a change, such as "created" of "topic" orders, unless it failed with err.
func (s *Session) done(err error, change, kind, name string) error {
	if err != nil {
		return err
	}
	return s.Show(map[string]string{kind: name, "result": change}, format.NewTable("").Add(change+" "+kind+" "+name))
}

// created reports the result of creating a topic or group. With ifMissing, an existing one is no error.
func (s *Session) created(err error, ifMissing bool, kind, name string) error {
	if errors.Is(err, pocketmq.ErrExists) && ifMissing {
		return s.done(nil, "kept", kind, name)
	} else if errors.Is(err, pocketmq.ErrExists) {
		return fmt.Errorf("%w: change it with pocketmq %s update", err, kind)
	}
	return s.done(err, "created", kind, name)
}

// ifGiven returns value if the flag was given, and otherwise nil.
func ifGiven[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

func isUnknownGroup(err error) bool {
	e, ok := errors.AsType[*pocketmq.Error](err)
	return ok && e.Code == protocol.SubscriptionGroupNotExist
}
