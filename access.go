package pocketmq

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
)

// checkAccess checks a server's ACL and own credentials, and returns a copy of the ACL. The
// credentials default to its first admin account, which must exist if they are required.
func checkAccess(p *configErrors, cfg *acl.Config, credentials *acl.Credentials, required bool) *acl.Config {
	p.check("ACL", cfg.Validate())
	p.check("Credentials", credentials.Validate())
	if cfg != nil && credentials.IsZero() {
		if i := slices.IndexFunc(cfg.Accounts, func(a acl.Account) bool { return a.Admin }); i >= 0 {
			*credentials = cfg.Accounts[i].Credentials()
		} else if required {
			p.add("ACL has no admin account, which this server needs to call others: add one, or set Credentials")
		}
	}
	return cfg.Clone()
}

// checkAccess gives the members of a cluster with an ACL an admin account.
func (cfg *ClusterConfig) checkAccess(p *configErrors) {
	if cfg.ACL = cfg.ACL.Clone(); cfg.ACL != nil && cfg.Credentials.IsZero() {
		cfg.Credentials = access.RandomCredentials()
	}
	if cfg.ACL != nil {
		own := cfg.Credentials
		switch i := slices.IndexFunc(cfg.ACL.Accounts, func(a acl.Account) bool { return a.AccessKey == own.AccessKey }); {
		case own.Validate() != nil: // reported below
		case i < 0:
			cfg.ACL.Accounts = append(cfg.ACL.Accounts, acl.Account{AccessKey: own.AccessKey, SecretKey: own.SecretKey, Admin: true})
		case !cfg.ACL.Accounts[i].Admin || cfg.ACL.Accounts[i].SecretKey != own.SecretKey:
			p.add("Credentials: account %q of ACL is not an admin or has a different secret key", own.AccessKey)
		}
	}
	cfg.ACL = checkAccess(p, cfg.ACL, &cfg.Credentials, false)
}

// sharing returns the context in which a server of a Cluster opens the cluster's accounts.
func (w *wiring) sharing(ctx context.Context) context.Context {
	if w.accounts == nil {
		return ctx
	}
	return (&access.Process{Store: w.accounts}).Context(ctx)
}

// Credentials returns the credentials of the cluster's servers and its Admin, which have
// every permission. They are zero unless ClusterConfig has an ACL or Credentials.
func (c *Cluster) Credentials() acl.Credentials { return c.cfg.Credentials }
