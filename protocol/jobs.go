package protocol

import "time"

// Request codes for a consumer group's unfinished messages and dead letters. They need admin permission.
const (
	CodeCountJobs Code = 31_034 // PocketMQ only
	CodeListJobs  Code = 31_035 // PocketMQ only
)

// The states of a job. pocketmq.JobState documents them.
const (
	JobWaiting   = "waiting"
	JobRunning   = "running"
	JobRetrying  = "retrying"
	JobScheduled = "scheduled"
	JobDead      = "dead"
)

// CountJobsRequest requests the number of a consumer group's jobs at a master.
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
}
