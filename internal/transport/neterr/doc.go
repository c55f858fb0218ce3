// Package neterr classifies socket errors on every operating system. On Windows the
// E constants of package syscall are invented values that no socket returns.
package neterr
