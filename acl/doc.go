// Package acl describes who may use a cluster: accounts with their permissions, and the
// credentials with which a client signs its requests.
//
// Applications need this package only to turn on access control.
//
// Give a [Config] to the servers and [Credentials] to each client. [Load] reads a Config
// from RocketMQ's plain_acl.yml. docs/reference/access.md lists what each request needs.
package acl
