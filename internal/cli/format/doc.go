// Package format parses the values of flags and config files, and formats tables and JSON.
package format
