package send

import (
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// origin adds the properties that say where a message was stored. Official clients
// need CLUSTER to reply, and MSG_REGION and TRACE_ON to trace.
type origin struct{ text string }

func newOrigin(cluster string) *origin {
	return &origin{message.EncodeProperties(map[string]string{
		message.PropCluster: cluster, message.PropMsgRegion: protocol.DefaultRegion, message.PropTraceOn: "true",
	})}
}

// fits reports whether Java, which reads their length as signed, could still decode
// props with the origin.
func (o *origin) fits(props string) bool {
	return len(props)+len(o.text) <= message.MaxPropertiesLength
}

// after returns terminated props followed by the origin, if it fits.
func (o *origin) after(props string) string {
	if !o.fits(props) {
		return props
	}
	return props + o.text
}

// add adds rec to b with the properties that after returns, without allocating.
func (o *origin) add(b *store.Batch, rec *message.Record) error {
	if !o.fits(rec.Properties) {
		return b.Add(rec)
	}
	return b.AddWith(rec, o.text)
}

func isOrigin(name string) bool {
	return name == message.PropCluster || name == message.PropMsgRegion || name == message.PropTraceOn
}

// withoutOrigin removes the origin of a message that was stored before.
func withoutOrigin(props string) string {
	return string(message.AppendWithout(nil, props, message.PropCluster, message.PropMsgRegion, message.PropTraceOn))
}
