// Package keyindex maps the hash of a message key to the commit-log positions of the records
// that have the key. The store derives it from the log: dispatch adds the entries of each
// record in log order.
//
//	Add -> table in memory -> sealed tables -> Flush -> runs in index files
//
// A full table is sealed. Once the log is synced beyond it, Flush sorts it by hash and appends
// it to the last file as a run. Runs are never merged: a run of 64 Ki entries costs a query one
// read if its times match, which is far less than merging would cost the writer.
//
// Invariants:
//   - Positions ascend from the runs through the sealed tables to the current table.
//   - All entries of a record are in one run or table, and a run is in one file.
//   - A run never changes, and covers only records that are dispatched and synced.
//   - A run is synced before a checkpoint refers to it.
//
// Hashes collide, so the caller compares the key of each record that it finds.
package keyindex
