package ha

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"
)

// ErrBadMessage reports an invalid [Message] or encoding. The caller must close the
// connection on which it arrived.
var ErrBadMessage = errors.New("invalid controller message")

// NoReplica is the id that means no replica. 0 is a valid replica id.
const NoReplica = -1

// MessageKind is the type of a [Message]. It determines which fields apply.
type MessageKind string

// The kinds of message. Any message may be delayed, duplicated or lost. The controller
// sends the last three and receives the others.
const (
	// MessageRegister announces a new incarnation of From. It carries Incarnation, Before,
	// Clean, Seen, Unelected, LastEpoch, End, Addr, ClientAddr, and the Life that the
	// controller last sent. The response is MessageState.
	MessageRegister MessageKind = "register"
	// MessageRenew is a replica's heartbeat, and carries Seen. A master sets MasterEpoch to
	// its epoch, to renew its lease from Stamp. The response is MessageState.
	MessageRenew MessageKind = "renew"
	// MessageAlter is a request from the master of Epoch to replace version SetEpoch of the
	// in-sync set with Set. The response is MessageState.
	MessageAlter MessageKind = "alter"
	// MessagePromised states that From rejects all epochs below Epoch. Its log ends at End,
	// in LastEpoch.
	MessagePromised MessageKind = "promised"
	// MessageConfirmed states that From, elected under Epoch, is ready to serve. It
	// requests a lease from Stamp. The response is MessageState.
	MessageConfirmed MessageKind = "confirmed"
	// MessageResigned states that From has stopped serving under Epoch, or will not start.
	MessageResigned MessageKind = "resigned"
	// MessageDesignate is an operator's request to elect replica ID. Unclean allows an
	// election that loses acknowledged appends. The response is MessageState, with the
	// epoch of the election.
	MessageDesignate MessageKind = "designate"
	// MessageWithdraw cancels the request to elect ID under Epoch. The response is
	// MessageState, with RefusedTaken if ID is already master.
	MessageWithdraw MessageKind = "withdraw"

	// MessageState reports the controller's stored state. In a response, Answers is the
	// kind of the request and Refusal the reason for refusing it. Leased grants a lease
	// from Stamp.
	MessageState MessageKind = "state"
	// MessagePromise requests a MessagePromised for Epoch from To.
	MessagePromise MessageKind = "promise"
	// MessageElected instructs the given Incarnation of To to become master under Epoch. In
	// a planned handover, ClientAddr is the address of the old master, which has stopped
	// serving and no longer changes its broker metadata.
	MessageElected MessageKind = "elected"
)

// Refusal is the reason why a controller refused a request.
type Refusal string

// The reasons for a refusal. An empty Refusal means that the request was carried out.
const (
	// RefusedUnknown means that the replica must register, or register again, with the Life
	// in this response.
	RefusedUnknown Refusal = "unknown"
	// RefusedFormer means that a later incarnation of the replica has registered. Two
	// processes have the same id.
	RefusedFormer Refusal = "former"
	// RefusedLost means that a replica knows a higher epoch than the controller, whose
	// state is therefore missing or outdated. An operator must choose a master.
	RefusedLost Refusal = "lost"
	// RefusedBehind means that the group has had no election, and that
	// [ControllerConfig.First] lacks records that another replica has.
	RefusedBehind Refusal = "behind"
	// RefusedEarly means that not all replicas of the group have registered yet.
	RefusedEarly Refusal = "early"
	// RefusedEpoch means that the sender is not the master, or that its epoch has ended.
	RefusedEpoch Refusal = "epoch"
	// RefusedSetEpoch means that the request is based on an old version of the in-sync set.
	RefusedSetEpoch Refusal = "set epoch"
	// RefusedMember means that the requested set lacks the master, or has an unknown
	// replica or incarnation.
	RefusedMember Refusal = "member"
	// RefusedAbsent means that the replica to elect is disconnected or unresponsive.
	RefusedAbsent Refusal = "absent"
	// RefusedUnclean means that the replica to elect may have lost acknowledged records.
	RefusedUnclean Refusal = "unclean"
	// RefusedOutside means that the replica to elect is not in the in-sync set.
	RefusedOutside Refusal = "outside"
	// RefusedTaken means that the election to withdraw has already completed.
	RefusedTaken Refusal = "taken"
)

// Message is a message between a controller and a replica or operator. Fields that its Kind
// does not use are zero.
type Message struct {
	Kind MessageKind `json:"kind"`
	// From and To are replica ids. NoReplica stands for the controller or an operator.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Incarnation is that of the replica that sends or receives the message.
	Incarnation int64 `json:"incarnation,omitempty"`
	// Stamp is the time on the replica's clock since the replica started. The controller
	// returns it unchanged.
	Stamp time.Duration `json:"stamp,omitempty"`

	Epoch       int64    `json:"epoch,omitempty"`
	Seen        int64    `json:"seen,omitempty"` // the highest epoch that the replica knows
	LastEpoch   int64    `json:"lastEpoch,omitempty"`
	End         int64    `json:"end,omitempty"`
	Master      int64    `json:"master,omitempty"`
	MasterEpoch int64    `json:"masterEpoch,omitempty"`
	SetEpoch    int64    `json:"setEpoch,omitempty"`
	Set         []Member `json:"set,omitempty"`
	Addr        string   `json:"addr,omitempty"`       // replication address of From, or of the master
	ClientAddr  string   `json:"clientAddr,omitempty"` // client address of From, or of the old master
	// Before lists the sender's earlier incarnations. If Clean is set, its log has every
	// record that they acknowledged.
	Before []int64 `json:"before,omitempty"`
	Clean  bool    `json:"clean,omitempty"`
	// Unelected is [ReplicaConfig.Unelected] of the sender.
	Unelected int64 `json:"unelected,omitempty"`
	// Life is the controller incarnation that a registration is for.
	Life int64 `json:"life,omitempty"`

	ID      int64 `json:"id,omitempty"`      // the replica that an operator wants to elect
	Unclean bool  `json:"unclean,omitempty"` // the operator allows an unclean election

	Answers MessageKind `json:"answers,omitempty"` // kind of the request that this responds to
	Refusal Refusal     `json:"refusal,omitempty"`
	Leased  bool        `json:"leased,omitempty"` // the controller grants a lease from Stamp
	// LossEpoch is the epoch of the last unclean election, or 0.
	LossEpoch int64 `json:"lossEpoch,omitempty"`
	// Base is the set version that a refused change was based on.
	Base int64 `json:"base,omitempty"`
}

