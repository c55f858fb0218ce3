//go:build !unix

package remoting

// openFileLimit is 0: sockets and files share no small limit here.
func openFileLimit() int { return 0 }
