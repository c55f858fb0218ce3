package remoting

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// TestJSONBodiesMatchGolden pins how every JSON body is written and read. One layout does
// both, so a round trip cannot find a wrong name. The golden file has these lines:
//
//	zero, blank, full  the bytes of the zero value, of zero-valued items, and of distinct values
//	false, negative    the members that change when one flag is false, or one number is negative
//	read, reversed     the result of decoding full, and of decoding it in reverse order
//	member             the fields that change when one member is absent, null or of a wrong type
//
// A commit that changes the file (-update) says why the new bytes are right.
// It runs in a bubble, because a default is the current time.
func TestJSONBodiesMatchGolden(t *testing.T) { synctest.Test(t, jsonBodiesMatchGolden) }

func jsonBodiesMatchGolden(t *testing.T) {
	const file = "testdata/bodies.txt"
	got := make(map[string]string)
	for _, e := range examplesOf() {
		for name, b := range bodiesOf(e) {
			if full := b.encode(filled(b.typ, 2)).Body; bytes.HasPrefix(full, []byte("{")) {
				got[name] = b.describe(t)
			}
		}
	}
	if *update {
		var all []byte
		for _, name := range sortedKeys(got) {
			all = fmt.Appendf(all, "# %s\n%s\n", name, got[name])
		}
		require.NoError(t, os.WriteFile(file, all, 0o644))
	}
	all, err := os.ReadFile(file)
	require.NoError(t, err)
	want := make(map[string]string)
	for _, section := range strings.Split("\n"+string(all), "\n# ")[1:] {
		name, lines, _ := strings.Cut(section, "\n")
		want[name] = lines
	}
	require.Equal(t, sortedKeys(want), sortedKeys(got), "each JSON body needs a golden: go test ./remoting -run TestJSONBodiesMatchGolden -update")
	for name := range want {
		assert.Equal(t, strings.TrimSpace(want[name]), strings.TrimSpace(got[name]), name)
	}
}

// bodyCodec encodes and decodes one direction of a command. Values are pointers to typ.
type bodyCodec struct {
	typ    reflect.Type
	encode func(any) *Frame
	decode func(*Frame) (any, error)
}

func bodiesOf(e example) map[string]bodyCodec {
	request, response := e.cmd.(interface {
		bodyCodecs(protocol.Request) (request, response bodyCodec)
	}).bodyCodecs(e.q)
	return map[string]bodyCodec{e.name + " request": request, e.name + " response": response}
}

func (c *command[Q, R]) bodyCodecs(q protocol.Request) (request, response bodyCodec) {
	return bodyCodec{
			typ:    reflect.TypeFor[Q]().Elem(),
			encode: func(v any) *Frame { return c.request(v.(Q)) },
			decode: func(f *Frame) (any, error) { return c.decodeRequest(f) },
		}, bodyCodec{
			typ: reflect.TypeFor[R](),
			encode: func(v any) *Frame {
				f := responseTo(&Frame{})
				c.encodeResponse(site{broker: "broker-a"}, q.(Q), v.(*R), f)
				return f
			},
			decode: func(f *Frame) (any, error) { return c.decodeResponse(f) },
		}
}

