// Package acl describes who may use a cluster: accounts with their permissions, and the
// credentials with which a client signs its requests.
//
// Give a [Config] to the servers and [Credentials] to each client. [Load] reads a Config
// from RocketMQ's plain_acl.yml. docs/security.md lists what each request needs.
package acl
