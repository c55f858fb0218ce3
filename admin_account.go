package pocketmq

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/protocol"
)

// AccountConfig describes a new runtime account. Java: UserInfo.
type AccountConfig struct {
	Name      string     // the access key; required
	SecretKey acl.Secret // required
	Admin     bool       // allows everything, whatever its permissions (userType Super)
	Disabled  bool       // denies everything (userStatus)
}

// AccountUpdate changes the fields of an AccountConfig that are not zero here.
type AccountUpdate struct {
	SecretKey       acl.Secret
	Admin, Disabled *bool
}

// AccountStatus is a configured or runtime account, without its secret.
type AccountStatus struct {
	Name            string
	Admin, Disabled bool
	Permissions     []Permission
	// OnlyAt has the addresses of the brokers that report the account like this. It is nil if all
	// registered brokers do. The others have missed a change, or did not respond.
	OnlyAt []string
}

// Permission allows or denies actions on a resource. Of those that match a request, the most
// specific decides; see docs/accounts.md. Java: PolicyEntry.
type Permission struct {
	// Resource is "*", or "Topic:", "Group:" or "Cluster:" with a name, a prefix followed by "*",
	// or "*". The name includes its namespace, so an Admin with a Namespace refuses it.
	Resource  string
	Actions   []string // Pub, Sub, Create, Update, Delete, Get, List or All; at least one
	SourceIPs []string // the IP literals and CIDR prefixes of the clients that it applies to [all]
	Deny      bool
	Default   bool // it applies only if no other permission matches (policyType)
}

// Accounts returns the accounts of all brokers, sorted by name. One that differs between
// server processes is listed once for each form. There are none without access control. If some brokers
// fail, the accounts of the others accompany the error.
//
// Errors: ErrAccessDenied, ErrUnreachable, ErrTimeout.
func (a *Admin) Accounts(ctx context.Context) ([]AccountStatus, error) {
	return callWithin(ctx, a, perRequest, "list accounts", func(ctx context.Context) (list []AccountStatus, _ error) {
		accounts, err := a.impl.Accounts(ctx)
		for _, u := range accounts {
			status := AccountStatus{Name: u.Name, Admin: u.Admin, Disabled: u.Disabled, OnlyAt: u.OnlyAt}
			for _, e := range u.Entries {
				status.Permissions = append(status.Permissions, Permission{e.Resource, e.Actions, e.SourceIPs, !e.Allow, e.Default})
			}
			list = append(list, status)
		}
		return list, err
	})
}

// CreateAccount creates a runtime account without permissions. Like every change of an account, it
// needs an admin, and returns when each server process with a registered broker has stored and
// applied it. A stopped process takes every change later, except a new account or secret key: those
// return ErrUnreachable, and must be repeated. AdminConfig.Timeout limits each request.
//
// Errors: those of Accounts; ErrInvalidConfig, ErrExists, ErrDiskFull; ErrNoPermission without
// access control.
//
// An invalid change alters nothing.
func (a *Admin) CreateAccount(ctx context.Context, c AccountConfig) error {
	return a.changeAccount(ctx, "create", c.Name, &protocol.CreateUserRequest{
		User: protocol.User{Name: c.Name, Admin: c.Admin, Disabled: c.Disabled}, Secret: c.SecretKey,
	})
}

// UpdateAccount changes a runtime account. Clients with a former secret key are denied at once.
//
// Errors: those of CreateAccount; ErrNotFound; ErrNoPermission for a configured account, and if no
// admin would remain.
func (a *Admin) UpdateAccount(ctx context.Context, name string, u AccountUpdate) error {
	return a.changeAccount(ctx, "update", name, &protocol.UpdateUserRequest{Name: name, Secret: u.SecretKey, Admin: u.Admin, Disabled: u.Disabled})
}

// DeleteAccount deletes a runtime account and its permissions. Deleting a missing one succeeds,
// except with AdminConfig.Preconditions.
//
// Errors: those of UpdateAccount.
func (a *Admin) DeleteAccount(ctx context.Context, name string) error {
	return a.changeAccount(ctx, "delete", name, &protocol.DeleteUserRequest{Name: name})
}

// SetPermissions adds permissions to a runtime account. They replace those with the same Resource
// and Default, and leave the others.
//
// Errors: those of UpdateAccount.
func (a *Admin) SetPermissions(ctx context.Context, account string, permissions ...Permission) error {
	q := &protocol.CreateACLRequest{Subject: access.SubjectPrefix + account}
	for _, p := range permissions {
		q.Entries = append(q.Entries, protocol.ACLEntry{Resource: p.Resource, Actions: p.Actions, SourceIPs: p.SourceIPs, Allow: !p.Deny, Default: p.Default})
	}
	return a.changePermissions(ctx, "set", account, q)
}

// DeletePermissions deletes a runtime account's permissions with this Resource and Default. The
// resource "" stands for all its permissions, and isDefault must then be false.
//
// Errors: those of UpdateAccount; ErrNotFound if the account has no permission at all or, with
// AdminConfig.Preconditions, not this one.
func (a *Admin) DeletePermissions(ctx context.Context, account, resource string, isDefault bool) error {
	if resource == "" && isDefault {
		return fmt.Errorf("%w: name the resource of the default permission to delete", ErrInvalidConfig)
	}
	return a.changePermissions(ctx, "delete", account, &protocol.DeleteACLRequest{
		Subject: access.SubjectPrefix + account, Resource: resource, Default: isDefault,
	})
}

func (a *Admin) changePermissions(ctx context.Context, verb, account string, q protocol.RequestOf[protocol.ChangeAccountResponse]) error {
	if ns := a.cfg.Namespace; ns != "" {
		return fmt.Errorf("%w: permissions span all namespaces: remove the namespace setting, and write resources as Topic:%s%%NAME", ErrInvalidConfig, ns)
	}
	return a.changeAccount(ctx, verb+" permissions of", account, q)
}

func (a *Admin) changeAccount(ctx context.Context, verb, name string, q protocol.RequestOf[protocol.ChangeAccountResponse]) error {
	_, err := callWithin(ctx, a, perRequest, fmt.Sprintf("%s account %.255q", verb, name), func(ctx context.Context) (struct{}, error) {
		return struct{}{}, a.impl.ChangeAccount(ctx, q)
	})
	return err
}
