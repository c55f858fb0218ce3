package remoting

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// Fields of a signed request. Java: SessionCredentials.
const (
	fieldAccessKey     = "AccessKey"
	fieldSignature     = "Signature"
	fieldSecurityToken = "SecurityToken"
)

// version493 is RocketMQ 4.9.3, the last whose clients do not sign fieldUnique. RocketMQ 5
// leaves that field out for them, and RocketMQ 4 for every client.
const version493 = 399

// sign adds the signature of a complete request. Java: AclClientRPCHook.
func (f *Frame) sign(c acl.Credentials) {
	if _, ok := f.Ext.Get(fieldUnique); ok {
		f.Version = version493 // the one signature that all servers accept
	}
	f.put(fieldAccessKey, c.AccessKey)
	f.putIfAny(fieldSecurityToken, c.SecurityToken.Reveal())
	f.put(fieldSignature, c.SecretKey.Sign(f.signedFields(), f.Body))
}

// signature returns the signature of a request, or nil if it names no account.
func (f *Frame) signature() *protocol.Signature {
	key, _ := f.Ext.Get(fieldAccessKey)
	if key == "" {
		return nil
	}
	value, _ := f.Ext.Get(fieldSignature)
	return &protocol.Signature{AccessKey: key, Value: value, Fields: f.signedFields(), Body: f.Body}
}

// signedFields concatenates the values that a signature covers, in the order of their
// names. Of a repeated field the last counts, as everywhere: Java's binary headers have each
// field of a signed send twice. Java: AclUtils.combineRequestContent.
func (f *Frame) signedFields() []byte {
	var room [32]Field
	fields, size := room[:0], 0
	for _, x := range f.Ext {
		if x.Name != fieldSignature && (x.Name != fieldUnique || f.Version > version493) {
			fields, size = append(fields, x), size+len(x.Value)
		}
	}
	slices.SortStableFunc(fields, func(a, b Field) int { return strings.Compare(a.Name, b.Name) })
	content := make([]byte, 0, size)
	for i, x := range fields {
		if i+1 == len(fields) || fields[i+1].Name != x.Name {
			content = append(content, x.Value...)
		}
	}
	return content
}

// hasEmptyField reports whether a field has no value. RocketMQ decodes that as null from
// a binary header, and then verifies the signature against the text "null".
func (f *Frame) hasEmptyField() bool {
	return slices.ContainsFunc(f.Ext, func(x Field) bool { return x.Value == "" })
}
