package protocol

// Request codes with which tools read and change a broker's accounts.
const (
	CodeCreateUser Code = 3001
	CodeUpdateUser Code = 3002
	CodeDeleteUser Code = 3003
	CodeGetUser    Code = 3004
	CodeListUsers  Code = 3005
	CodeCreateACL  Code = 3006
	CodeUpdateACL  Code = 3007
	CodeDeleteACL  Code = 3008
	CodeGetACL     Code = 3009
	CodeListACLs   Code = 3010
)

// GetUserRequest requests one account. Java: AUTH_GET_USER.
type GetUserRequest struct{ Name string }

func (*GetUserRequest) response(*GetUserResponse) {}
func (*GetUserRequest) Info() Info                { return Info{Code: CodeGetUser} }

// GetUserResponse has the account, or nil if there is none.
type GetUserResponse struct{ User *User }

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
	Name     string
	Admin    bool
	Disabled bool
}

// GetACLRequest requests the permissions of one account. Java: AUTH_GET_ACL.
type GetACLRequest struct{ Subject string }

func (*GetACLRequest) response(*ListACLsResponse) {}
func (*GetACLRequest) Info() Info                 { return Info{Code: CodeGetACL} }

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
	Resource string   // "*", or "Topic:", "Group:" or "Cluster:" and a name or pattern
	Actions  []string // Pub, Sub, Create, Update, Delete, Get, List or All
	Allow    bool     // false denies the actions
	Default  bool     // it applies to resources without another entry

	SourceIPs []string // the IP literals and CIDR prefixes of the clients that it applies to; none = all
}
