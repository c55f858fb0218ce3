package message

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// keyedExt gives a message of one key, by far the most frequent kind, a home
// for its Keys within the same allocation.
type keyedExt struct {
	Ext
	key [1]string
}

// DecodeExt decodes the stored record at the start of rec. The message owns its memory and
// does not retain rec. A compressed body is decompressed, up to c.InflateLimit. brokerName
// becomes Queue.BrokerName.
//
// topic is a hint. If it is the record's topic, the message reuses the string. If it is
// one of the record's light queues, Queue and QueueOffset refer to that queue.
//
// A record that cannot be decoded or decompressed fails with ErrBadRecord. DecodeExt does
// not verify the body's checksum: see View.CheckBody. Java: MessageDecoder.clientDecode,
// PullAPIWrapper.processPullResult.
func (c *Codec) DecodeExt(rec []byte, brokerName, topic string) (*Ext, error) {
	var at places
	v, err := at.parse(rec)
	if err != nil {
		return nil, err
	}
	keyed := new(keyedExt)
	d := decoder{codec: c, brokerName: brokerName, topic: topic}
	d.text.Grow(textSize(v, &at) + len(c.originOf(brokerName)))
	if err := d.decode(keyed, v, &at); err != nil {
		return nil, err
	}
	return &keyed.Ext, nil
}

const (
	maxShared     = 32      // messages that share allocations
	maxSharedBody = 2 << 10 // a larger body has an allocation of its own
)

// AppendExts decodes each record like DecodeExt and appends the messages to dst. It takes
// three allocations for up to 32 small messages. Messages do not overlap, but retaining
// one retains up to 31 others of the same call, except for their bodies above 2 KiB. On
// error it returns the messages before the bad record.
func (c *Codec) AppendExts(dst []*Ext, records [][]byte, brokerName, topic string) ([]*Ext, error) {
	d := decoder{codec: c, brokerName: brokerName, topic: topic}
	for len(records) > 0 {
		n := min(len(records), maxShared)
		var err error
		if dst, err = d.appendShared(dst, records[:n]); err != nil {
			return dst, err
		}
		records = records[n:]
	}
	return dst, nil
}

// decoder decodes records of one queue.
type decoder struct {
	codec             *Codec
	brokerName, topic string
	text              strings.Builder // the messages' properties and IDs
	// ignored is the end of the previous message's properties from which no field is
	// set. Brokers end those of every message alike.
	ignored string
}

// appendShared decodes up to maxShared records.
func (d *decoder) appendShared(dst []*Ext, records [][]byte) (_ []*Ext, bad error) {
	var (
		at     [maxShared]places
		bodies [maxShared][]byte
		text   int
	)
	for i, rec := range records {
		var v View
		if v, bad = at[i].parse(rec); bad != nil {
			records = records[:i]
			break
		}
		if sharesBody(v, &at[i]) {
			bodies[i] = v[at[i].body:at[i].bodyEnd]
		}
		text += textSize(v, &at[i])
	}
	exts, joined := make([]keyedExt, len(records)), bytes.Join(bodies[:len(records)], nil)
	d.text.Reset()
	d.text.Grow(text + len(records)*len(d.codec.originOf(d.brokerName)))
	for i, rec := range records {
		if n := len(bodies[i]); n > 0 {
			exts[i].Body, joined = joined[:n:n], joined[n:]
		}
		if err := d.decode(&exts[i], View(rec[:View(rec).int32At(0)]), &at[i]); err != nil {
			return dst, err
		}
		dst = append(dst, &exts[i].Ext)
	}
	return dst, bad
}

// sharesBody reports whether a record's body is small and stored as it is delivered.
func sharesBody(v View, at *places) bool {
	return at.bodyEnd-at.body <= maxSharedBody && v.SysFlag()&FlagCompressed == 0
}

// ownBytes returns a copy of b, nil if it is empty.
func ownBytes(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)[:len(b):len(b)]
}

// textSize is the most that decode adds to decoder.text, without an origin.
func textSize(v View, at *places) int {
	return len(v) - at.props + 2*(at.reconsume-at.storeTime)
}

