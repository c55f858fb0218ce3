package remoting

import (
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

func kvConfigCommands() []codec {
	return []codec{
		// Java: PutKVConfigRequestHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.PutKVConfigRequest) {
				b.text("namespace", &q.Namespace)
				b.text("key", &q.Key)
				b.text("value", &q.Value)
			}, nil),

		// Java: GetKVConfigRequestHeader.
		define(spec{to: toNameServer},
			func(b *binder, q *protocol.GetKVConfigRequest) {
				b.text("namespace", &q.Namespace)
				b.text("key", &q.Key)
			},
			func(b *binder, r *protocol.GetKVConfigResponse) { b.text("value", &r.Value, optional) }),

		// Java: DeleteKVConfigRequestHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.DeleteKVConfigRequest) {
				b.text("namespace", &q.Namespace)
				b.text("key", &q.Key)
			}, nil),

		// Java: GetKVListByNamespaceRequestHeader.
		define(spec{to: toNameServer},
			func(b *binder, q *protocol.ListKVConfigRequest) { b.text("namespace", &q.Namespace) },
			func(b *binder, r *protocol.ListKVConfigResponse) { b.object(func(o object) { o.kvTable(&r.Table) }) }),

		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.UpdateNameServerConfigRequest) { b.properties(&q.Settings) }, nil),

		define(spec{to: toNameServer}, noFields[protocol.GetNameServerConfigRequest],
			func(b *binder, r *protocol.GetNameServerConfigResponse) { b.settings(&r.Settings) }),
	}
}

// kvTable binds the member of {"table":{...}}. A missing table decodes as nil. Java: KVTable.
func (o object) kvTable(t *map[string]string) {
	if !o.has("table", true) {
		return
	}
	member(o, "table", t, (*writer).textMap, textMapOf)
	if o.decoding && o.v.Get("table").kind != kindObject {
		o.b.strict.fail("table is not a JSON object")
	}
}

// settings binds a body of "name=value" lines. Java: MixAll.properties2String.
func (b *binder) settings(v *map[string]string) {
	if !b.decoding {
		for _, name := range sortedKeys(*v) {
			b.f.Body = fmt.Appendf(b.f.Body, "%s=%s\n", name, (*v)[name])
		}
		return
	}
	*v = make(map[string]string)
	for line := range strings.Lines(string(b.f.Body)) {
		line = strings.TrimSpace(line)
		if name, value, ok := strings.Cut(line, "="); ok && !strings.HasPrefix(line, "#") {
			(*v)[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
}

// properties binds a body of text.
func (b *binder) properties(v *string) {
	body := []byte(*v)
	b.bytes(&body)
	decoded(b, v, string(body))
}
