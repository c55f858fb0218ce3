// Package catchup is a broker's part in the list of broker groups: it defers changes for stopped
// groups, applies those that its own has missed, and copies settings for a new one. It changes the
// broker only through its request handlers. See docs/internals/broker-groups.md.
package catchup
