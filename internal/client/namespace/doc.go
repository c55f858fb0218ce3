// Package namespace puts a client into one of RocketMQ's namespaces.
//
// Servers know a topic or group as "<namespace>%<name>". [Name.Transport] converts every
// request and response, so the rest of a client sees only plain names.
//
// Names are found by their field names in package protocol, such as Topic and Group, so a new
// command must use those field names.
package namespace
