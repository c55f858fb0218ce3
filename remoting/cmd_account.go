package remoting

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

func accountCommands() []codec {
	return []codec{
		define(spec{to: toBroker}, func(b *binder, q *protocol.ListUsersRequest) { b.text("filter", &q.Filter, omitZero) }, usersResponse),
		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListACLsRequest) {
				b.text("subjectFilter", &q.SubjectFilter, omitZero)
				b.text("resourceFilter", &q.ResourceFilter, omitZero)
			}, aclsResponse),
		define(spec{to: toBroker}, createUserRequest, changedResponse),
		define(spec{to: toBroker}, updateUserRequest, changedResponse),
		define(spec{to: toBroker}, func(b *binder, q *protocol.DeleteUserRequest) { b.text("username", &q.Name, optional) }, changedResponse),
		define(spec{to: toBroker}, func(b *binder, q *protocol.GetUserRequest) { b.text("username", &q.Name, optional) }, userResponse),
		define(spec{to: toBroker}, aclRequest, changedResponse),
		define(spec{to: toBroker}, func(b *binder, q *protocol.UpdateACLRequest) { aclRequest(b, (*protocol.CreateACLRequest)(q)) }, changedResponse),
		define(spec{to: toBroker}, deleteACLRequest, changedResponse),
		define(spec{to: toBroker}, func(b *binder, q *protocol.GetACLRequest) { b.text("subject", &q.Subject, optional) }, aclResponse),
	}
}

// document binds a JSON body, which RocketMQ omits if it has nothing to report.
func document[T any](b *binder, v *T) {
	if !b.decoding {
		body, err := json.Marshal(v)
		b.f.Body = body
		b.check(err)
	} else {
		*v = *new(T)
		if len(b.f.Body) > 0 && json.Unmarshal(b.f.Body, v) != nil {
			b.check(protocol.Tagged("the body is not the JSON of RocketMQ's users or ACLs", errBadBody)) // the cause could quote a password
		}
	}
}

// choice reads one of two words, or nil for "". Differs: RocketMQ ignores any other.
func choice(b *binder, field, text, yes, no string) *bool {
	if strings.EqualFold(text, yes) || strings.EqualFold(text, no) {
		return new(strings.EqualFold(text, yes))
	}
	if text != "" {
		b.check(protocol.Errorf(protocol.NoPermission, "%s %.32q is unknown: use %s or %s", field, text, yes, no))
	}
	return nil
}

func chosen(flag *bool) bool { return flag != nil && *flag }

func changedResponse(b *binder, r *protocol.ChangeAccountResponse) {
	addrs := strings.Join(r.Addrs, ";")
	b.text("brokerAddrs", &addrs, omitZero)
	if addrs != "" {
		decoded(b, &r.Addrs, strings.Split(addrs, ";"))
	}
}

// Java: UserInfo.
type userInfo struct {
	Name     string `json:"username"`
	Password string `json:"password,omitempty"` // only in requests
	Type     string `json:"userType,omitempty"`
	Status   string `json:"userStatus,omitempty"`
}

func userInfoOf(u protocol.User) userInfo {
	return userInfo{Name: u.Name, Type: either(u.Admin, "Super", "Normal"), Status: either(u.Disabled, "disable", "enable")}
}

func (u userInfo) user() protocol.User {
	return protocol.User{Name: u.Name, Admin: u.Type == "Super", Disabled: u.Status == "disable"}
}

func createUserRequest(b *binder, q *protocol.CreateUserRequest) {
	u := protocol.UpdateUserRequest{Name: q.User.Name, Secret: q.Secret, Admin: &q.User.Admin, Disabled: &q.User.Disabled}
	updateUserRequest(b, &u)
	decoded(b, q, protocol.CreateUserRequest{User: protocol.User{Name: u.Name, Admin: chosen(u.Admin), Disabled: chosen(u.Disabled)}, Secret: u.Secret})
}

func updateUserRequest(b *binder, q *protocol.UpdateUserRequest) {
	b.text("username", &q.Name, optional)
	u := userInfoOf(protocol.User{Name: q.Name, Admin: chosen(q.Admin), Disabled: chosen(q.Disabled)})
	u.Password, u.Type, u.Status = q.Secret.Reveal(), either(q.Admin != nil, u.Type, ""), either(q.Disabled != nil, u.Status, "")
	document(b, &u)
	if b.decoding {
		q.Secret = acl.NewSecret(u.Password)
		q.Admin, q.Disabled = choice(b, "userType", u.Type, "Super", "Normal"), choice(b, "userStatus", u.Status, "disable", "enable")
	}
}

