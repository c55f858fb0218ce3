//go:build !linux

package storeuser

// Switch does nothing, because the image runs only on Linux.
func Switch(string) error { return nil }
