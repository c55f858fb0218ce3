// Package settings holds the settings of a running server by their RocketMQ names, and
// applies the changes that mqadmin requests. Changes last until the server stops.
package settings
