// Package tlscert provides the certificate of a server that has none configured.
package tlscert
