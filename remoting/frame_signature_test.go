package remoting

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestASignatureCoversTheValuesInTheOrderOfTheirNamesAndTheBody(t *testing.T) {
	key := acl.Credentials{AccessKey: "key", SecretKey: acl.NewSecret("secret"), SecurityToken: acl.NewSecret("token")}
	signed := Frame{Ext: Fields{{"topic", "T"}, {"consumerGroup", "G"}, {"queueId", "7"}}, Body: []byte("body")}
	signed.sign(key)
	assert.Equal(t, "011D0KTte54Cy1xY7sfiat4ubOA=", signed.signature().Value, "HMAC-SHA1 of keytokenG7Tbody")

	valid := func(change func(*Frame)) bool {
		f := signed
		f.Ext = slices.Clone(f.Ext)
		change(&f)
		s := f.signature()
		return key.SecretKey.Sign(s.Fields, s.Body) == s.Value
	}
	uniqueQuery := func(version int32) func(*Frame) {
		return func(f *Frame) { f.Language, f.Version = LanguageJava, version; f.put("_UNIQUE_KEY_QUERY", "true") }
	}
	assert.True(t, valid(func(f *Frame) { slices.Reverse(f.Ext) }))
	assert.True(t, valid(func(f *Frame) { f.put("topic", "T") }), "Java repeats fields in a binary header")
	assert.True(t, valid(uniqueQuery(version493)))
	assert.False(t, valid(uniqueQuery(version5)))
	assert.False(t, valid(func(f *Frame) { f.put("topic", "U") }), "the last value of a repeated field is served")
	assert.False(t, valid(func(f *Frame) { f.Body = []byte("other") }))
	assert.Nil(t, new(Frame).signature())

	query := Frame{Version: Version, Ext: Fields{{fieldUnique, "true"}}}
	query.sign(key)
	assert.Equal(t, key.SecretKey.Sign([]byte("keytoken")), query.signature().Value, "RocketMQ 4 leaves the field out")
	assert.Equal(t, "keytoken", string(query.signature().Fields))
}

func TestARequestNamesItsBrokerAndIsSignedLast(t *testing.T) {
	for field, q := range map[string]protocol.Request{"n": &protocol.SendMessageRequest{Topic: "T"}, "bname": &protocol.GetMaxOffsetRequest{Topic: "T"}} {
		cmd, err := testTable.outgoing(q)
		assert.NoError(t, err)
		c := &client{link: new(link), broker: "broker-a", greeting: Fields{{fieldNode, "me"}}}
		plain := cmd.encode(new(Frame), q, LanguageUnknown)
		want := append(slices.Clone(plain.Ext), Field{field, "broker-a"})
		c.complete(plain)
		assert.Equal(t, want, plain.Ext, "nothing else is added without credentials")
		assert.Equal(t, Binary, plain.Serialize)

		c.credentials = acl.NewCredentials("key", "secret")
		f := cmd.encode(new(Frame), q, LanguageUnknown)
		c.complete(f)
		s := f.signature()
		assert.Equal(t, c.credentials.SecretKey.Sign(s.Fields, s.Body), s.Value)
		assert.Equal(t, "me", f.node())
		assert.Equal(t, field == "n", f.Serialize == JSON, "only the send has empty fields")
	}
}
