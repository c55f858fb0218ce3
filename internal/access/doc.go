// Package access enforces an acl.Config at a server.
//
// A [Policy] identifies the [Caller] of each request. Every handler is registered with a
// [Rule], which decides whether that caller may make the request. [Transport] signs a
// server's own requests and authenticates the streams between servers.
//
// # Design
//
//   - A handler cannot be registered without a rule. A rule admits a caller without an account
//     only by returning [ErrAllowAnyone].
//   - A request that names a log position is checked against the stored record, because the
//     caller can put anything in the request's topic field.
//   - A stream is authenticated before Accept returns it, because a master begins to replicate
//     as soon as a slave connects.
package access
