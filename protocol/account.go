package protocol

// Request codes with which tools list a broker's accounts.
const (
	CodeListUsers Code = 3005
	CodeListACLs  Code = 3010
)

// ListUsersRequest requests the accounts of a broker. Java: AUTH_LIST_USER.
type ListUsersRequest struct {
	Filter string // a part of the name; "" = all
}

func (*ListUsersRequest) response(*ListUsersResponse) {}
func (*ListUsersRequest) Info() Info                  { return Info{Code: CodeListUsers} }

// ListUsersResponse lists the accounts by name. It is empty without access control.
type ListUsersResponse struct{ Users []User }

// User is an account without its secret. Java: UserInfo.
type User struct {
	Name  string
	Admin bool
}

// ListACLsRequest requests the permissions of a broker's accounts. Java: AUTH_LIST_ACL.
type ListACLsRequest struct {
	// Parts of ACLEntry.Subject and ACLEntry.Resource; "" = all.
	SubjectFilter, ResourceFilter string
}

func (*ListACLsRequest) response(*ListACLsResponse) {}
func (*ListACLsRequest) Info() Info                 { return Info{Code: CodeListACLs} }

// ListACLsResponse lists the permissions by subject, with a subject's defaults last.
type ListACLsResponse struct{ Entries []ACLEntry }

// ACLEntry is one permission of an account. Java: AclInfo.PolicyEntryInfo.
type ACLEntry struct {
	Subject  string   // "User:" and the account's name
	Resource string   // "Topic:" or "Group:", and a name or pattern
	Actions  []string // "Pub", "Sub" or "All"
	Allow    bool     // false denies the actions
	Default  bool     // it applies to resources without another entry
}
