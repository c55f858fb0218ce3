// Package shop is a small shop with five planted bugs, each next to its correction. Every bug
// passes its ordinary test, and chaos finds it:
//
//	go test ./examples/chaos -run TestShopWithBugs                          # passes
//	POCKETMQ_CHAOS=random go test ./examples/chaos -run TestShopWithBugs    # fails, and explains why
//	POCKETMQ_CHAOS=random go test ./examples/chaos -run TestCorrectedShop   # passes
package shop
