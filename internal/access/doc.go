// Package access enforces an acl.Config at a server.
//
// A [Policy] identifies the [Caller] of each request. Every handler is registered with a
// [Rule], which decides whether that caller may make the request. [Transport] signs a
// server's own requests and authenticates the streams between servers.
package access
