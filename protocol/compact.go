package protocol

// CodeCompactTopic is the request code of CompactTopicRequest. It is PocketMQ's own.
const CodeCompactTopic Code = 31010

// CompactTopicRequest asks a master to compact a topic now. The response comes when that is
// done. A topic that is not compacted is an *Error of code IllegalOperation.
type CompactTopicRequest struct{ Topic string }

func (*CompactTopicRequest) response(*CompactTopicResponse) {}
func (q *CompactTopicRequest) Info() Info                   { return Info{Code: CodeCompactTopic, Topic: q.Topic} }

// CompactTopicResponse acknowledges a CompactTopicRequest.
type CompactTopicResponse struct{}
