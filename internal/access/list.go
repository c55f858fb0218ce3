package access

import (
	"crypto/rand"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

const clusterAccountPrefix = "cluster-"

// shareCredentials is the remedy when one server denies another.
const shareCredentials = "give the servers of all processes the same BrokerConfig.Credentials, of an admin account in their ACL"

// RandomCredentials returns those of an account that the members of a cluster share, and that tools do not list.
func RandomCredentials() acl.Credentials {
	return acl.NewCredentials(clusterAccountPrefix+rand.Text(), rand.Text())
}

func isClusterAccount(name string) bool {
	random, ok := strings.CutPrefix(name, clusterAccountPrefix)
	return ok && len(random) >= 26 && strings.Trim(random, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == "" // as rand.Text
}

// listed returns the accounts that tools see. A nil Policy has none.
func (p *Policy) listed() accounts {
	if p == nil {
		return nil
	}
	all := maps.Clone(*p.store.runtime.Load())
	maps.Copy(all, p.store.configured)
	maps.DeleteFunc(all, func(name string, _ *account) bool { return isClusterAccount(name) })
	return all
}

// User returns one account.
func (p *Policy) User(q *protocol.GetUserRequest) (*protocol.GetUserResponse, error) {
	if q.Name == "" {
		return nil, errNoName()
	}
	resp := new(protocol.GetUserResponse)
	if a := p.listed()[q.Name]; a != nil {
		resp.User = &protocol.User{Name: q.Name, Admin: a.admin, Disabled: a.disabled}
	}
	return resp, nil
}

// Users lists the accounts that match q.
func (p *Policy) Users(q *protocol.ListUsersRequest) (users []protocol.User) {
	all := p.listed()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if strings.Contains(name, q.Filter) {
			users = append(users, protocol.User{Name: name, Admin: all[name].admin, Disabled: all[name].disabled})
		}
	}
	return users
}

// ACL lists the permissions of one account.
func (p *Policy) ACL(q *protocol.GetACLRequest) (*protocol.ListACLsResponse, error) {
	name, err := nameOf(q.Subject)
	if err != nil {
		return nil, err
	}
	a := p.listed()[name]
	if a == nil {
		return nil, errNoAccount(name)
	}
	return &protocol.ListACLsResponse{Entries: a.list(name)}, nil
}

// Entries lists the permissions that match q.
func (p *Policy) Entries(q *protocol.ListACLsRequest) (entries []protocol.ACLEntry) {
	all := p.listed()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, e := range all[name].list(name) {
			if strings.Contains(e.Subject, q.SubjectFilter) && strings.Contains(e.Resource, q.ResourceFilter) {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// list returns the account's permissions in the terms of RocketMQ 5.
func (a *account) list(name string) (entries []protocol.ACLEntry) {
	subject := SubjectPrefix + name
	for _, e := range a.entries {
		entries = append(entries, protocol.ACLEntry{Subject: subject, Resource: e.Resource,
			Actions: slices.Clone(e.Actions), SourceIPs: slices.Clone(e.SourceIPs), Allow: e.Allow, Default: e.Default})
	}
	add := func(resource string, perm acl.Perm, isDefault bool) {
		if perm != 0 {
			entries = append(entries, protocol.ACLEntry{Subject: subject, Resource: resource,
				Actions: actionsOf(perm), Allow: perm != acl.Deny, Default: isDefault})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.topics.entries)) {
		add("Topic:"+name, a.topics.entries[name], false)
	}
	for _, name := range slices.Sorted(maps.Keys(a.groups.entries)) {
		add("Group:"+name, a.groups.entries[name], false)
	}
	add("Topic:*", a.topics.fallback, true)
	add("Group:*", a.groups.fallback, true)
	return entries
}

func actionsOf(perm acl.Perm) []string {
	switch perm {
	case acl.Pub:
		return []string{"Pub"}
	case acl.Sub:
		return []string{"Sub"}
	case acl.Pub | acl.Sub:
		return []string{"Pub", "Sub"}
	}
	return []string{"All"}
}
