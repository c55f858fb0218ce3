package protocol

import "github.com/pocketmq/pocketmq/acl"

// ChangeAccountResponse confirms that a change of an account is stored and in effect.
type ChangeAccountResponse struct {
	// Addrs are the brokers that share the changed accounts. Differs: an extension.
	Addrs []string
}

// CreateUserRequest creates an account without permissions. Java: AUTH_CREATE_USER.
type CreateUserRequest struct {
	User   User
	Secret acl.Secret
}

func (*CreateUserRequest) response(*ChangeAccountResponse) {}
func (*CreateUserRequest) Info() Info                      { return Info{Code: CodeCreateUser} }

// UpdateUserRequest changes the fields of an account that are not zero here. Java: AUTH_UPDATE_USER.
type UpdateUserRequest struct {
	Name            string
	Secret          acl.Secret
	Admin, Disabled *bool
}

func (*UpdateUserRequest) response(*ChangeAccountResponse) {}
func (*UpdateUserRequest) Info() Info                      { return Info{Code: CodeUpdateUser} }

// DeleteUserRequest deletes an account, if it exists, with its permissions. Java: AUTH_DELETE_USER.
type DeleteUserRequest struct{ Name string }

func (*DeleteUserRequest) response(*ChangeAccountResponse) {}
func (*DeleteUserRequest) Info() Info                      { return Info{Code: CodeDeleteUser} }

// CreateACLRequest adds entries to an account. They replace those with the same Resource and
// Default. Java: AUTH_CREATE_ACL.
type CreateACLRequest struct {
	Subject string
	Entries []ACLEntry // with this Subject, or none
}

func (*CreateACLRequest) response(*ChangeAccountResponse) {}
func (*CreateACLRequest) Info() Info                      { return Info{Code: CodeCreateACL} }

// UpdateACLRequest has the effect of CreateACLRequest. Java: AUTH_UPDATE_ACL.
type UpdateACLRequest CreateACLRequest

func (*UpdateACLRequest) response(*ChangeAccountResponse) {}
func (*UpdateACLRequest) Info() Info                      { return Info{Code: CodeUpdateACL} }

// DeleteACLRequest deletes an account's entries with this Resource and Default. Java: AUTH_DELETE_ACL.
type DeleteACLRequest struct {
	Subject  string
	Resource string // "" = all entries, default or not
	Default  bool
}

func (*DeleteACLRequest) response(*ChangeAccountResponse) {}
func (*DeleteACLRequest) Info() Info                      { return Info{Code: CodeDeleteACL} }
