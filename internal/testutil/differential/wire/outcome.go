package wire

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/remoting"
)

// describe returns what a client reads in a frame: its code, the shown fields and its messages.
func (q *request) describe(f *remoting.Frame) string {
	words := []string{fmt.Sprint(f.Code)}
	shown := slices.DeleteFunc(slices.Clone(q.shown), func(name string) bool {
		if name[0] == '~' {
			words = append(words, fmt.Sprint("remark=", strings.Contains(f.Remark, name[1:])))
		}
		return name[0] == '~'
	})
	// Clients read only the code of an error. Codes 19 to 21 are results of a pull.
	if f.Response() && f.Code != 0 && (f.Code < 19 || f.Code > 21) {
		return strings.Join(words, " ")
	}
	var records []message.View
	for rest := f.Body; q.records && len(rest) > 0; {
		v, err := message.ParseView(rest)
		if err != nil {
			return words[0] + " with an invalid message"
		}
		records, rest = append(records, v), rest[v.Size():]
	}
	if (q.code == 200050 || q.code == 200052) && !q.orderly() { // the order of queues is random
		slices.SortStableFunc(records, func(a, b message.View) int {
			return cmp.Or(cmp.Compare(a.ReconsumeTimes(), b.ReconsumeTimes()), cmp.Compare(a.QueueID(), b.QueueID()))
		})
	}
	q.remember(f, records)

	body, _ := remoting.ParseBody(f.Body) // any other body has no members
	properties := message.DecodeProperties(ext(f, "properties"))
	var ofRecords []string
	for _, shown := range shown {
		path := strings.Split(shown[1:], ".")
		name := path[len(path)-1]
		value, ok := f.Ext.Get(path[0])
		switch {
		case ok:
		case len(records) > 0:
			ofRecords = append(ofRecords, shown)
			continue
		case name == "body":
			value, ok = string(f.Body), true
		case properties[name] != "":
			value, ok = properties[name], true
		case path[0] == "*" || !body.Get(path[0]).Null():
			if value := q.member(body, path); shown[0] == '+' || value == "null" {
				words = append(words, name+"="+value)
				continue
			}
			ok = true
		}
		words = append(words, q.show(shown[:1]+name, value, ok))
	}
	for i, v := range records {
		if len(records) <= 6 || i == 0 || i == len(records)-1 {
			words = append(words, q.record(f, v, ofRecords))
		} else if i == 1 {
			words = append(words, fmt.Sprintf("(%d more)", len(records)-2))
		}
	}
	return strings.Join(words, " ")
}

func (q *request) show(shown, value string, ok bool) string {
	switch {
	case !ok:
		return shown[1:] + "=null"
	case shown[0] == '?':
		return shown[1:] + "=present"
	}
	return shown[1:] + "=" + q.text(value)
}

// record shows a message's body, its place, the attributes that are not 0, and the application's
// properties: TAGS, KEYS and those that begin with a lower-case letter.
func (q *request) record(f *remoting.Frame, v message.View, shown []string) string {
	words := []string{q.text(string(v.Body())), fmt.Sprintf("%d@%d", v.QueueID(), v.QueueOffset())}
	requested := ext(q.frame, "topic")
	switch {
	case q.frame.Code == 39: // a half message is in a queue that all scenarios share
		words, requested = words[:1], q.variable("T")
	case q.code == 200050 && !q.orderly() && v.ReconsumeTimes() > 0: // clients acknowledge it by its receipt
		words = words[:1]
	}
	if topic := string(v.Topic()); topic != requested {
		words = append(words, q.show("+topic", topic, true))
	}
	values := make(map[string]string)
	for pair := range strings.SplitSeq(string(v.Properties()), "\x02") { // Go's client keeps empty values
		if name, value, ok := strings.Cut(pair, "\x01"); ok && name != "" {
			values[name] = value
		}
	}
	for name, n := range map[string]int32{"flag": v.Flag(), "reconsumeTimes": reconsumeTimes(f, v)} {
		if n != 0 {
			values[name] = fmt.Sprint(n)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if name == "TAGS" || name == "KEYS" || unicode.IsLower([]rune(name)[0]) {
			words = append(words, q.show("+"+q.text(name), values[name], true))
		}
	}
	maps.Copy(values, map[string]string{
		"sysFlag": fmt.Sprint(v.SysFlag()), "bornTimestamp": fmt.Sprint(v.BornTime()), "bodyCRC": fmt.Sprint(v.BodyCRC()),
		"queueId": fmt.Sprint(v.QueueID()), "queueOffset": fmt.Sprint(v.QueueOffset()),
	})
	for _, name := range shown {
		value, ok := values[name[1:]]
		words = append(words, q.show(name, value, ok))
	}
	return "[" + strings.Join(words, " ") + "]"
}

func (q *request) orderly() bool { return ext(q.frame, "order") == "true" }

// reconsumeTimes prefers the count in the header of an orderly pop, as Java's client does.
func reconsumeTimes(f *remoting.Frame, v message.View) int32 {
	for item := range strings.SplitSeq(ext(f, "orderCountInfo"), ";") {
		count, ok := strings.CutPrefix(item, fmt.Sprintf("0 qo%d%%%d ", v.QueueID(), v.QueueOffset()))
		if n, err := strconv.ParseInt(count, 10, 32); ok && err == nil && n > 0 {
			return int32(n)
		}
	}
	return v.ReconsumeTimes()
}

// member shows the JSON value at a path, in which "*" is every item or member. It sorts lists,
// because they are sets in Java, and objects by their keys.
func (q *request) member(v remoting.Value, path []string) string {
	if len(path) > 0 && path[0] != "*" {
		return q.member(v.Get(path[0]), path[1:])
	}
	if v.Null() {
		return "null"
	}
	if text := v.Text(); text != "" {
		return q.text(text)
	}
	path = path[min(1, len(path)):]
	var items []string
	for _, item := range v.List() {
		items = append(items, q.member(item, path))
	}
	v.Each(func(name, value remoting.Value) {
		if id := name.Get("queueId"); !id.Null() {
			items = append(items, q.member(name.Get("topic"), nil)+"/"+id.Text()+":"+q.member(value, path))
		} else {
			items = append(items, q.member(name, nil)+":"+q.member(value, path))
		}
	})
	slices.Sort(items)
	return "(" + strings.Join(items, " ") + ")"
}

var (
	offsetID  = regexp.MustCompile(`\b7F000001[0-9A-F]{24}\b`)
	timestamp = regexp.MustCompile(`^\d{12,13}$`)
	plain     = regexp.MustCompile(`^[\w%*<>,.:-]+$`)
)

// text removes what differs between runs, and quotes or shortens the rest.
func (q *request) text(s string) string {
	if len(s) > 100 {
		return fmt.Sprintf("<%d-bytes>", len(s))
	}
	s = timestamp.ReplaceAllString(offsetID.ReplaceAllString(strings.ReplaceAll(s, q.run.id, ""), "<id>"), "<time>")
	if plain.MatchString(s) {
		return s
	}
	return strconv.Quote(s)
}
