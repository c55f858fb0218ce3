// Package slowlock has a lock that may be held across a wait.
package slowlock
