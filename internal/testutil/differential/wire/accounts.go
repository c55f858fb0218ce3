package wire

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/remoting"
)

// secured reports whether a scenario needs a server with access control.
func (s scenario) secured() bool { return strings.HasPrefix(s.name, "accounts/") }

// sign signs the requests of client u as the user $U, and all others as the admin.
func (q *request) sign(f *remoting.Frame) {
	key := q.run.Admin
	if key.IsZero() {
		return
	}
	if secret, _ := q.options.get("@secret"); q.client == "u" {
		key = acl.NewCredentials(q.variable("U"), secret)
	}
	f.Ext = append(f.Ext, remoting.Field{Name: "AccessKey", Value: key.AccessKey})
	slices.SortFunc(f.Ext, func(a, b remoting.Field) int { return strings.Compare(a.Name, b.Name) })
	var values []byte
	for _, x := range f.Ext {
		values = append(values, x.Value...)
	}
	f.Ext = append(f.Ext, remoting.Field{Name: "Signature", Value: key.SecretKey.Sign(values, f.Body)})
}
