package protocol

import "time"

// Request codes for a consumer group's unfinished messages and dead letters.
const (
	CodeCountJobs Code = 31_034 // PocketMQ only
	CodeListJobs  Code = 31_035 // PocketMQ only
	CodeChangeJob Code = 31_036 // PocketMQ only
)

// The states of a job. pocketmq.JobState documents them.
const (
	JobWaiting   = "waiting"
	JobRunning   = "running"
	JobRetrying  = "retrying"
	JobScheduled = "scheduled"
	JobDead      = "dead"
)

// CountJobsRequest requests the number of a consumer group's jobs at a master. It needs admin permission.
type CountJobsRequest struct{ Group string }

func (*CountJobsRequest) response(*CountJobsResponse) {}
func (q *CountJobsRequest) Info() Info                { return Info{Code: CodeCountJobs, Group: q.Group} }

// CountJobsResponse has the number in each state.
type CountJobsResponse struct{ Waiting, Running, Retrying, Scheduled, Dead int64 }

// ListJobsRequest requests one page of a consumer group's jobs in a state.
type ListJobsRequest struct {
	// Group may be "" with JobRetrying. That selects the retries of all groups that
	// ListScheduledRequest omits: popped messages whose consumer has reported an error.
	Group string
	State string
	Max   int    // at least 1
	After string // "", or the previous page's Next
	// Key selects the jobs with this key or message ID, and lets State be "" for all states. Without
	// it the request needs admin permission. A broker that lacks this field refuses that State.
	Key string
}

func (*ListJobsRequest) response(*ListJobsResponse) {}
func (q *ListJobsRequest) Info() Info               { return Info{Code: CodeListJobs, Group: q.Group} }

// ListJobsResponse is one page of up to about 1 MiB, by due time and then by queue.
type ListJobsResponse struct {
	Jobs []JobRecord
	Next string // opaque; "" on the last page
}

// JobRecord is a message of a consumer group.
type JobRecord struct {
	Group  string
	Topic  string    // or light queue, in which the group reads it
	Due    time.Time // zero unless it is retrying or scheduled
	Record []byte    // in the stored format, with the group's failures and last error; read-only
	State  string    // "" if the request has named one
}

// ChangeJobRequest makes a consumer group's copies of a message due now, or gives them up. It may be repeated.
type ChangeJobRequest struct {
	Group  string
	Topic  string // to which the message was sent
	MsgID  string // its unique key
	GiveUp bool
	// Failures keeps a repeated request from ending a later wait: a job with more is not made due.
	Failures int
}

func (*ChangeJobRequest) response(*ChangeJobResponse) {}
func (q *ChangeJobRequest) Info() Info {
	return Info{Code: CodeChangeJob, Topic: q.Topic, Group: q.Group}
}

// ChangeJobResponse confirms that the change is durable, or that none was needed.
type ChangeJobResponse struct{}
