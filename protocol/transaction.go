package protocol

import (
	"bytes"
	"fmt"
	"time"
)

// Request codes of transactions. A prepare is a send with the property TRAN_MSG=true.
const (
	CodeEndTransaction         Code = 37
	CodeCheckTransactionState  Code = 39 // broker to client
	CodeResumeCheckHalfMessage Code = 323
	CodeListTransactions       Code = 31_003 // PocketMQ only
)

// TransactionState is the outcome of a local transaction. Java: LocalTransactionState.
type TransactionState int

const (
	TransactionUnknown  TransactionState = iota // undecided: the broker checks again
	TransactionCommit                           // deliver the message
	TransactionRollback                         // never deliver the message
)

func (s TransactionState) String() string {
	switch s {
	case TransactionUnknown:
		return "UNKNOWN"
	case TransactionCommit:
		return "COMMIT"
	case TransactionRollback:
		return "ROLLBACK"
	}
	return fmt.Sprintf("TransactionState(%d)", int(s))
}

// EndTransactionRequest commits or rolls back a prepared message. A decision that
// contradicts an earlier one fails with IllegalOperation. Differs: repeating a commit
// has no effect; RocketMQ delivers the message again. Java: EndTransactionRequestHeader.
type EndTransactionRequest struct {
	Topic, ProducerGroup string
	TableIndex           int64 // the prepare's QueueOffset
	Position             int64 // of the prepared record
	State                TransactionState
	FromCheck            bool   // responds to a CheckTransactionStateRequest
	MsgID                string // unique key
	TransactionID        string
	Oneway               bool // return (nil, nil) once sent
}

func (*EndTransactionRequest) response(*EndTransactionResponse) {}
func (q *EndTransactionRequest) Info() Info {
	return Info{Code: CodeEndTransaction, Topic: q.Topic, Group: q.ProducerGroup, Oneway: q.Oneway}
}

// EndTransactionResponse acknowledges a decision.
type EndTransactionResponse struct{}

// CheckTransactionStateRequest prompts a producer to send an EndTransactionRequest for an
// open transaction. Java: CheckTransactionStateRequestHeader.
type CheckTransactionStateRequest struct {
	Topic, BrokerName    string
	TableIndex, Position int64
	MsgID                string // unique key
	TransactionID        string
	OffsetMsgID          string
	Record               []byte // the prepared message in the stored format
}

func (*CheckTransactionStateRequest) response(*NoResponse) {}
func (q *CheckTransactionStateRequest) Info() Info {
	return Info{Code: CodeCheckTransactionState, Topic: q.Topic, Oneway: true}
}
func (q *CheckTransactionStateRequest) detach() { q.Record = bytes.Clone(q.Record) }

// ResumeCheckHalfMessageRequest reopens a transaction that was discarded after too many
// checks. Java: ResumeCheckHalfMessageRequestHeader.
type ResumeCheckHalfMessageRequest struct {
	Topic string
	MsgID string // offset message ID of the copy in TRANS_CHECK_MAX_TIME_TOPIC
}

func (*ResumeCheckHalfMessageRequest) response(*ResumeCheckHalfMessageResponse) {}
func (q *ResumeCheckHalfMessageRequest) Info() Info {
	return Info{Code: CodeResumeCheckHalfMessage, Topic: q.Topic}
}

// ResumeCheckHalfMessageResponse acknowledges a reopened transaction.
type ResumeCheckHalfMessageResponse struct{}

// ListTransactionsRequest requests one page of open transactions, in log order.
// RocketMQ has no such command.
type ListTransactionsRequest struct {
	Topic, ProducerGroup string // "" = any
	After                int64  // 0, or the previous page's Next
}

func (*ListTransactionsRequest) response(*ListTransactionsResponse) {}
func (q *ListTransactionsRequest) Info() Info {
	return Info{Code: CodeListTransactions, Topic: q.Topic, Group: q.ProducerGroup}
}

// ListTransactionsResponse is one page of open transactions.
type ListTransactionsResponse struct {
	Transactions []OpenTransaction
	Next         int64 // position to pass as After; 0 on the last page
}

// OpenTransaction is a prepared message that is neither committed nor rolled back.
type OpenTransaction struct {
	Topic                string
	QueueID              int
	ProducerGroup        string
	TransactionID        string
	OffsetMsgID          string
	TableIndex, Position int64
	StoreTime            time.Time
	Checks               int // number of checks sent so far
}
