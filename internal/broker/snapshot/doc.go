// Package snapshot is the form in which a broker's metadata travels; see docs/internals/metadata.md.
package snapshot
