// Package conf combines the flags of serve and RocketMQ's config files into checked Settings. It starts nothing.
package conf