func userResponse(b *binder, r *protocol.GetUserResponse) {
	if r.User != nil || b.decoding && len(b.f.Body) > 0 {
		u := userInfoOf(*cmp.Or(r.User, new(protocol.User)))
		document(b, &u)
		decoded(b, &r.User, new(u.user()))
	}
}

func usersResponse(b *binder, r *protocol.ListUsersResponse) {
	users := []userInfo{}
	for _, u := range r.Users {
		users = append(users, userInfoOf(u))
	}
	document(b, &users)
	if b.decoding {
		for _, u := range users {
			r.Users = append(r.Users, u.user())
		}
	}
}

// Java: AclInfo.
type aclInfo struct {
	Subject  string       `json:"subject"`
	Policies []policyInfo `json:"policies"`
}

type policyInfo struct {
	Type    string        `json:"policyType"`
	Entries []policyEntry `json:"entries"`
}

type policyEntry struct {
	Resource  string   `json:"resource"`
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps"`
	Decision  string   `json:"decision"`
}

func (a *aclInfo) add(entries ...protocol.ACLEntry) {
	for _, e := range entries {
		if kind := either(e.Default, "Default", "Custom"); len(a.Policies) == 0 || a.Policies[len(a.Policies)-1].Type != kind {
			a.Policies = append(a.Policies, policyInfo{Type: kind})
		}
		a.Subject = cmp.Or(e.Subject, a.Subject)
		p := &a.Policies[len(a.Policies)-1]
		// The Dashboard shows a null list of addresses as "N/A", and sends that back.
		p.Entries = append(p.Entries, policyEntry{e.Resource, e.Actions, append([]string{}, e.SourceIPs...), either(e.Allow, "Allow", "Deny")})
	}
}

func (a *aclInfo) entries(b *binder) (entries []protocol.ACLEntry) {
	for _, p := range a.Policies {
		for _, e := range p.Entries {
			entries = append(entries, protocol.ACLEntry{
				Subject: a.Subject, Resource: e.Resource, Actions: e.Actions, SourceIPs: append([]string(nil), e.SourceIPs...),
				Allow:   chosen(choice(b, "decision", cmp.Or(e.Decision, "null"), "Allow", "Deny")),
				Default: chosen(choice(b, "policyType", p.Type, "Default", "Custom")),
			})
		}
	}
	return entries
}

func aclBody(b *binder, subject string, entries *[]protocol.ACLEntry) {
	a := aclInfo{Subject: subject}
	a.add(*entries...)
	if a.Policies == nil {
		a.Policies = []policyInfo{{}} // the handler refuses it, as in memory
	}
	document(b, &a)
	if b.decoding {
		a.Subject = cmp.Or(a.Subject, subject)
		if subject != "" && len(a.Policies) == 0 {
			b.check(protocol.Tagged("the request has no policy: name a resource and its actions", errBadBody))
		}
		*entries = a.entries(b)
	}
}

func aclRequest(b *binder, q *protocol.CreateACLRequest) {
	b.text("subject", &q.Subject, optional)
	aclBody(b, q.Subject, &q.Entries)
}

func deleteACLRequest(b *binder, q *protocol.DeleteACLRequest) {
	kind := either(q.Default, "Default", "")
	b.text("subject", &q.Subject, optional)
	b.text("policyType", &kind, omitZero)
	b.text("resource", &q.Resource, omitZero)
	decoded(b, &q.Default, chosen(choice(b, "policyType", kind, "Default", "Custom")))
}

func aclResponse(b *binder, r *protocol.ListACLsResponse) {
	if b.decoding || len(r.Entries) > 0 {
		aclBody(b, "", &r.Entries)
	}
}

func aclsResponse(b *binder, r *protocol.ListACLsResponse) {
	acls := []aclInfo{}
	for i, e := range r.Entries {
		if i == 0 || e.Subject != r.Entries[i-1].Subject {
			acls = append(acls, aclInfo{})
		}
		acls[len(acls)-1].add(e)
	}
	document(b, &acls)
	if b.decoding {
		for _, a := range acls {
			r.Entries = append(r.Entries, a.entries(b)...)
		}
	}
}

func either(first bool, a, b string) string {
	if first {
		return a
	}
	return b
}
