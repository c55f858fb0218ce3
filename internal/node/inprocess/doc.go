// Package inprocess marks the dials of a service that may call the brokers of its own process directly.
package inprocess