// decode fills keyed from a parsed record. It copies the body unless the caller has set it.
func (d *decoder) decode(keyed *keyedExt, v View, at *places) (err error) {
	e := &keyed.Ext
	brokerName := d.brokerName
	topic := d.topic
	e.SysFlag = v.SysFlag()
	body := v[at.body:at.bodyEnd]
	if e.SysFlag&FlagCompressed != 0 {
		if e.Body, err = d.codec.Inflate(body, e.SysFlag, d.codec.InflateLimit); err != nil {
			return fmt.Errorf("position %d, topic %q: %w", v.Position(), v[at.topic:at.topicEnd], err)
		}
		e.SysFlag &^= FlagCompressed
		if len(e.Body) == 0 {
			e.Body = nil
		}
	} else if e.Body == nil {
		e.Body = ownBytes(body)
	}

	e.Topic = topic
	if stored := v[at.topic:at.topicEnd]; string(stored) != topic {
		e.Topic = string(stored)
	}
	e.Queue = Queue{Topic: e.Topic, BrokerName: brokerName, QueueID: int(v.QueueID())}
	e.QueueOffset = v.QueueOffset()
	if IsLightQueue(topic) {
		if offset, ok := v.LightOffset(topic); ok {
			e.Queue.Topic = topic
			e.Queue.QueueID = 0
			e.QueueOffset = offset
		}
	}
	e.CommitLogOffset = v.Position()
	e.Flag = v.Flag()
	if offset := v.int64At(at.reconsume + 4); offset >= -1<<55 { // see View.PreparedTransactionOffset
		e.PreparedTransactionOffset = offset
	}
	e.ReconsumeTimes = int(v.int32At(at.reconsume))
	e.BornTime, e.StoreTime = time.UnixMilli(v.BornTime()), time.UnixMilli(v.int64At(at.storeTime))
	e.BornHost = v.BornHost()
	e.StoreHost = v.hostAt(at.storeTime+8, e.SysFlag&FlagStoreHostV6 != 0)
	e.StoreSize = v.Size()
	e.BodyCRC = v.BodyCRC()

	props, from := v[at.props:], d.text.Len()
	var id [2 * (hostV6 + 8)]byte
	d.text.Write(props)
	if o := d.codec.originOf(brokerName); o.AppliesTo(props) {
		d.text.WriteString(string(o))
		e.StoreSize += len(o)
		d.ignored = string(o) // it sets no field
	}
	end := d.text.Len() - from
	d.text.Write(appendOffsetMsgID(id[:0], e.StoreHost, e.CommitLogOffset))
	text := d.text.String()[from:]
	e.properties, e.OffsetMsgID = text[:end], text[end:]
	d.ignored = e.fill(&keyed.key, d.ignored)
	return nil
}

// fill sets the fields that come from properties. one is where a single key is kept.
// It returns the end of the properties that sets no field, and does not parse an end
// that equals ignored, an earlier result.
func (e *Ext) fill(one *[1]string, ignored string) (unused string) {
	var keys, goShardingKey, retryTopic, uniqKey, transactionID string
	prepared := false
	unused = e.properties
	for text := e.properties; len(text) > 0 && text != ignored; {
		var name, value string
		name, value, text = cutProperty(text)
		if value == "" {
			continue
		}
		switch name {
		case PropUniqKey:
			uniqKey = value
		case PropTags:
			e.Tag = value
		case PropKeys:
			keys = value
		case PropShardingKey:
			e.ShardingKey = value
		case PropShardingKeyGo:
			goShardingKey = value
		case PropTombstone:
			e.Tombstone = value == "true"
		case PropRetryTopic:
			retryTopic = value
		case PropTransactionPrepared:
			prepared = value == "true"
		case PropTransactionID:
			transactionID = value
		default:
			if IsReserved(name) {
				continue
			}
			if e.Properties == nil {
				e.Properties = make(map[string]string)
			}
			e.Properties[name] = value
			if name == lite.Property {
				e.LiteTopic = value
			}
		}
		unused = text
	}

	if keys != "" {
		e.Keys = splitKeys(keys, one)
	}
	if e.ShardingKey == "" {
		e.ShardingKey = goShardingKey
	}
	if retryTopic != "" && IsRetryTopic(e.Topic) {
		e.Topic = retryTopic
	}
	e.MsgID = uniqKey
	if uniqKey == "" {
		e.MsgID = e.OffsetMsgID
	}
	e.TransactionID = transactionID
	if prepared && uniqKey != "" {
		e.TransactionID = uniqKey
	}
	return unused
}

// splitKeys splits the value of KEYS at spaces. It returns nil if there are only spaces.
func splitKeys(value string, one *[1]string) []string {
	if strings.IndexByte(value, ' ') < 0 {
		one[0] = value
		return one[:1:1]
	}
	var keys []string
	for key := range strings.SplitSeq(value, " ") {
		if key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}
