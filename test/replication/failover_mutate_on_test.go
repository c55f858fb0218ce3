//go:build mutate

package replication_test

import "github.com/pocketmq/pocketmq/ha"

// breakRule disables one safety rule of failover.
func breakRule(one int) error { return ha.Break(one) }
