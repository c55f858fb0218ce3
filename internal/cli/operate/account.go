package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

func AccountCommand(env *command.Env) *cobra.Command {
	f := &ClientFlags{Env: env}
	cmd := command.Parent("account", "list and manage accounts and their permissions",
		f.Command(accountCommand("list", "list accounts", ""), listAccounts),
		f.Command(accountCommand("describe", "show an account's permissions", "billing", "account"), describeAccount, (*Session).accountNames),
		accountCreateCommand(f), accountUpdateCommand(f),
		f.Command(accountCommand("delete", "delete an account and its permissions", "billing", "account"), deleteAccount, (*Session).accountNames),
		accountPermitCommand(f, "allow"), accountPermitCommand(f, "deny"), accountUnsetCommand(f))
	cmd.Example = "  pocketmq account create billing --secret-file billing.key\n  pocketmq account allow billing Sub Topic:orders,Group:billing"
	return f.Define(cmd)
}

func accountCommand(name, short, example string, args ...string) *cobra.Command {
	return &cobra.Command{
		Use: strings.TrimSpace(name + " " + strings.ToUpper(strings.Join(args, " "))), Short: short, Args: command.WantArgs(args...),
		Example: "  pocketmq account " + strings.TrimSpace(name+" "+example),
	}
}

type accountView struct {
	Name        string           `json:"name"`
	Admin       bool             `json:"admin"`
	Disabled    bool             `json:"disabled"`
	Permissions []permissionView `json:"permissions"`
	OnlyAt      []string         `json:"onlyAt,omitempty"`
}

type permissionView struct {
	Resource  string   `json:"resource"`
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps,omitempty"`
	Deny      bool     `json:"deny"`
	Default   bool     `json:"default"`
}

func accountViews(list ...pocketmq.AccountStatus) ([]accountView, *format.Table) {
	views, t := []accountView{}, format.NewTable("ACCOUNT | ADMIN | DISABLED | PERMISSIONS | BROKERS")
	for _, a := range list {
		view := accountView{a.Name, a.Admin, a.Disabled, []permissionView{}, a.OnlyAt}
		for _, p := range a.Permissions {
			view.Permissions = append(view.Permissions, permissionView(p))
		}
		views = append(views, view)
		t.Add(a.Name, a.Admin, a.Disabled, len(a.Permissions), cmp.Or(strings.Join(a.OnlyAt, ","), "all"))
	}
	return views, t
}

func (s *Session) accountNames(ctx context.Context) (names []string, _ error) {
	list, err := s.Admin.Accounts(ctx)
	for _, a := range list {
		names = append(names, a.Name)
	}
	return slices.Compact(names), err
}

func listAccounts(ctx context.Context, s *Session, _ []string) error {
	list, err := s.Admin.Accounts(ctx)
	if err != nil && len(list) == 0 {
		return err
	}
	return cmp.Or(s.Show(accountViews(list...)), err)
}

func describeAccount(ctx context.Context, s *Session, args []string) error {
	list, err := s.Admin.Accounts(ctx)
	list = slices.DeleteFunc(list, func(a pocketmq.AccountStatus) bool { return a.Name != args[0] })
	if len(list) == 0 {
		return cmp.Or(err, fmt.Errorf("account %q: %w: see pocketmq account list", args[0], pocketmq.ErrNotFound))
	}
	var tables []*format.Table
	for _, a := range list { // several if the processes differ
		_, head := accountViews(a)
		t := format.NewTable("RESOURCE | DECISION | ACTIONS | SOURCES | DEFAULT")
		for _, p := range a.Permissions {
			t.Add(p.Resource, map[bool]string{false: "allow", true: "deny"}[p.Deny], strings.Join(p.Actions, ","), strings.Join(p.SourceIPs, ","), p.Default)
		}
		tables = append(tables, head, t)
	}
	views, _ := accountViews(list...)
	return cmp.Or(s.Show(views[0], tables...), err)
}

// accountFlags has no flag for the secret itself, because other users can see flags.
type accountFlags struct {
	secretFile      string
	admin, disabled bool
}

func defineAccountFlags(cmd *cobra.Command) *accountFlags {
	a := new(accountFlags)
	cmd.Flags().StringVar(&a.secretFile, "secret-file", "", "read the account's new secret key from `FILE`, or with - from standard input")
	cmd.Flags().BoolVar(&a.admin, "admin", false, "allow everything; --admin=false undoes it")
	cmd.Flags().BoolVar(&a.disabled, "disabled", false, "deny everything; --disabled=false undoes it")
	return a
}

