// Package inject implements the faults that tests apply to servers: [Faults]
// delay, drop or fail matching requests, and a [Gate] pauses a whole node.
package inject
