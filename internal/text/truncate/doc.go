// Package truncate shortens untrusted strings for errors and logs.
package truncate
