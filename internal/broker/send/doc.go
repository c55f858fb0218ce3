// Package send stores the messages of producers, and the copies that consumers
// send back for a retry or as dead letters. It also passes replies to requesters.
//
// Properties that the broker adds may exceed the sender's limit of 32,767 bytes. The length
// field is read as unsigned, so every accepted message can be delayed and retried.
package send
