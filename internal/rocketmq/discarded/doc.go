// Package discarded recognizes a discarded transaction, also in a retry or a dead letter. The broker
// resumes it from any of these copies, and the store keeps the space for that.
package discarded
