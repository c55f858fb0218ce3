// Package message defines PocketMQ's message types and their encodings. A producer sends
// a [Message], a consumer receives an [Ext], and a [Queue] names where it is stored.
//
//	Message --AppendProperties--> properties --+
//	        --Codec.Compress----> body --------+--> Record --AppendRecord--> stored bytes
//	                                                                             |
//	Ext <--Codec.DecodeExt--------------------------- ParseView (View) <---------+
//
// Applications rarely need this package: package pocketmq has its main types.
//
// All formats match Apache RocketMQ byte for byte: both versions of the commit log record,
// batch bodies, encoded properties, unique keys, offset message IDs, tag hashes, system
// flags and the three compression algorithms.
//
// The package imports no other package of this module, does no I/O and starts no goroutine.
// It does not read the clock: callers pass the time. Decoders validate their input before
// they allocate for it, and no input makes them panic.
//
// Functions named Append extend a slice and return it, as in package strconv. Unless
// documented otherwise, a function neither modifies nor retains its arguments.
//
// The caller decides whether to compress a body, whether a topic exists, and which queue
// receives a message.
package message
