package remoting

import (
	"strconv"
	"time"
)

// Extension fields of PocketMQ; see the package documentation. RocketMQ's servers ignore unknown
// fields.
const (
	fieldNode    = "pmq.node"
	fieldLeft    = "pmq.left"
	fieldEpoch   = "pmq.epoch"
	fieldElected = "pmq.elected"
	fieldRankOf  = "pmq.rankOf"
	fieldRank    = "pmq.rank"
	fieldMembers = "pmq.members"

	fieldIncarnation = "pmq.incarnation"

	fieldResetTopic  = "pmq.resetTopic"
	fieldResetBroker = "pmq.resetBroker"
	fieldResetQueue  = "pmq.resetQueue"

	fieldToCluster = "pmq.cluster"
	fieldToBroker  = "pmq.broker"
)

// putEpoch writes the log epoch that a frame's offsets refer to, if it is known.
func (f *Frame) putEpoch(epoch int64) {
	if epoch != 0 {
		f.putLong(fieldEpoch, epoch)
	}
}

// epoch reads the field of putEpoch, or 0 if it is absent.
func (h *header) epoch() int64 { return h.longOr(fieldEpoch, 0) }

// maxNode is the maximum length of a node name. A longer name is ignored.
const maxNode = 255

// putLeft writes the caller's remaining timeout in milliseconds. It rounds up, so that the server
// does not time out before the caller.
func (f *Frame) putLeft(left time.Duration) {
	ms := int64((left + time.Millisecond - 1) / time.Millisecond)
	f.Ext = append(f.Ext, Field{fieldLeft, strconv.FormatInt(max(ms, 1), 10)})
}

// left reads the field of putLeft. It reports false if the field is absent.
func (f *Frame) left() (time.Duration, bool) {
	text, ok := f.Ext.Get(fieldLeft)
	if !ok {
		return 0, false
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms <= 0 {
		return 0, false
	}
	return duration(ms), true
}

// node returns the name of the sending node, or "" if the request has none.
func (f *Frame) node() string {
	name, _ := f.Ext.Get(fieldNode)
	if len(name) > maxNode {
		return ""
	}
	return name
}

// until returns the caller's deadline, or zero if the request has none.
func (f *Frame) until() time.Time {
	if left, ok := f.left(); ok {
		return time.Now().Add(left)
	}
	return time.Time{}
}
