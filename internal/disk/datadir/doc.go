// Package datadir knows the layout of a cluster's data directory.
package datadir
