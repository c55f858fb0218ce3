// Package topics holds a broker's system, created and auto-created topics.
// Java: TopicConfigManager.
//
// Every change gets a new data version, by which name servers detect it, and is saved
// before it becomes visible. statefile.Format shows the file.
//
// A table without a file is not persisted. The caller registers with name servers.
//
// Lock order: a change, then the table or its state file.
package topics