func (b bodyCodec) describe(t *testing.T) string {
	var out strings.Builder
	parse := func(v any) Value {
		body, err := ParseBody(b.encode(v).Body)
		require.NoError(t, err)
		return body
	}
	blank := filled(b.typ, 1)
	eachLeaf("", reflect.ValueOf(blank), func(_ string, v reflect.Value) { v.SetZero() })
	fmt.Fprintf(&out, "zero %s\n", b.encode(reflect.New(b.typ).Interface()).Body)
	fmt.Fprintf(&out, "blank %s\n", b.encode(blank).Body)
	fmt.Fprintf(&out, "full %s\n", b.encode(filled(b.typ, 2)).Body)

	one := filled(b.typ, 1)
	body, frame := parse(one), b.encode(one)
	eachLeaf("", reflect.ValueOf(one), func(path string, v reflect.Value) {
		switch {
		case v.Kind() == reflect.Bool:
			v.SetBool(false)
			fmt.Fprintf(&out, "false %s: %s\n", path, difference(memberLines(body), memberLines(parse(one))))
			v.SetBool(true)
		case v.Kind() == reflect.Int64 && b.typ != reflect.TypeFor[protocol.BatchAckRequest]():
			v.SetInt(-v.Int())
			fmt.Fprintf(&out, "negative %s: %s\n", path, difference(memberLines(body), memberLines(parse(one))))
			v.SetInt(-v.Int())
		}
	})

	read := func(body string) []string {
		f := *frame
		f.Ext = slices.DeleteFunc(slices.Clone(f.Ext), func(x Field) bool { return x.Name == "bodyCrc32" })
		f.Body = []byte(body)
		v, err := b.decode(&f)
		var refused *protocol.Error
		switch {
		case err == nil:
			return fieldLines("", reflect.ValueOf(v))
		case errors.As(err, &refused):
			return []string{fmt.Sprintf("!code %d", int(refused.Code))}
		case errors.Is(err, errBadBody):
			return []string{"!body"}
		}
		require.ErrorIs(t, err, errBadHeader)
		return []string{"!header"}
	}
	two := parse(filled(b.typ, 2))
	fmt.Fprintf(&out, "read %s\n", strings.Join(read(formatValue(two)), " "))
	fmt.Fprintf(&out, "reversed %s\n", difference(read(formatValue(two)), read(formatValue(reversed(two)))))

	base := read(formatValue(body))
	eachMember("", &body, nil, func(path string, v, name *Value) {
		var results []string
		inputs := make(map[string][]string) // by result
		try := func(input, body string) {
			result := difference(base, read(body))
			if inputs[result] == nil {
				results = append(results, result)
			}
			inputs[result] = append(inputs[result], input)
		}
		if name != nil {
			old := *name
			*name = Value{kind: kindText, text: "unknown"}
			try("renamed", formatValue(body))
			if alias := memberAliases[old.text]; alias != "" {
				name.text = alias
				try(alias, formatValue(body))
			}
			*name = old
		} else if path == "" {
			try("empty", "")
		}
		old := *v
		for _, input := range []string{`null`, `""`, `"x"`, `[]`, `{}`, `true`, `"7"`, `-1`, `4294967297`} {
			*v = Value{kind: kindBare, text: input}
			try(input, formatValue(body))
		}
		*v = old
		fmt.Fprintf(&out, "member %s", path)
		for _, result := range results {
			fmt.Fprintf(&out, " | %s -> %s", strings.Join(inputs[result], " "), result)
		}
		out.WriteByte('\n')
	})
	return out.String()
}

// memberAliases are the names that other clients and servers use for a member.
var memberAliases = map[string]string{"topicSysFlag": "topicSynFlag", "droped": "dropped"}

// filled returns a pointer to a value whose fields are distinct and not zero. Its slices
// and maps have n items.
func filled(typ reflect.Type, n int) any {
	next := int64(100)
	var fill func(reflect.Value)
	fill = func(v reflect.Value) {
		next++
		switch v.Interface().(type) {
		case []byte, netip.AddrPort, [][2]time.Time: // not part of a JSON body
			return
		case time.Time:
			v.Set(reflect.ValueOf(time.UnixMilli(1700000000000 + next)))
			return
		case acl.Secret:
			v.Set(reflect.ValueOf(acl.NewSecret(fmt.Sprint("s", next))))
			return
		case time.Duration:
			v.SetInt(next * int64(time.Millisecond))
			return
		case protocol.Attributes:
			v.SetString(string(protocol.AttributesOf(map[string]string{"+a": fmt.Sprint("s", next)})))
			return
		case protocol.MessageModel, protocol.ConsumeFrom, protocol.ConsumeResult, protocol.PopSource:
			v.SetInt(1)
			return
		}
		switch v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.String:
			v.SetString(fmt.Sprint("s", next))
		case reflect.Float64:
			v.SetFloat(float64(next) + 0.5)
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				fill(v.Index(i))
			}
		case reflect.Map:
			v.Set(reflect.MakeMap(v.Type()))
			for range n {
				key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
				fill(key)
				fill(value)
				v.SetMapIndex(key, value)
			}
		case reflect.Func: // not sent
		default:
			v.SetInt(next)
		}
	}
	v := reflect.New(typ)
	fill(v.Elem())
	return v.Interface()
}

