// Package transfer has the commands backup, migrate, export and import.
package transfer
