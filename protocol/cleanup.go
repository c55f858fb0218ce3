package protocol

// Request codes that free a broker's disk space.
const (
	CodeCleanUnusedTopics Code = 316
	CodeDeleteExpired     Code = 329
)

// DeleteExpiredRequest makes a broker apply its retention now instead of at its next
// check. The response does not wait for the deletion. Java: DELETE_EXPIRED_COMMITLOG, and
// CLEAN_EXPIRED_CONSUMEQUEUE (306), because consume queues are trimmed with the log.
type DeleteExpiredRequest struct{}

func (*DeleteExpiredRequest) response(*DeleteExpiredResponse) {}
func (*DeleteExpiredRequest) Info() Info                      { return Info{Code: CodeDeleteExpired} }

// DeleteExpiredResponse acknowledges a DeleteExpiredRequest.
type DeleteExpiredResponse struct{}

// CleanUnusedTopicsRequest deletes the queues of topics that a broker has no config for,
// as after an interrupted deletion. Java: CLEAN_UNUSED_TOPIC.
type CleanUnusedTopicsRequest struct{}

func (*CleanUnusedTopicsRequest) response(*CleanUnusedTopicsResponse) {}
func (*CleanUnusedTopicsRequest) Info() Info                          { return Info{Code: CodeCleanUnusedTopics} }

// CleanUnusedTopicsResponse acknowledges a CleanUnusedTopicsRequest.
type CleanUnusedTopicsResponse struct{}
