package remoting

import (
	"fmt"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// fieldShortBroker is fieldBroker in a send with short names.
const fieldShortBroker = "n"

// brokerField returns the field in which a request names its broker group.
func (f *Frame) brokerField() string {
	if f.Code == codeSendMessageV2 || f.Code == codeSendBatchMessage || f.Code == codeSendReplyV2 {
		return fieldShortBroker
	}
	return fieldBroker
}

// refuseMisdirected refuses a request that is meant for another broker, and reports
// whether it did. PocketMQ's clients name the cluster once for the connection and the group
// in every request. Official clients name the group in requests about a queue.
//
// Differs: RocketMQ's broker ignores the name.
func (s *session) refuseMisdirected(f *Frame) bool {
	if s.misdirected || s.l.cluster == "" {
		return s.misdirected
	}
	if !s.connected {
		cluster, _ := f.Ext.Get(fieldToCluster)
		group, _ := f.Ext.Get(fieldToBroker)
		if differs(cluster, s.l.cluster) || differs(group, s.l.broker) {
			s.turnAway(s.l.identity())
			return true
		}
	}
	if group, _ := f.Ext.Get(f.brokerField()); differs(group, s.l.broker) {
		refuse(s.link, f, protocol.SystemError, "the request is for broker group %q, but %s; refresh the route", truncate.Name(group), s.l.identity())
		return true
	}
	return false
}

// turnAway notifies a PocketMQ client that no request of this connection is served.
func (s *session) turnAway(reason string) {
	s.misdirected = true
	notice := ownCommand(codeOtherBroker)
	notice.Remark = reason
	_ = s.link.trySend(notice) // the client ends the connection
}

// differs reports whether the caller expects a name and the actual one is different.
func differs(expected, name string) bool { return expected != "" && expected != name }

func (e *endpoint) identity() string {
	return fmt.Sprintf("%s of cluster %s listens there", e.broker, e.cluster)
}

// otherBrokerError ends a connection to a broker that the client did not expect. That
// broker has served none of its requests.
type otherBrokerError string

func (e otherBrokerError) Error() string { return string(e) }
