package protocol

import (
	"errors"
	"fmt"
)

// Request codes for the metadata that slaves copy.
const (
	CodeGetAllConsumerOffset Code = 43
	CodeGetAllDelayOffset    Code = 45
	CodeReadSnapshot         Code = 31_041 // PocketMQ only
)

// DataVersion orders the states of a broker's topic table. Java: DataVersion.
type DataVersion struct {
	StateVersion int64 `json:"stateVersion"`
	Timestamp    int64 `json:"timestamp"` // ms
	Counter      int64 `json:"counter"`
}

// ErrStaleVersion reports a table from a replaced master: its StateVersion is lower than
// the current table's.
var ErrStaleVersion = errors.New("table from a former master")

// Follows returns ErrStaleVersion if a table of version v is too old to replace one of
// version have. what names the table in the error. With equal StateVersions, a master's
// table always replaces its slave's.
//
// Differs: RocketMQ's slaves accept any different version.
func (v DataVersion) Follows(have DataVersion, what string) error {
	if v.StateVersion < have.StateVersion {
		return fmt.Errorf("replace %s: state %d is older than state %d: %w; the broker group has a new master",
			what, v.StateVersion, have.StateVersion, ErrStaleVersion)
	}
	return nil
}

// GroupOffset is a consumer group's offset in one queue of a broker. In OffsetTable.Moves,
// Offset is the number of a move.
type GroupOffset struct {
	Group   string
	Topic   string
	QueueID int
	Offset  int64
}

// OwnOffset is an offset committed on a slave, which its master may not have.
type OwnOffset struct {
	GroupOffset
	Moved int64 // the slave's OffsetTable.Moved
}

// OffsetTable is a broker's consumer offset state. Its lists are sorted by topic, group
// and queue.
//
// A move is a deliberate change: setting a group's offset, or deleting a topic's or
// group's offsets. Moves are numbered, so a broker can detect that an offset committed
// elsewhere predates one.
type OffsetTable struct {
	Version DataVersion

	Offsets []GroupOffset // the first unconsumed message of each queue
	// Resets are pending until the queue's next pull, which is redirected to the offset.
	// -1 means the queue's first message.
	Resets []GroupOffset

	// Moves has the number of each queue's last move. An entry with QueueID -1 covers a
	// whole topic (no Group) or a whole group (no Topic).
	Moves       []GroupOffset
	Moved       int64 // number of the last move
	MovedBefore int64 // moves up to this number may be missing from Moves
}

// GetAllConsumerOffsetRequest queries a broker for the offsets of all groups. Java:
// GET_ALL_CONSUMER_OFFSET.
type GetAllConsumerOffsetRequest struct {
	// Own lists a slave's offsets, which the receiver merges before it responds. Only a
	// master accepts them. RocketMQ's brokers ignore them.
	Own []OwnOffset
	// Epoch is the last epoch of the log that Own refers to; 0 = unknown.
	Epoch int64
	// OnlyOwn requests GetAllConsumerOffsetResponse.Own in place of the table.
	OnlyOwn bool
}

func (*GetAllConsumerOffsetRequest) response(*GetAllConsumerOffsetResponse) {}
func (*GetAllConsumerOffsetRequest) Info() Info                             { return Info{Code: CodeGetAllConsumerOffset} }

// GetAllConsumerOffsetResponse holds the offsets. Java: ConsumerOffsetSerializeWrapper.
type GetAllConsumerOffsetResponse struct {
	OffsetTable
	// Position is a log position at or after every message that the offsets cover. It is 0
	// if the broker does not report it.
	Position int64
	// Own lists the offsets that a slave has not passed to its master, if the request has OnlyOwn.
	Own []OwnOffset
}

// DelayProgress is a broker's progress in delivering delayed messages.
type DelayProgress struct {
	Version DataVersion
	// Offsets has the first undelivered offset by level, from level 1. A missing level
	// starts at its first message.
	Offsets map[int]int64
	// Deleted has, by deleted topic and level, the offset below which messages predate the
	// deletion. RocketMQ does not have it.
	Deleted map[string]map[int]int64
}

// GetAllDelayOffsetRequest requests a broker's DelayProgress. Java: GET_ALL_DELAY_OFFSET.
type GetAllDelayOffsetRequest struct{}

func (*GetAllDelayOffsetRequest) response(*GetAllDelayOffsetResponse) {}
func (*GetAllDelayOffsetRequest) Info() Info                          { return Info{Code: CodeGetAllDelayOffset} }

// GetAllDelayOffsetResponse holds the progress. Java: DelayOffsetSerializeWrapper.
type GetAllDelayOffsetResponse struct {
	DelayProgress
	// Position is a log position at or after every delivered copy. It is 0 if the broker
	// does not report it.
	Position int64
}

// ReadSnapshotRequest reads the next page of a snapshot of a broker's metadata. The pages must be read
// in order over one connection, one snapshot at a time. Their format is private to PocketMQ.
type ReadSnapshotRequest struct {
	Offset int64 // bytes read so far; 0 takes a snapshot, which the other fields select

	Settings bool // topics and consumer groups
	Progress bool // consumer offsets and the progress of delayed messages
	Own      bool // the offsets that a slave has not passed to its master

	Digest []byte // of the offsets that the caller has, most of which the snapshot then omits
}

func (*ReadSnapshotRequest) response(*ReadSnapshotResponse) {}
func (*ReadSnapshotRequest) Info() Info                     { return Info{Code: CodeReadSnapshot} }

// ReadSnapshotResponse is one page of a snapshot.
type ReadSnapshotResponse struct {
	Data []byte
	Last bool
	// Position, in the first page, is a log position at or after every record that the snapshot reflects.
	Position int64
}

// Page selects part of a broker's topics or groups, which are sorted by name.
type Page struct {
	First int // entries to skip
	Most  int // entries to return, up to MaxPage; 0 = MaxPage

	// Version is the table version of the previous pages. If the table has changed, the
	// broker returns the first page.
	Version DataVersion
}

// MaxPage is the maximum number of entries in a page, as in RocketMQ.
const MaxPage = 2000

// Of returns the range [first, end) that p selects in a table with n entries and the given
// version. A nil p selects everything.
func (p *Page) Of(n int, version DataVersion) (first, end int) {
	if p == nil {
		return 0, n
	}
	if p.Version == version {
		first = min(max(p.First, 0), n)
	}
	most := min(p.Most, MaxPage)
	if most <= 0 {
		most = MaxPage
	}
	return first, min(first+most, n)
}
