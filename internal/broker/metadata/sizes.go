package metadata

// What topics, groups and offsets add to the directory. Sends leave that room for the first start of a group.

const (
	// About what an entry takes in a file, without its names.
	topicBytes, groupBytes, subscriptionBytes, offsetBytes = 300, 500, 130, 10
	// copies counts that file, its backup and its replacement.
	copies = 3
)

// TopicBytes returns what a topic adds to the directory.
func TopicBytes(name string) int64 { return copies * int64(topicBytes+2*len(name)) }

// GroupBytes returns what a consumer group adds to the directory, without its topics.
func GroupBytes(name string) int64 { return copies * int64(groupBytes+2*len(name)) }

// SubscriptionBytes returns what the record of a subscription adds to the directory.
func SubscriptionBytes(topic string) int64 { return copies * int64(subscriptionBytes+len(topic)) }

// OffsetBytes returns what a group's first offsets in n queues of a topic add to the directory.
func OffsetBytes(n int) int64 { return copies * int64(offsetBytes*n) }

// FirstReadBytes returns what a group adds besides those when it first reads a topic: their key, and its last subscription.
func FirstReadBytes(group, topic string) int64 {
	return copies * int64(2*offsetBytes+len(group)+2*len(topic))
}
