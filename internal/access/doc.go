// Package access holds the accounts of a process and enforces them at its servers.
//
// A [Store] has the configured accounts of an acl.Config, and the runtime accounts that an
// [Editor] changes.
//
// A [Policy] identifies the [Caller] of each request. Every handler is registered with a
// [Rule], which decides whether that caller may make the request. [Transport] signs a
// server's own requests and authenticates the streams between servers.
//
// # Design
//
//   - A handler cannot be registered without a rule. A rule admits a caller without an account
//     only by returning [ErrAllowAnyone].
//   - [Caller.Authorize] checks every resource of a request before its handler runs. A new request
//     that reaches beyond its own topic and group needs a case in resources.go.
//   - A request that names a log position is checked against the stored record, because the
//     caller can put anything in the request's topic field.
//   - Runtime accounts are in a file of their own and not in the log. A signature needs the plain
//     secret, which replication and backups would spread.
//   - What outlasts its authorization, such as a long poll, uses [Caller.Watch]. Configured accounts
//     cannot change, so their requests do not pay for it.
//   - A stream is authenticated before Accept returns it, because a master begins to replicate
//     as soon as a slave connects.
package access
