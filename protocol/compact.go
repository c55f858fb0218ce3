package protocol

// CodeCompactTopic is the request code of CompactTopicRequest. It is PocketMQ's own.
const CodeCompactTopic Code = 31010

// CompactTopicRequest makes a master compact a topic now. The master responds when it has
// finished. A topic without compaction fails with IllegalOperation.
type CompactTopicRequest struct{ Topic string }

func (*CompactTopicRequest) response(*CompactTopicResponse) {}
func (q *CompactTopicRequest) Info() Info                   { return Info{Code: CodeCompactTopic, Topic: q.Topic} }

// CompactTopicResponse acknowledges a CompactTopicRequest.
type CompactTopicResponse struct{}
