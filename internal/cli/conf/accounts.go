package conf

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

const (
	initialUserKey = "initAuthenticationUser"
	credentialsKey = "innerClientAuthenticationCredentials"
)

func (p *ProcessSpec) accountKeys() []Key {
	keys := []Key{
		pathKey("pocketmq.aclFile", &p.aclFile),
		p.aclSwitch(0), p.aclSwitch(1), p.aclSwitch(2),
		{Name: credentialsKey, set: p.setCredentials},
		{Name: initialUserKey, set: p.setInitialUser},
		{Name: "migrateAuthFromV1Enabled", set: func(text string) error {
			if on, err := format.ParseBool(text); !on {
				return err
			}
			return errors.New("accounts are not imported: remove the key, and serve the plain_acl.yml as it is with -acl")
		}},
	}
	for _, step := range [][2]string{{"authentication", "Authentication"}, {"authorization", "Authorization"}} {
		class := func(suffix string, names ...string) Key {
			for i := range names {
				names[i] = "org.apache.rocketmq.auth." + step[0] + "." + names[i] + step[1] + suffix
			}
			return Key{Name: step[0] + suffix, set: func(text string) error {
				if !slices.Contains(names, text) {
					return fmt.Errorf("PocketMQ loads no Java class: remove the key, or use %s", names[0])
				}
				return nil
			}}
		}
		keys = append(keys, class("Provider", "provider.Default"), class("MetadataProvider", "provider.Local"),
			class("Strategy", "strategy.Stateless", "strategy.Stateful"),
			Key{Name: step[0] + "Whitelist", set: func(string) error {
				return errors.New("every request is checked: remove the key, and give the clients an account")
			}})
	}
	return keys
}

func aclSwitchName(i int) string {
	return []string{"aclEnable", "authenticationEnabled", "authorizationEnabled"}[i]
}

func (p *ProcessSpec) aclSwitch(i int) Key {
	return Key{Name: aclSwitchName(i), set: func(text string) error {
		on, err := format.ParseBool(text)
		p.aclSwitches[i] = &on
		return err
	}, get: func() string {
		if isOn(p.aclSwitches[i]) && p.aclFile == "" { // or the printed config would have no access control
			return "true"
		}
		return ""
	}}
}

func (p *ProcessSpec) setCredentials(text string) error {
	var pair struct{ AccessKey, SecretKey string }
	err := json.Unmarshal([]byte(text), &pair)
	if p.Credentials = acl.NewCredentials(pair.AccessKey, pair.SecretKey); err != nil || p.Credentials.IsZero() || p.Credentials.Validate() != nil {
		return errors.New(`want {"accessKey":"NAME","secretKey":"SECRET"}`) // the other errors could quote the secret
	}
	return nil
}

func (p *ProcessSpec) setInitialUser(text string) error {
	var pair map[string]string
	err := json.Unmarshal([]byte(text), &pair)
	p.initialUser = acl.NewCredentials(pair["username"], pair["password"])
	if err != nil || p.initialUser.IsZero() || p.initialUser.Validate() != nil || len(pair) != 2 {
		return errors.New(`want {"username":"NAME","password":"SECRET"}`) // the other errors could quote the secret
	}
	return nil
}

