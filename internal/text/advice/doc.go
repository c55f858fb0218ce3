// Package advice rewrites the Go names in error and log texts for users who do not call the library.
//
// The library words its advice for Go callers. The command, the console, the gRPC endpoint and
// remoting's responses to other clients rewrite it here, to a command, flag or config key.
package advice
