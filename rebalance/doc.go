// Package rebalance assigns the queues of a topic to the members of a consumer group.
//
// Applications need this package only to choose or write a pocketmq.ConsumerConfig.Strategy.
//
// There is no coordinator. Each member computes its own assignment from the sorted queues
// and the sorted members. The assignments are consistent as long as all members see the
// same lists and use the same [Strategy]. While their lists differ, a queue may briefly
// have two owners or none. The next rebalance corrects that.
//
//	mine, err := rebalance.Averagely.Allocate(group, self, queues, members)
//	revoked, added := rebalance.Diff(held, mine)
//
// # Strategies
//
//	Name                          Go                  Assignment
//	AVG                           Averagely           contiguous blocks; the default
//	AVG_BY_CIRCLE                 AveragelyByCircle   round-robin
//	CONSISTENT_HASH               ConsistentHash      few queues move; uneven
//	STICKY                        Sticky              few queues move; even; PocketMQ only
//	MACHINE_ROOM                  MachineRoom         only queues in the given rooms; even
//	MACHINE_ROOM_NEARBY-<inner>   MachineRoomNearby   queues go to members in the same room
//	CONFIG                        ByConfig            a fixed list per member
//
// A machine room is RocketMQ's term for a data center or zone. ByConfig and MachineRoom may
// leave queues unassigned, and ByConfig may assign a queue to several members.
//
// A custom Strategy must be a pure function of its arguments. [Verify] runs one for every
// member, and reports queues with no owner or several. Consumers verify a strategy that is
// not [BuiltIn] whenever the queues or members change, and log a warning if it fails.
//
// The package uses no clock or network. Its only state is the ring cache of ConsistentHash,
// which affects no result.
//
// # Reading order
//
//  1. strategy.go: the [Strategy] interface, and [Diff].
//  2. averagely.go, circle.go: assignment by a member's index.
//  3. consistent_hash.go, sticky.go: assignment by hashing, so that few queues move.
//  4. machine_room.go, machine_room_nearby.go, by_config.go: assignment by location or by a list.
//  5. verify.go: the check that each queue has exactly one owner.
//
// # Mixing clients in a group
//
// Assignments match those of RocketMQ's Java client, including their order. The official Go
// client differs as follows, so a group that mixes it with other clients should use AVG,
// AVG_BY_CIRCLE or CONFIG:
//
//   - CONSISTENT_HASH uses another ring (stathat.com/c/consistent, with CRC-32 instead of
//     MD5), so nearly all assignments differ.
//   - MACHINE_ROOM counts the queues in the rooms, but then takes that many from the
//     unfiltered list. Members get queues of other rooms if those sort first.
//   - MACHINE_ROOM_NEARBY is plain AVG and ignores rooms.
//   - An empty client id, queue list or member list gives an empty assignment. Here and in
//     Java it is an error.
package rebalance
