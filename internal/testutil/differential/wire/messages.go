package wire

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/remoting"
)

// subject has the variables of one send or one delivery, and its "body".
type subject map[string]string

// subjects are in the order of their events. Of the messages of one response, the first comes last.
type subjects []subject

var (
	sentVariables     = []string{"sentKey", "sentId", "sentPosition", "sentOffset", "sentHandle"}
	deliveryVariables = []string{"key", "position", "storeTime", "queue", "offset"}
	// The parts of a POP receipt, in order.
	receiptVariables = []string{"start", "popTime", "invisibleTime", "reviveQid", "kind", "brokerName", "queue", "offset"}
)

func (all subjects) variable(name, of string) (string, error) {
	if name == "receipt" {
		var parts []string
		for _, name := range receiptVariables {
			part, err := all.variable(name, of)
			if err != nil {
				return "", err
			}
			parts = append(parts, part)
		}
		return strings.Join(parts, " "), nil
	}
	if !slices.Contains(slices.Concat(sentVariables, deliveryVariables, receiptVariables, []string{"receiptTopic"}), name) {
		return "", fmt.Errorf("unknown variable %s", name)
	}
	if s := all.find(name, of); s != nil {
		return s[name], nil
	}
	return "", errNoMessage
}

// find returns the subject that has a variable and that the option "of" selects, or nil.
func (all subjects) find(variable, of string) subject {
	body, number, _ := strings.Cut(of, "#")
	found := slices.DeleteFunc(slices.Clone(all), func(s subject) bool { return s[variable] == "" || body != "" && s["body"] != body })
	n, err := strconv.Atoi(number)
	if err != nil {
		n = len(found)
	}
	if n < 1 || n > len(found) {
		return nil
	}
	return found[n-1]
}

func ext(f *remoting.Frame, name string) string {
	value, _ := f.Ext.Get(name)
	return value
}

// remember keeps what later steps can refer to.
func (q *request) remember(response *remoting.Frame, records []message.View) {
	all := &q.run.subjects
	if id, _, _ := strings.Cut(ext(response, "msgId"), ","); q.sent != nil {
		if _, position, err := message.ParseOffsetMsgID(id); err == nil {
			maps.Copy(q.sent, subject{"sentId": id, "sentPosition": fmt.Sprint(position),
				"sentOffset": ext(response, "queueOffset"), "sentHandle": ext(response, "recallHandle")})
			*all = append(*all, q.sent)
		}
	}
	for _, v := range slices.Backward(records) {
		key, _ := message.Property(string(v.Properties()), "UNIQ_KEY")
		s := subject{
			"body": string(v.Body()), "key": key, "position": fmt.Sprint(v.Position()), "storeTime": fmt.Sprint(v.StoreTime()),
			"queue": fmt.Sprint(v.QueueID()), "offset": fmt.Sprint(v.QueueOffset()),
		}
		if q.code == 200050 {
			s.addReceipt(q.frame, response, v)
		}
		*all = append(*all, s)
	}
	of, _ := q.options.get("of")
	if old := all.find("popTime", of); q.code == 200053 && old != nil && ext(response, "popTime") != "" {
		s := maps.Clone(old)
		maps.Copy(s, subject{"start": s["offset"], "popTime": ext(response, "popTime"),
			"invisibleTime": ext(response, "invisibleTime"), "reviveQid": ext(response, "reviveQid")})
		*all = append(*all, s)
	}
}

// addReceipt derives the receipt as Java's client does: from POP_CK, or else from the header.
func (s subject) addReceipt(request, response *remoting.Frame, v message.View) {
	maps.Copy(s, subject{"popTime": ext(response, "popTime"), "invisibleTime": ext(response, "invisibleTime"),
		"reviveQid": ext(response, "reviveQid"), "kind": "0", "brokerName": "broker-a"})
	for item := range strings.SplitSeq(ext(response, "startOffsetInfo"), ";") {
		if start, ok := strings.CutPrefix(item, "0 "+s["queue"]+" "); ok {
			s["start"] = start
		}
	}
	receipt, _ := message.Property(string(v.Properties()), "POP_CK")
	for i, part := range strings.Fields(receipt) {
		if i < len(receiptVariables) {
			s[receiptVariables[i]] = part
		}
	}
	group, topic := message.RetryTopic(ext(request, "consumerGroup")), ext(request, "topic")
	s["receiptTopic"] = cmp.Or(map[string]string{"1": group + "_" + topic, "2": group + "+" + topic}[s["kind"]], topic)
}