// A message is encoded as a 12-byte header and a JSON body:
//
//	4 magic and version   4 size of the body   4 CRC-32C of the body
const (
	messageMagic   = 0x506d4301 // "PmC", 1
	messageHead    = 12
	maxMessageBody = 64 << 10
	maxMembers     = 256
	maxNumber      = 1 << 60 // leaves room to increment without overflow
	maxBefore      = 64
	maxAddr        = 512
)

// AppendMessage appends the encoding of m to b. It returns [ErrBadMessage] for a message
// that [ReadMessage] would refuse.
func AppendMessage(b []byte, m Message) ([]byte, error) {
	if err := m.check(); err != nil {
		return b, err
	}
	body, err := json.Marshal(m)
	if err != nil {
		return b, fmt.Errorf("ha: %w", err)
	}
	if len(body) > maxMessageBody {
		return b, fmt.Errorf("ha: message of %d bytes exceeds the limit of %d: %w", len(body), maxMessageBody, ErrBadMessage)
	}
	b = binary.BigEndian.AppendUint32(b, messageMagic)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, checksumOf(body))
	return append(b, body...), nil
}

// ReadMessage reads one message, and blocks while r does. It returns [ErrBadMessage] for
// invalid data, io.EOF if r ends before a message starts, or the error from r.
func ReadMessage(r io.Reader) (Message, error) {
	var head [messageHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return Message{}, err
	}
	if magic := binary.BigEndian.Uint32(head[:]); magic != messageMagic {
		return Message{}, fmt.Errorf("ha: message starts with %08x, want %08x; both sides need the same version of pocketmq: %w",
			magic, messageMagic, ErrBadMessage)
	}
	size := binary.BigEndian.Uint32(head[4:])
	if size > maxMessageBody {
		return Message{}, fmt.Errorf("ha: message of %d bytes exceeds the limit of %d: %w", size, maxMessageBody, ErrBadMessage)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return Message{}, err
	}
	if sum := binary.BigEndian.Uint32(head[8:]); sum != checksumOf(body) {
		return Message{}, fmt.Errorf("ha: message checksum is %08x, want %08x: %w", checksumOf(body), sum, ErrBadMessage)
	}
	var m Message
	if err := decodeStrictly(body, &m); err != nil {
		return Message{}, fmt.Errorf("ha: %w: %w", ErrBadMessage, err)
	}
	return m, m.check()
}

// check returns an error for a message that no replica or controller would send.
func (m *Message) check() error {
	fail := func(what string) error {
		return fmt.Errorf("ha: message %q from %d to %d: %s: %w", m.Kind, m.From, m.To, what, ErrBadMessage)
	}
	fromReplica, toReplica := m.From >= 0, m.To >= 0
	switch m.Kind {
	case MessageRegister, MessageRenew, MessageAlter, MessagePromised, MessageConfirmed, MessageResigned:
		if !fromReplica || toReplica || m.Incarnation == 0 {
			return fail("must go from a replica to the controller and name an incarnation")
		}
	case MessageDesignate, MessageWithdraw:
		if fromReplica || toReplica || m.ID < 0 {
			return fail("must go from an operator to the controller and name a replica")
		}
	case MessageState:
		if fromReplica {
			return fail("must come from the controller")
		}
	case MessagePromise, MessageElected:
		if fromReplica || !toReplica || m.Incarnation == 0 {
			return fail("must go from the controller to a replica and name an incarnation")
		}
	default:
		return fail("unknown kind")
	}
	for _, n := range []int64{m.Epoch, m.Seen, m.LastEpoch, m.End, m.MasterEpoch, m.SetEpoch, m.Base, m.LossEpoch, m.Unelected, int64(m.Stamp)} {
		if n < 0 || n > maxNumber {
			return fail("an epoch, version, position or time is out of range")
		}
	}
	if m.From < NoReplica || m.To < NoReplica || m.Master < NoReplica {
		return fail("a replica id is negative")
	}
	if len(m.Before) > maxBefore || len(m.Addr) > maxAddr || len(m.ClientAddr) > maxAddr {
		return fail("too many earlier incarnations, or an address is too long")
	}
	return checkSet(m.Set, fail)
}

// checkSet requires a set that is sorted and has no duplicates.
func checkSet(set []Member, fail func(string) error) error {
	if len(set) > maxMembers {
		return fail("too many replicas in the set")
	}
	for k, one := range set {
		if one.ID < 0 || k > 0 && one.ID <= set[k-1].ID {
			return fail("the set is unsorted or has a duplicate or negative id")
		}
	}
	return nil
}

// decodeStrictly refuses unknown fields and data after the value.
func decodeStrictly(data []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}

func checksumOf(data []byte) uint32 {
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}
