package wire

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/remoting"
)

// errNoMessage is an outcome: an earlier step did not send or deliver the message that a step refers to.
var errNoMessage = errors.New("no message to refer to")

// field has its variables unexpanded.
type field struct {
	name, value string
	omitted     bool
}

type fields []field

func parseField(arg string) field {
	if name, ok := strings.CutPrefix(arg, "-"); ok {
		return field{name: name, omitted: true}
	}
	name, value, _ := strings.Cut(arg, "=")
	return field{name: name, value: value}
}

func parseFields(text string) (all fields) {
	for _, arg := range split(text) {
		if f := parseField(arg); !all.replace(f) {
			all = append(all, f)
		}
	}
	return all
}

func (all fields) replace(f field) bool {
	i := slices.IndexFunc(all, func(old field) bool { return old.name == f.name })
	if i >= 0 {
		all[i] = f
	}
	return i >= 0
}

func (all fields) get(name string) (value string, ok bool) {
	i := slices.IndexFunc(all, func(f field) bool { return f.name == name && !f.omitted })
	if i < 0 {
		return "", false
	}
	return all[i].value, true
}

// request is a step merged with the defaults of its verb.
type request struct {
	verb
	run     *run
	client  string
	fields  fields // of the header; a property's name begins with a dot
	objects []fields
	options fields
	items   []string
	shown   []string
	err     error // of the first variable that could not be expanded

	frame *remoting.Frame
	sent  subject
}

func (r *run) request(s step) (*request, error) {
	v, ok := verbs[s.verb]
	if !ok {
		return nil, fmt.Errorf("unknown verb %s", s.verb)
	}
	q := &request{
		verb: v, run: r, client: s.client, fields: parseFields(v.header), shown: split(v.show),
		options: parseFields("-body -of -@code @version=479 @language=0 -@binary -@oneway @secret=pw"),
	}
	for _, object := range v.json {
		q.objects = append(q.objects, parseFields(object))
	}
	for _, arg := range s.args {
		f := parseField(arg)
		switch {
		case arg[0] == '+' || arg[0] == '?' || arg[0] == '~':
			q.shown = append(q.shown, arg)
		case arg[0] == '!':
			q.shown = slices.DeleteFunc(q.shown, func(name string) bool { return name[1:] == arg[1:] })
		case f.name == "item":
			q.items = append(q.items, f.value)
		case q.options.replace(f), q.fields.replace(f), slices.ContainsFunc(q.objects, func(o fields) bool { return o.replace(f) }):
		case f.name[0] == '.' && v.sends:
			q.fields = append(q.fields, f)
		default:
			return nil, fmt.Errorf("verb %s has no field %s", s.verb, f.name)
		}
	}
	q.build()
	return q, q.err
}

func (q *request) build() {
	number := func(name string) int32 {
		text, _ := q.options.get(name)
		n, err := strconv.ParseInt(cmp.Or(text, fmt.Sprint(q.code)), 10, 32)
		q.err = cmp.Or(q.err, err)
		return int32(n)
	}
	f := &remoting.Frame{Code: number("@code"), Version: number("@version"), Language: remoting.Language(number("@language"))}
	if _, ok := q.options.get("@binary"); ok {
		f.Serialize = remoting.Binary
	}
	if _, ok := q.options.get("@oneway"); ok {
		f.Flag = remoting.FlagOneway
	}
	switch body, ok := q.options.get("body"); {
	case ok:
		f.Body = []byte(q.expand(body))
	case q.objects != nil:
		f.Body = []byte(q.object(q.objects))
	case q.items != nil:
		for _, item := range q.items {
			body, properties, _ := strings.Cut(item, " ")
			all := parseFields(".UNIQ_KEY=$newKey " + properties)
			flag, _ := all.get("flag")
			n, _ := strconv.Atoi(flag) // 0 if it is missing
			f.Body = message.AppendBatch(f.Body, int32(n), []byte(q.expand(body)), q.properties(all))
		}
	case q.sends:
		q.run.bodies++
		f.Body = fmt.Append(nil, "m", q.run.bodies)
	}
	for _, h := range q.fields {
		switch {
		case h.name == "properties" && h.omitted:
			if h.value = q.properties(q.fields); h.value == "" {
				continue
			}
			key, _ := message.Property(h.value, "UNIQ_KEY")
			q.sent = subject{"body": string(f.Body), "sentKey": key}
		case h.omitted || h.name[0] == '.':
			continue
		default:
			h.value = q.expand(h.value)
		}
		if q.sends && q.code != 10 && q.code != 324 {
			h.name = shortNames[h.name]
		}
		f.Ext = append(f.Ext, remoting.Field{Name: h.name, Value: h.value})
	}
	q.sign(f)
	q.frame = f
}

func (q *request) properties(all fields) string {
	var b strings.Builder
	for _, f := range all {
		if name, ok := strings.CutPrefix(f.name, "."); ok && !f.omitted {
			b.WriteString(q.expand(name) + "\x01" + q.expand(f.value) + "\x02")
		}
	}
	return b.String()
}

// object encodes the first of objects. A value that is not JSON becomes a string.
func (q *request) object(objects []fields) string {
	var members []string
	for _, f := range objects[0] {
		if f.omitted {
			continue
		}
		value := q.expand(f.value)
		if strings.Trim(f.value, "[]") == "@" || strings.HasPrefix(f.value, "[@,") {
			value = strings.Replace(value, "@", q.object(objects[1:]), 1)
		} else if !json.Valid([]byte(value)) {
			quoted, _ := json.Marshal(value) // a string cannot fail
			value = string(quoted)
		}
		members = append(members, fmt.Sprintf("%q:%s", f.name, value))
	}
	return "{" + strings.Join(members, ",") + "}"
}

var operation = regexp.MustCompile(`^(.+?)([-+*:])(\d+)$`)

func (q *request) expand(text string) string {
	return os.Expand(text, func(name string) string {
		if digits, ok := strings.CutPrefix(name, "0x"); ok {
			b, err := hex.DecodeString(digits)
			q.err = cmp.Or(q.err, err)
			return string(b)
		}
		m := operation.FindStringSubmatch(name)
		if m == nil {
			return q.variable(name)
		}
		n, _ := strconv.Atoi(m[3]) // digits
		switch m[2] {
		case "*":
			return strings.Repeat(m[1], n)
		case ":":
			return (q.variable(m[1]) + strings.Repeat("x", n))[:n]
		case "-":
			n = -n
		}
		base, err := strconv.ParseInt(q.variable(m[1]), 10, 64)
		q.err = cmp.Or(q.err, err)
		return fmt.Sprint(base + int64(n))
	})
}

func (q *request) variable(name string) string {
	switch {
	case name == strings.ToUpper(name):
		return name + q.run.id
	case name == "client":
		return strings.ToUpper(q.client) + q.run.id
	case name == "now":
		return fmt.Sprint(time.Now().UnixMilli())
	case name == "newKey":
		q.run.keys++
		return fmt.Sprint("KEY", q.run.keys, q.run.id)
	}
	of, _ := q.options.get("of")
	value, err := q.run.subjects.variable(name, of)
	q.err = cmp.Or(q.err, err)
	return value
}
