// Package judge runs a learner's solutions on a cluster in virtual time, and explains the result.
// api.go has all that a solution gets. Each other exercise file has one task and its scenario.
package judge
