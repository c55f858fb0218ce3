package acl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access/addrpattern"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
)

// Config lists the accounts and addresses that may use a server. A server with a Config
// denies every request that it does not allow.
type Config struct {
	Accounts []Account

	// TrustedAddrs are client addresses whose requests are all allowed, signed or not
	// (globalWhiteRemoteAddresses). An entry is an IP literal, a CIDR prefix, "*", or an
	// IPv4 pattern such as "10.0.*.*", "10.0.0.1-20" or "10.0.0.{1,5}". It may be a
	// comma-separated list of these.
	TrustedAddrs []string
}

// Account is a named secret with its permissions. Java: PlainAccessConfig.
type Account struct {
	AccessKey string // the account's name; required
	SecretKey Secret // required

	// Admin allows administrative requests and those between servers. It also grants
	// every permission that the next four fields leave unset.
	Admin bool

	// Topics and Groups map the names of topics and consumer groups to permissions. A name
	// that ends in "*" is a prefix. An exact name wins over a prefix, and a longer prefix
	// over a shorter one. A group needs Sub, which also covers its %RETRY% and %DLQ% topics
	// unless Topics lists them (topicPerms, groupPerms).
	Topics, Groups map[string]Perm
	// DefaultTopic and DefaultGroup apply to names without an entry [Deny]
	// (defaultTopicPerm, defaultGroupPerm).
	DefaultTopic, DefaultGroup Perm

	// TrustedAddrs are client addresses from which the access key is accepted without a
	// valid signature. The syntax is that of Config.TrustedAddrs (whiteRemoteAddress).
	//
	// Differs: the account's permissions still apply. RocketMQ 4 skips them.
	TrustedAddrs []string
}

// Credentials returns the credentials with which a client uses the account.
func (a Account) Credentials() Credentials {
	return Credentials{AccessKey: a.AccessKey, SecretKey: a.SecretKey}
}

// Clone returns a copy that shares no memory with c, or nil if c is nil.
func (c *Config) Clone() *Config {
	if c == nil {
		return nil
	}
	own := &Config{Accounts: slices.Clone(c.Accounts), TrustedAddrs: slices.Clone(c.TrustedAddrs)}
	for i := range own.Accounts {
		a := &own.Accounts[i]
		a.Topics = maps.Clone(a.Topics)
		a.Groups = maps.Clone(a.Groups)
		a.TrustedAddrs = slices.Clone(a.TrustedAddrs)
	}
	return own
}

// Validate returns an error that lists all violations. A nil Config is valid.
func (c *Config) Validate() error {
	if c == nil {
		return nil
	}
	var problems []string
	if len(c.Accounts) == 0 && len(c.TrustedAddrs) == 0 {
		problems = append(problems, "there are no accounts, so every client would be denied")
	}
	if _, err := addrpattern.Parse(c.TrustedAddrs); err != nil {
		problems = append(problems, err.Error())
	}
	seen := make(map[string]bool)
	for i, a := range c.Accounts {
		errs := a.violations()
		if seen[a.AccessKey] && a.AccessKey != "" {
			errs = append(errs, errors.New("an earlier account has the same access key"))
		}
		seen[a.AccessKey] = true
		for _, err := range errs {
			problems = append(problems, fmt.Sprintf("account %d (%.64q): %v", i+1, a.label(), err))
		}
	}
	if problems == nil {
		return nil
	}
	return errors.New(truncate.Message(strings.Join(problems, "; ")))
}

// label is the access key up to its first space: in a misindented file, the secret follows.
func (a Account) label() string {
	name, _, _ := strings.Cut(a.AccessKey, " ")
	return name
}

func (a Account) violations() []error {
	_, addrErr := addrpattern.Parse(a.TrustedAddrs)
	errs := []error{a.Credentials().Validate(), addrErr}
	if a.Credentials().IsZero() {
		errs[0] = errors.New("the access key and the secret key are empty")
	}
	for _, kind := range []struct {
		name     string
		entries  map[string]Perm
		fallback Perm
		validate func(string) error
	}{{"topic", a.Topics, a.DefaultTopic, message.ValidateTopic}, {"group", a.Groups, a.DefaultGroup, message.ValidateGroup}} {
		if kind.fallback != 0 && !kind.fallback.valid() {
			errs = append(errs, fmt.Errorf("the default %s permission is %v: use Deny, Pub, Sub or Pub|Sub", kind.name, kind.fallback))
		}
		for _, name := range slices.Sorted(maps.Keys(kind.entries)) {
			if name != "*" && kind.validate(strings.TrimSuffix(name, "*")) != nil {
				errs = append(errs, fmt.Errorf("%.130q is not a %s name, or the start of one followed by *", name, kind.name))
			}
			if p := kind.entries[name]; !p.valid() {
				errs = append(errs, fmt.Errorf("the permission of %s %.130q is %v: use Deny, Pub, Sub or Pub|Sub", kind.name, name, p))
			}
		}
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}
