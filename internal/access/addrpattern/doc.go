// Package addrpattern matches IP addresses against the patterns of RocketMQ's ACL files.
package addrpattern