// eachLeaf calls f for the scalar fields of v, except those in maps.
func eachLeaf(path string, v reflect.Value, f func(path string, v reflect.Value)) {
	switch {
	case v.Kind() == reflect.Map:
	case v.Kind() == reflect.Pointer:
		eachLeaf(path, v.Elem(), f)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			eachLeaf(path, v.Index(i), f)
		}
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[acl.Secret]() && v.Type() != reflect.TypeFor[time.Time]():
		for field, value := range v.Fields() {
			eachLeaf(path+"."+field.Name, value, f)
		}
	default:
		f(path, v)
	}
}

// fieldLines lists the fields of v as path=value. It distinguishes nil from empty.
func fieldLines(path string, v reflect.Value) (lines []string) {
	if secret, ok := v.Interface().(acl.Secret); ok {
		v = reflect.ValueOf(secret.Reveal())
	}
	switch x := v.Interface().(type) {
	case []byte:
		return []string{fmt.Sprintf("%s=%t", path, x != nil)}
	case time.Time:
		if x.IsZero() {
			return []string{path + "=never"}
		}
		return []string{fmt.Sprintf("%s=%d", path, x.UnixMilli())}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if v.IsNil() {
			return []string{path + "=nil"}
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		return fieldLines(path, v.Elem())
	case reflect.Struct:
		for field, value := range v.Fields() {
			lines = append(lines, fieldLines(path+"."+field.Name, value)...)
		}
	case reflect.Slice:
		for i := range v.Len() {
			lines = append(lines, fieldLines(fmt.Sprintf("%s[%d]", path, i), v.Index(i))...)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			lines = append(lines, fieldLines(fmt.Sprintf("%s[%v]", path, key), value)...)
		}
		slices.Sort(lines)
	default:
		return []string{fmt.Sprintf("%s=%#v", path, v)}
	}
	if lines == nil {
		return []string{path + "=empty"}
	}
	return lines
}

// eachMember calls f for v and every value in it. name is nil except for members of objects.
func eachMember(path string, v, name *Value, f func(path string, v, name *Value)) {
	f(path, v, name)
	for i := range v.items {
		if v.kind == kindList {
			eachMember(path+"[]", &v.items[i], nil, f)
		} else if key := &v.items[i&^1]; i%2 == 1 {
			eachMember(path+"."+key.text, &v.items[i], key, f)
		} else if key.kind == kindObject {
			eachMember(path+".key", key, nil, f)
		}
	}
}

func memberLines(body Value) (lines []string) {
	eachMember("", &body, nil, func(path string, v, _ *Value) {
		if len(v.items) == 0 {
			lines = append(lines, path+"="+formatValue(*v))
		}
	})
	return lines
}

// difference returns the lines that are new in after, and the number of lines lost.
func difference(before, after []string) string {
	added := slices.DeleteFunc(slices.Clone(after), func(line string) bool { return slices.Contains(before, line) })
	if lost := len(before) - len(after); lost > 0 && (len(after) == 0 || after[0][0] != '!') {
		added = append(added, fmt.Sprintf("(-%d)", lost))
	}
	if len(added) == 0 {
		return "same"
	}
	return strings.Join(added, " ")
}

func formatValue(v Value) string {
	var parts []string
	switch v.kind {
	case kindNull:
		return "null"
	case kindText:
		return strconv.Quote(v.text)
	case kindList:
		for _, item := range v.items {
			parts = append(parts, formatValue(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case kindObject:
		v.Each(func(name, value Value) { parts = append(parts, formatValue(name)+":"+formatValue(value)) })
		return "{" + strings.Join(parts, ",") + "}"
	}
	return v.text
}

// reversed reverses every list and object, which shows what decoding sorts.
func reversed(v Value) Value {
	out := Value{kind: v.kind, text: v.text}
	for _, item := range v.List() {
		out.items = slices.Insert(out.items, 0, reversed(item))
	}
	v.Each(func(name, value Value) { out.items = slices.Insert(out.items, 0, name, reversed(value)) })
	return out
}
