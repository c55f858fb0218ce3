package protocol

import (
	"bytes"
	"net/netip"
	"time"
)

// Request codes of request-reply. The request itself is a plain send.
const (
	CodeSendReply Code = 324 // also stands for the wire code 325
	CodePushReply Code = 326 // broker to client
)

// SendReplyRequest makes a broker push a message to the producer named by its
// REPLY_TO_CLIENT property. The broker then stores a copy. If it cannot, the response has
// the MsgID "0". A failed push is an *Error of code SystemError. Java: SEND_REPLY_MESSAGE.
type SendReplyRequest struct {
	Message SendMessageRequest // not a batch
}

func (*SendReplyRequest) response(*SendMessageResponse) {}
func (q *SendReplyRequest) Info() Info {
	info := q.Message.Info()
	info.Code = CodeSendReply
	return info
}
func (q *SendReplyRequest) detach() { q.Message.detach() }

// PushReplyRequest passes a reply to the requester. Java: ReplyMessageRequestHeader.
type PushReplyRequest struct {
	ProducerGroup       string // of the replier
	Topic               string
	QueueID             int
	SysFlag             int32
	Flag                int32
	BornTime, StoreTime time.Time
	BornHost, StoreHost netip.AddrPort
	Properties          string // message.AppendProperty encoding
	Body                []byte // compressed if SysFlag has message.FlagCompressed
}

func (*PushReplyRequest) response(*PushReplyResponse) {}
func (q *PushReplyRequest) Info() Info {
	return Info{Code: CodePushReply, Topic: q.Topic, Group: q.ProducerGroup}
}
func (q *PushReplyRequest) detach() { q.Body = bytes.Clone(q.Body) }

// PushReplyResponse acknowledges a reply, even one that came too late.
type PushReplyResponse struct{}
