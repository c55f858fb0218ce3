package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// SubjectPrefix precedes an account's name in requests about its entries.
const SubjectPrefix = "User:"

// The starts of remarks that clients match. RocketMQ has one code for all refused changes.
const (
	RemarkExists   = "[EXISTS]"
	RemarkNotFound = "[NOT_FOUND]"
)

const (
	maxSecret  = 1024 // bytes
	maxEntries = 1000 // of one account
)

// Edit is a valid change of one account. It shares no memory with its request.
type Edit struct {
	Name string

	code            protocol.Code
	secret          acl.Secret
	admin, disabled *bool
	entries         []entry // to add or to delete
}

// ParseEdit checks a request that changes an account. Its errors have RocketMQ's codes.
func ParseEdit(request protocol.Request) (e Edit, err error) {
	e.code = request.Info().Code
	switch q := request.(type) {
	case *protocol.CreateUserRequest:
		e.Name = q.User.Name
		e.secret = q.Secret
		e.admin = new(q.User.Admin)
		e.disabled = new(q.User.Disabled)
		err = cmp.Or(checkName(e.Name), checkSecret(e.secret))
	case *protocol.UpdateUserRequest:
		e.Name = q.Name
		e.secret = q.Secret
		e.admin = clone(q.Admin)
		e.disabled = clone(q.Disabled)
		if !e.secret.IsZero() {
			err = checkSecret(e.secret)
		}
	case *protocol.DeleteUserRequest:
		e.Name = q.Name
	case *protocol.UpdateACLRequest:
		return ParseEdit((*protocol.CreateACLRequest)(q))
	case *protocol.CreateACLRequest:
		if e.Name, err = nameOf(q.Subject); err != nil {
			return e, err
		}
		e.entries, err = parseEntries(q.Entries)
		switch {
		case len(q.Entries) == 0:
			err = errors.New("the request has no entry: name a resource and its actions")
		case slices.ContainsFunc(q.Entries, func(e protocol.ACLEntry) bool { return e.Subject != "" && e.Subject != q.Subject }):
			err = errors.New("the request names two subjects: send one request for each")
		}
	case *protocol.DeleteACLRequest:
		if e.Name, err = nameOf(q.Subject); err != nil {
			return e, err
		}
		if q.Resource != "" {
			e.entries = []entry{{Default: q.Default}}
			e.entries[0].on, err = parseResource(q.Resource)
		}
	}
	if e.Name = strings.Clone(e.Name); e.Name == "" {
		return e, errNoName()
	}
	if err != nil {
		return e, refused("%v", err)
	}
	return e, nil
}

// apply returns the account that replaces old. nil stands for none.
func (e Edit) apply(old *account) (*account, error) {
	switch creates := e.code == protocol.CodeCreateUser; {
	case creates && old != nil:
		return nil, refused("%s account %q already exists: update it, or choose another name", RemarkExists, e.Name)
	case creates:
		old = &account{runtime: true}
	case old != nil && !old.runtime:
		return nil, refused("account %q is configured, so it is read-only: change the server's ACL and restart it", e.Name)
	case e.code == protocol.CodeDeleteUser:
		return nil, nil
	case old == nil:
		return nil, errNoAccount(e.Name)
	case e.code == protocol.CodeDeleteACL && len(old.entries) == 0:
		return nil, refused("%s account %q has no permissions to delete", RemarkNotFound, e.Name)
	}
	a := *old
	a.secret = cmp.Or(e.secret, a.secret)
	a.admin = *cmp.Or(e.admin, &a.admin)
	a.disabled = *cmp.Or(e.disabled, &a.disabled)
	a.entries = slices.DeleteFunc(slices.Clone(a.entries), func(old entry) bool {
		return e.code == protocol.CodeDeleteACL && e.entries == nil ||
			slices.ContainsFunc(e.entries, func(x entry) bool { return x.on == old.on && x.Default == old.Default })
	})
	if e.code == protocol.CodeCreateACL {
		if a.entries = append(a.entries, e.entries...); len(a.entries) > maxEntries {
			return nil, refused("account %q would have %d entries, at most %d are allowed: use prefixes", e.Name, len(a.entries), maxEntries)
		}
		slices.SortStableFunc(a.entries, byPrecedence)
	}
	return &a, nil
}

func nameOf(subject string) (string, error) {
	if n := len(SubjectPrefix); len(subject) > n && strings.EqualFold(subject[:n], SubjectPrefix) {
		return subject[n:], nil
	}
	code := protocol.SystemError
	if strings.Contains(subject, ":") {
		code = protocol.NoPermission
	}
	return "", protocol.Errorf(code, "subject %q is invalid: use User:NAME", truncate.Name(subject))
}

func checkName(name string) error {
	if isClusterAccount(name) {
		return errors.New("the name has the form of the servers' own account: choose another")
	}
	return acl.NewCredentials(name, "any").Validate()
}

func checkSecret(secret acl.Secret) error {
	if text := secret.Reveal(); strings.TrimSpace(text) == "" || len(text) > maxSecret || !utf8.ValidString(text) {
		return fmt.Errorf("the secret key (password) must be 1 to %d bytes of UTF-8, and not only spaces", maxSecret)
	}
	return nil
}

func clone(flag *bool) *bool {
	if flag == nil {
		return nil
	}
	return new(*flag)
}

func errNoName() error {
	return protocol.Errorf(protocol.InvalidParameter, "the account's name (username) is empty")
}

func errNoAccount(name string) error {
	return refused("%s account %q does not exist: create it first", RemarkNotFound, truncate.Name(name))
}

func refused(format string, args ...any) error {
	return protocol.Errorf(protocol.NoPermission, format, args...)
}
