// Package namesrv is the running name server: request handlers over the route table, the KV
// configuration and the list of broker groups, and the expiry of unresponsive brokers.
//
// # Design
//
//   - A starting name server delays route requests until its brokers are back. A returning
//     broker sends a heartbeat before it registers, from which a standalone name server
//     learns that it has restarted.
//   - The topics of a registration are published in one step.
//   - A closed connection drops a broker only if it is that broker's latest. A late close or
//     unregistration must not remove a new registration.
//   - The KV configuration is saved before a change is visible. Its total size is limited,
//     because without an ACL any client can write it, and every registration returns one
//     namespace.
//
// Lock order: the session or the list, then the route table, then its view.
//
// Black-box tests: test/namesrv_*_test.go, test/wire_namesrv_test.go.
package namesrv
