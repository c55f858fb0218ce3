// Package originprops has the properties that say where a message is stored. Official clients
// need CLUSTER to reply, and MSG_REGION and TRACE_ON to trace.
//
// They are the same for every message of a broker, so records do not store them. The broker
// adds them when a record leaves it, unless the client has offered to. A record that has them,
// from an earlier release, stays unchanged.
package originprops
