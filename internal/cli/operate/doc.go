// Package operate has the commands that act on a running cluster: topic, group, subscription,
// broker, send, consume and query.
package operate
