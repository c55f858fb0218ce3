// Package lite holds what servers and clients share about lite topics: their names, and the
// attributes of their consumer groups. A lite topic is stored as the light queue
// %LMQ%$<parent>$<name>. Java: LiteUtil, SubscriptionGroupAttributes.
package lite
