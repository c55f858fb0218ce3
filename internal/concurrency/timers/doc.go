// Package timers waits for times that may have passed, without a timer that is already due.
//
// In a synctest bubble, Go 1.26 runs a due timer on its caller's thread, and all such runs share
// one unlocked context of the race detector. Two at once crash go test -race, also in users' tests.
package timers
