//go:build !unix

package remoting

import "net"

// directOf returns nil, so the link's writer goroutine does all writing.
func directOf(net.Conn) nonblocking { return nil }
