// Package peers benchmarks PocketMQ beside other embedded brokers. It is a module of its
// own, so that the library does not depend on them.
package peers
