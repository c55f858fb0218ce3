// Package linkfault holds the rules that cut, silence and delay the links between
// nodes, and applies them to network connections.
//
// [Rules] is shared by both transports. The in-memory one applies a [Link] to its
// calls. The TCP one passes its listeners and dials through a [Table].
//
// A Table acts on the accepting end of a connection, in both directions and below TLS,
// so it also covers clients in other processes. While no rule matches a [Conn], reads
// and writes go straight to the socket.
//
// Lock order: the Table, then a Conn.
package linkfault
