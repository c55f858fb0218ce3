// Package javahash computes Java's String.hashCode, by which RocketMQ hashes tags and keys.
package javahash
