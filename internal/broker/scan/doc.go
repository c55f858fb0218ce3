// Package scan reads a queue through a tag or SQL filter, for pulls and pops.
package scan
