// Package filter parses and evaluates the expressions that select a subscription's
// messages. [Tags] is RocketMQ's tag expression: "*" for all messages, or a list such as
// "TagA || TagB". [SQL] is a condition on message properties, such as "region = 'eu' AND
// amount > 100", which only the broker evaluates.
//
// Applications do not need this package: they call pocketmq.Tags and pocketmq.SQL. Use it to try an
// expression without a broker.
//
// As in RocketMQ, tags are checked twice. The broker compares hashes with
// [Tags.MatchCode], which avoids reading the message but lets hash collisions pass. The
// client compares strings with [Tags.MatchTag] and drops the collisions.
//
// Values are immutable and safe for concurrent use.
package filter
