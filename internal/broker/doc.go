// Package broker wires, starts and stops the parts of a broker, and dispatches
// requests to them. The parts are its subpackages. Each owns its state, and
// imports only from the layers below its own:
//
//	send, pull, clients, admin    request handlers
//	replication                   role, epoch, lease, Append
//	metadata                      topics, groups, offsets, delay progress
//	storage, registrar            the store; the name servers
//	topics, offsets, groups,      tables
//	queuelock, longpoll, delay
//
// Calls to a higher layer go through the hooks connected in wiring.go.
//
// Requests are refused until the broker knows its own address, which is part of every record.
// Directories are made absolute at construction, because tidwall/wal resolves its path again
// for each new file.
package broker
