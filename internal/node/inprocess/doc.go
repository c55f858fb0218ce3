// Package inprocess carries, in a context, what a service shares with the servers of its own process.
package inprocess
