// Package shop is a small shop with six planted bugs, each next to its correction. Every bug
// passes its ordinary test, and chaos finds it. The sixth needs a seed that is a multiple of 5:
//
//	go test ./examples/chaos -run TestShopWithBugs                          # passes
//	POCKETMQ_CHAOS=7 go test ./examples/chaos -run TestShopWithBugs         # fails, and explains why
//	POCKETMQ_CHAOS=5 go test ./examples/chaos -run TestShopWithBugs         # finds the sixth
//	POCKETMQ_CHAOS=random go test ./examples/chaos -run TestCorrectedShop   # passes
package shop
