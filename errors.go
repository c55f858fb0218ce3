package pocketmq

import (
	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Sentinels for errors.Is. An error from a server also wraps an *Error. The numbers are
// its response codes; protocol.Error.Sentinel maps them.
var (
	ErrClosed            = protocol.ErrClosed            // used during or after Close
	ErrNotStarted        = protocol.ErrNotStarted        // used before Start returned
	ErrInvalidConfig     = protocol.ErrInvalidConfig     // an invalid config or argument; lists all violations
	ErrNoRoute           = protocol.ErrNoRoute           // no name server knows the topic (17)
	ErrNoPermission      = protocol.ErrNoPermission      // the topic, group or broker does not allow the operation (16)
	ErrAccessDenied      = protocol.ErrAccessDenied      // missing or wrong credentials, or a missing permission; also matches ErrNoPermission
	ErrNotMaster         = protocol.ErrNotMaster         // the broker cannot serve the request in its current role or state (11, 14, 1500)
	ErrNotEnoughReplicas = protocol.ErrNotEnoughReplicas // fewer replicas are in sync than BrokerConfig.MinInSyncReplicas: nothing is stored (1)
	ErrBrokerBusy        = protocol.ErrBrokerBusy        // the broker is overloaded (2, 215)
	ErrTimeout           = protocol.ErrTimeout           // the call ran out of time
	ErrUnreachable       = protocol.ErrUnreachable       // no connection; nothing was sent
	ErrUnknownOutcome    = protocol.ErrUnknownOutcome    // sent without a response; the message may be stored
	ErrIllegalMessage    = protocol.ErrIllegalMessage    // an invalid message or request (13, 29, 604)
	ErrIllegalName       = protocol.ErrIllegalName       // a topic or group name outside the allowed alphabet or length
	ErrMessageTooLarge   = protocol.ErrMessageTooLarge   // the message exceeds a size limit (13)
	ErrFlushDiskTimeout  = protocol.ErrFlushDiskTimeout  // stored, fsync not confirmed in time (10)
	ErrFlushSlaveTimeout = protocol.ErrFlushSlaveTimeout // stored, too few slaves acknowledged in time (12)
	ErrSlaveNotAvailable = protocol.ErrSlaveNotAvailable // stored, too few slaves are connected (11)
	ErrOffsetOutOfRange  = protocol.ErrOffsetOutOfRange  // the offset is outside the queue (21)
	ErrNotFound          = protocol.ErrNotFound          // no such message, offset, group or requester (22, 26)
	ErrExists            = admin.ErrExists               // the account exists or, with AdminConfig.Preconditions, the topic or consumer group
	ErrFenced            = protocol.ErrFenced            // the store refuses writes after a failed write or sync, or corruption
	ErrDiskFull          = protocol.ErrDiskFull          // the broker refuses sends for lack of space
	ErrInUse             = store.ErrInUse                // another cluster, broker or tool has the data directory; see ClusterConfig.WaitForDir
	ErrHandlersRunning   = protocol.ErrHandlersRunning   // closed, but user code has not returned yet
	ErrDuplicateClient   = protocol.ErrDuplicateClient   // the group already has a client with this ID on this Transport
	ErrNotSupported      = protocol.ErrNotSupported      // the command or feature is not implemented (3)
	ErrInvalidReceipt    = protocol.ErrInvalidReceipt    // the receipt of a popped message is malformed, has expired or was replaced (208)
	ErrIllegalOperation  = protocol.ErrIllegalOperation  // too late to recall a message or to decide a transaction, or too early to remove queues (604)
)
