// Package send stores the messages of producers, and the copies that consumers
// send back for a retry or as dead letters. It also passes replies to requesters.
//
// Properties that the broker adds may exceed the sender's limit of 32,767 bytes. The length
// field is read as unsigned, so every accepted message can be delayed and retried.
//
// Black-box tests: test/broker_requests_test.go, test/broker_retry_test.go, test/producer_send_test.go.
package send
