package remoting

import (
	"encoding/json"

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
	}
}

// array binds a body that is a JSON array. RocketMQ sends no body for an empty one.
func array[T any](b *binder, items *[]T) {
	if !b.decoding {
		body, err := json.Marshal(append([]T{}, *items...))
		b.f.Body = body
		b.check(err)
	} else if *items = nil; len(b.f.Body) > 0 {
		b.check(json.Unmarshal(b.f.Body, items))
	}
}

// Java: UserInfo.
type userInfo struct {
	Name   string `json:"username"`
	Type   string `json:"userType"`
	Status string `json:"userStatus"`
}

func usersResponse(b *binder, r *protocol.ListUsersResponse) {
	var users []userInfo
	for _, u := range r.Users {
		users = append(users, userInfo{u.Name, either(u.Admin, "Super", "Normal"), "enable"})
	}
	if array(b, &users); b.decoding {
		for _, u := range users {
			r.Users = append(r.Users, protocol.User{Name: u.Name, Admin: u.Type == "Super"})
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

func aclsResponse(b *binder, r *protocol.ListACLsResponse) {
	var acls []aclInfo
	for i, e := range r.Entries {
		if i == 0 || e.Subject != r.Entries[i-1].Subject {
			acls = append(acls, aclInfo{Subject: e.Subject})
		}
		a := &acls[len(acls)-1]
		if len(a.Policies) == 0 || e.Default != r.Entries[i-1].Default {
			a.Policies = append(a.Policies, policyInfo{Type: either(e.Default, "Default", "Custom")})
		}
		p := &a.Policies[len(a.Policies)-1]
		p.Entries = append(p.Entries, policyEntry{e.Resource, e.Actions, []string{}, either(e.Allow, "Allow", "Deny")})
	}
	if array(b, &acls); !b.decoding {
		return
	}
	for _, a := range acls {
		for _, p := range a.Policies {
			for _, e := range p.Entries {
				r.Entries = append(r.Entries, protocol.ACLEntry{
					Subject:  a.Subject,
					Resource: e.Resource,
					Actions:  e.Actions,
					Allow:    e.Decision == "Allow",
					Default:  p.Type == "Default",
				})
			}
		}
	}
}

func either(first bool, a, b string) string {
	if first {
		return a
	}
	return b
}