func (a *accountFlags) secret(env *command.Env) (_ acl.Secret, err error) {
	var data []byte
	switch {
	case a.secretFile == "":
		err = errors.New("name a file with the account's secret key, or - for standard input")
	case a.secretFile != "-":
		data, err = truncate.ReadFile(format.ExpandHome(a.secretFile), 1, "a secret key")
	case env.Terminal:
		err = errors.New("the terminal would show the secret key: pipe it in, or name a file")
	default:
		data, err = io.ReadAll(io.LimitReader(env.In, 1<<20))
	}
	text := strings.TrimSpace(strings.TrimPrefix(string(data), "\ufeff"))
	if err == nil && (text == "" || strings.ContainsAny(text, "\r\n\x00")) {
		err = errors.New("want the secret key as one line of UTF-8")
	}
	if err != nil {
		return acl.Secret{}, command.UsageError{Err: fmt.Errorf("--secret-file: %w", err)}
	}
	return acl.NewSecret(text), nil
}

func accountCreateCommand(f *ClientFlags) *cobra.Command {
	cmd := accountCommand("create", "create an account without permissions", "billing --secret-file billing.key", "account")
	a := defineAccountFlags(cmd)
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		secret, err := a.secret(s.Env)
		if err == nil {
			err = s.Admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: args[0], SecretKey: secret, Admin: a.admin, Disabled: a.disabled})
		}
		return s.done(err, "created", "account", args[0])
	})
}

func accountUpdateCommand(f *ClientFlags) *cobra.Command {
	cmd := accountCommand("update", "change an account's secret key or state", "billing --disabled", "account")
	a := defineAccountFlags(cmd)
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) (err error) {
		u := pocketmq.AccountUpdate{Admin: ifGiven(cmd, "admin", a.admin), Disabled: ifGiven(cmd, "disabled", a.disabled)}
		if cmd.Flags().Changed("secret-file") {
			if u.SecretKey, err = a.secret(s.Env); err != nil {
				return err
			}
		}
		if u == (pocketmq.AccountUpdate{}) {
			return command.UsageError{Err: errors.New("nothing to change: set --secret-file, --admin or --disabled")}
		}
		return s.done(s.Admin.UpdateAccount(ctx, args[0], u), "updated", "account", args[0])
	}, (*Session).accountNames)
}

func deleteAccount(ctx context.Context, s *Session, args []string) error {
	return s.done(s.Admin.DeleteAccount(ctx, args[0]), "deleted", "account", args[0])
}

func accountPermitCommand(f *ClientFlags, decision string) *cobra.Command {
	cmd := accountCommand(decision, decision+" actions on resources, in place of their former permissions",
		`billing Pub,Sub "Topic:orders*,Group:billing"`, "account", "actions", "resources")
	p := pocketmq.Permission{Deny: decision == "deny"}
	cmd.Flags().Func("source", "apply only to clients at `ADDRS`, as 10.0.0.1,10.1.0.0/16", func(text string) error {
		p.SourceIPs = append(p.SourceIPs, strings.Split(text, ",")...)
		return nil
	})
	cmd.Flags().BoolVar(&p.Default, "default", false, "apply only if no other permission matches")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		var list []pocketmq.Permission
		p.Actions = strings.Split(args[1], ",")
		for p.Resource = range strings.SplitSeq(args[2], ",") {
			list = append(list, p)
		}
		return s.done(s.Admin.SetPermissions(ctx, args[0], list...), "updated", "account", args[0])
	}, (*Session).accountNames)
}

func accountUnsetCommand(f *ClientFlags) *cobra.Command {
	cmd := accountCommand("unset", `delete the permission for a resource, or with "all" every permission`, "billing Topic:orders", "account", "resource")
	isDefault := cmd.Flags().Bool("default", false, "delete the permission that was set with --default")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		resource := args[1]
		switch resource {
		case "":
			return command.UsageError{Err: errors.New("the resource is empty: name one, or all")}
		case "all":
			resource = ""
		}
		return s.done(s.Admin.DeletePermissions(ctx, args[0], resource, *isDefault), "updated", "account", args[0])
	}, (*Session).accountNames)
}
