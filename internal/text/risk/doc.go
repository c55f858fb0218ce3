// Package risk marks the log records that threaten messages, and passes them on whatever the logger's level.
// The root turns them into events and statuses. To mark a warning or an error, pass Lost, Unprotected or
// Stalled among its attributes.
package risk
