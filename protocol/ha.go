package protocol

import (
	"time"
)

// Request codes for replication status.
const (
	CodeNotifyMinBrokerID Code = 905
	CodeGetHAStatus       Code = 907
	CodeGetEpochCache     Code = 1007
	CodeReadReplica       Code = 31_004 // PocketMQ only
	CodeReadBackup        Code = 31_040 // PocketMQ only
)

// NotifyMinBrokerIDRequest notifies a broker that the lowest ID in its broker group, or
// that ID's address, has changed. Java: NotifyMinBrokerIdChangeRequestHeader.
type NotifyMinBrokerIDRequest struct {
	BrokerName    string
	MinBrokerID   int64
	MinBrokerAddr string
	OfflineAddr   string // the broker that left; "" if one joined
	HAAddr        string // replication address of the broker with the lowest ID
	Oneway        bool   // return (nil, nil) once sent; RocketMQ's name servers set it
}

func (*NotifyMinBrokerIDRequest) response(*NotifyMinBrokerIDResponse) {}
func (q *NotifyMinBrokerIDRequest) Info() Info {
	return Info{Code: CodeNotifyMinBrokerID, Oneway: q.Oneway}
}

// NotifyMinBrokerIDResponse acknowledges a NotifyMinBrokerIDRequest.
type NotifyMinBrokerIDResponse struct{}

// GetHAStatusRequest requests a broker's replication status. Java: GET_BROKER_HA_STATUS.
type GetHAStatusRequest struct{}

func (*GetHAStatusRequest) response(*GetHAStatusResponse) {}
func (*GetHAStatusRequest) Info() Info                    { return Info{Code: CodeGetHAStatus} }

// GetHAStatusResponse is the replication status. Its offsets are positions of log records.
// Java: HARuntimeInfo.
type GetHAStatusResponse struct {
	Master bool
	End    int64     // end of a master's log
	InSync int       // number of in-sync slaves
	Slaves []HASlave // set by a master
	Client HAClient  // set by a slave
}

// HASlave is a slave as its master sees it. Java: HAConnectionRuntimeInfo.
type HASlave struct {
	Addr           string
	Acked          int64
	Lag            int64
	InSync         bool
	BytesPerSecond int64
	Sent           int64 // last position sent
}

// HAClient is a slave's connection to its master. Java: HAClientRuntimeInfo.
type HAClient struct {
	MasterAddr     string
	BytesPerSecond int64
	End            int64 // end of the slave's log
	MasterEnd      int64 // end of the master's log, as last reported
	Active         bool

	LastRead, LastWrite time.Time // last frame from the master, last acknowledgement to it; zero = never
}

// GetEpochCacheRequest queries a broker for the epochs of its log. Java:
// GET_BROKER_EPOCH_CACHE.
type GetEpochCacheRequest struct{}

func (*GetEpochCacheRequest) response(*GetEpochCacheResponse) {}
func (*GetEpochCacheRequest) Info() Info                      { return Info{Code: CodeGetEpochCache} }

// GetEpochCacheResponse lists the epochs of a log. Java: EpochEntryCache.
type GetEpochCacheResponse struct {
	Cluster, BrokerName string
	BrokerID            int64
	Epochs              []EpochEntry
	End                 int64 // end of the log
}

// EpochEntry is the range of records written in one epoch, First to End inclusive. End is
// below First if the epoch is empty. Java: EpochEntry.
type EpochEntry struct{ Epoch, First, End int64 }

// ReadReplicaRequest queries a replica for the bounds of its log, and optionally for a part of
// it. A master sends it to restore what it has lost, or to find a successor.
type ReadReplicaRequest struct {
	From      int64 // position of the first record to return; no records if it is outside the log
	Beginning bool  // also return the state that precedes the log
	ProbeDisk bool  // fail unless the replica can write

	ProbeNameServers bool // fail unless the replica reaches a name server
}

func (*ReadReplicaRequest) response(*ReadReplicaResponse) {}
func (*ReadReplicaRequest) Info() Info                    { return Info{Code: CodeReadReplica} }

// ReadReplicaResponse describes a replica's log. Its byte slices are read-only.
type ReadReplicaResponse struct {
	First, End int64 // positions; End is below First in an empty log
	Confirmed  int64 // the replica does not truncate its log below this position
	LastEpoch  int64 // the last epoch in the log
	Promised   int64 // the highest epoch that it has followed without failover
	LostTables int64 // the tables that it cannot supply, as bits: 1 topics, 2 groups, 4 offsets

	Beginning []byte   // the state that precedes the log; empty if the log begins at position 1
	Records   [][]byte // log entries starting at From, all of one epoch
	Epoch     int64    // the epoch of Records

	Pauses []Period // these do not count towards the age of messages
}

// Period is a span of time. It is identical to store.Period.
type Period = struct{ From, To time.Time }

// ReadBackupRequest reads the next part of a backup of all broker groups in the broker's process.
// The parts must be read in order over one connection. Their format is private to the command
// pocketmq backup.
type ReadBackupRequest struct {
	Offset int64 // bytes read so far; 0 begins a backup
}

func (*ReadBackupRequest) response(*ReadBackupResponse) {}
func (*ReadBackupRequest) Info() Info                   { return Info{Code: CodeReadBackup} }

// ReadBackupResponse is one part of a backup.
type ReadBackupResponse struct {
	Data []byte
	Last bool
}
