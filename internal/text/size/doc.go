// Package size formats the sizes in errors and log lines about disk space.
package size