// loadACL returns nil if access control is off.
func (p *ProcessSpec) loadACL(shared map[string]sharedValue) (cfg *acl.Config, err error) {
	cause := "" // of access control
	if p.aclFile != "" {
		cause = "-acl or pocketmq.aclFile"
	} else if i := slices.IndexFunc(p.aclSwitches[:], isOn); i >= 0 {
		cause = aclSwitchName(i) + "=true"
		if i == 0 || p.initialUser.IsZero() && p.Credentials.IsZero() {
			return nil, fmt.Errorf("%s: %s needs accounts: name a plain_acl.yml with -acl or pocketmq.aclFile, or %s",
				shared[aclSwitchName(i)].origin, cause, p.withoutACLFile(i))
		}
	} else if !p.initialUser.IsZero() {
		return nil, fmt.Errorf("%s: %s has no effect without access control: set authenticationEnabled=true, or remove it",
			shared[initialUserKey].origin, initialUserKey)
	} else {
		return nil, nil
	}
	for i, on := range p.aclSwitches {
		if name := aclSwitchName(i); on != nil && !*on && (i > 0 || p.aclFile != "") { // aclEnable is about the file
			return nil, fmt.Errorf("%s: %s=false contradicts %s: remove one of them", shared[name].origin, name, cause)
		}
	}
	cfg = new(acl.Config)
	if p.aclFile != "" {
		if cfg, err = acl.Load(p.aclFile); err != nil || p.initialUser.IsZero() {
			return cfg, err
		}
	}
	find := func(c acl.Credentials) int {
		return slices.IndexFunc(cfg.Accounts, func(a acl.Account) bool { return a.AccessKey == c.AccessKey })
	}
	inFile := len(cfg.Accounts)
	// The servers need an admin account that no change can revoke.
	if own := cmp.Or(p.Credentials, access.RandomCredentials()); find(own) < 0 {
		cfg.Accounts = append(cfg.Accounts, acl.Account{AccessKey: own.AccessKey, SecretKey: own.SecretKey, Admin: true})
	}
	switch i, origin, name := find(p.initialUser), shared[initialUserKey].origin, p.initialUser.AccessKey; {
	case i < 0 || cfg.Accounts[i].Admin && cfg.Accounts[i].SecretKey == p.initialUser.SecretKey:
		return cfg, nil
	case i < inFile:
		return nil, fmt.Errorf("%s: %s names %q, which is no admin or has another secret in %s: use another name", origin, initialUserKey, name, p.aclFile)
	default:
		return nil, fmt.Errorf("%s: %s names %q, which has another secret in %s: use two names, or one secret", origin, initialUserKey, name, credentialsKey)
	}
}

// withoutACLFile returns the edit that makes an aclSwitch work without a file.
func (p *ProcessSpec) withoutACLFile(i int) string {
	var missing []string
	if !slices.ContainsFunc(p.aclSwitches[1:], isOn) {
		missing = append(missing, aclSwitchName(1)+"=true")
	}
	if p.initialUser.IsZero() && p.Credentials.IsZero() {
		missing = append(missing, initialUserKey)
	}
	switch {
	case i > 0:
		return "set " + initialUserKey
	case missing == nil:
		return "remove " + aclSwitchName(i)
	}
	return "replace it with " + strings.Join(missing, " and ")
}

func isOn(aclSwitch *bool) bool { return aclSwitch != nil && *aclSwitch }

// ShareAccounts returns the context in which the servers share their runtime accounts.
func (s *Settings) ShareAccounts(ctx context.Context, note func(format string, args ...any)) context.Context {
	if len(s.Brokers) == 0 { // no change would reach them
		return ctx
	}
	dirs := []string{s.Process.Dir}
	for _, b := range s.Brokers {
		if b.Config.Dir != "" {
			dirs = append(dirs, filepath.Join(b.Config.Dir, "config"))
		}
	}
	if dir := access.FindAccounts(dirs); dir != "" && s.ACL == nil {
		note("%s has runtime accounts, but access control is off, so every client may do everything: set -acl or authenticationEnabled", dir)
	}
	return startopt.With(ctx, func(o *startopt.Options) { o.Accounts = access.ShareAccounts(dirs, s.Process.initialUser, note) })
}

// loadACL also refuses an initial user that no server would have.
func (s *Settings) loadACL() (err error) {
	if len(s.Brokers) == 0 && !s.Process.initialUser.IsZero() {
		return fmt.Errorf("%s: %s needs a broker in the process: give name servers their accounts with -acl", s.shared[initialUserKey].origin, initialUserKey)
	}
	s.ACL, err = s.Process.loadACL(s.shared)
	return err
}
