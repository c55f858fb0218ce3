// Package migrate moves a cluster's data to another cluster, and messages to and from JSON
// Lines. Either cluster may be PocketMQ, embedded or not, or Apache RocketMQ 4.9 or 5.
//
//	report, err := migrate.Run(ctx, migrate.Endpoint(cluster), pocketmq.AdminConfig{
//		NameServers: []string{"rocketmq:9876"}, Transport: pocketmq.TCP(""),
//	}, migrate.Options{})
//
// The package keeps no state of its own. Each copy names its source in the property
// [message.PropMigratedFrom], so a later run finds where to continue by reading the target.
// Run refuses to write to a topic that another Run is writing to.
//
// docs/migrate.md has the procedure. Applications need this package only to migrate from Go.
//
// # Broker addresses
//
// Run, Export and Import check every broker first, and refuse to start in these cases:
//
//   - The broker reports another name or cluster than it is registered with.
//   - The name servers have another version of its topic table than it has registered. RocketMQ may
//     register a change 30 s late, so this check can take that long. Older releases of PocketMQ do
//     not report the version.
//   - Both sides of a migrate reach the same broker in the same namespace.
//
// # What is carried
//
//   - messages, retries, dead letters: keep their ID, keys, tag, sharding key, properties, flag,
//     born time, attempts, last error and order in the queue. Store time, hosts and offsets are
//     new, so retention and resets by time count from the copy. A later run deletes the dead
//     letters that were deleted at the source, or warns if the target cannot.
//   - timers, delay levels, pending retries: become timers with the same due time. Recall handles
//     become invalid, but a later run repeats a recall at the source. RocketMQ rounds down to a
//     second.
//   - topics: keep their order setting and attributes, such as the message type and compaction.
//     They are writable. An attribute that the target lacks, such as a topic's retention at
//     RocketMQ, is a warning. An existing topic keeps its settings, and gains the attributes that
//     it lacks. Another message type, or a shorter retention than the source's own, is a warning.
//   - topics without a message type: become MIXED at RocketMQ 5, whose proxy otherwise accepts only
//     normal messages. That needs 5.1.4 or later with enableMixedMessageType; without it there is a
//     warning. A topic that comes from RocketMQ 5 stays as it is.
//   - consumer groups: get the source's settings, retry policy, POP mode and offsets.
//   - subscriptions: are carried, but their unused time starts again. A run ends none that the
//     target already has. RocketMQ has none: a declared one is a warning. So is a target without
//     the KeepUnconsumed of the source.
//   - light queues: keep their order and offsets. A deleted one does not return. After a migration back,
//     what was consumed at the other side repeats. RocketMQ needs enableLmq and
//     enableMultiDispatch.
//
// These are reported and not carried:
//
//   - Open transactions. Let their producers decide them, and run again.
//   - Messages that the target refuses, such as oversized ones, and corrupt ones. A later run
//     stores them after their successors. To keep the order, check the dry run first, which
//     compares sizes, delays and the keys of compacted topics.
//   - Timers beyond the target's longest delay. A later run carries them. RocketMQ 4 has only delay
//     levels: a timer waits for the next longer level, so it is late, and the limit is 2 hours by
//     default.
//   - Timers of a PocketMQ release that cannot list them, and those that RocketMQ keeps in RocksDB.
//     As a target, such a broker gets delay levels like RocketMQ 4.
//   - Messages of a light queue that their parent no longer has. See Differences.
//   - Offsets of broadcasting groups, which are in their members' files.
//   - Offsets of a consumer group named %LMQ%... in a topic with several queues, if the target is
//     RocketMQ with enableLmq. It keeps one offset for all queues.
//   - A topic whose name is a system topic at the target, such as the name of a broker group.
//
// # Queues
//
// Number a topic's queues by broker group name and queue ID, as producers do. Queue n of the
// source goes to queue n of the target, and to no other. A new topic gets as many queues in all
// as the source has, divided among the target's broker groups. A producer that hashes a sharding
// key in the same way at both sides therefore selects the queue that holds its backlog.
//
// An existing topic with fewer queues grows. One with more gets a warning: its keys select other
// queues, so consume the backlog before you send. A queue that the source gains between runs takes
// a free one, and a queue that moves back returns to the one it came from. If that changes its
// number, there is the same warning. A run cannot see whether a gRPC endpoint has JumpHash, so it
// warns regardless.
//
// # Offsets
//
// A group's offset becomes that of its first unfinished message at the target. It is never lowered,
// and never skips a message that the target had from elsewhere. A group may have finished later
// messages too, as with POP:
//
//   - PocketMQ skips them, up to the 4,096th unfinished message of the queue. Attempts are kept,
//     and POP keeps invisible times.
//   - RocketMQ skips them if the unfinished ones before them were delivered once. Those go to the
//     group's retry topic with their attempts and due times, for a POP group to its POP retry
//     topic. Otherwise, and for ordered topics and groups, they repeat.
//
// The report gives the number of repeats. A RocketMQ source knows only the committed offset of a
// group that pulls, so what the group has finished beyond it repeats, as after any restart. Its POP
// retries and unacknowledged messages are carried.
//
// A run is refused if running consumers of the target would get messages that their group has
// finished.
//
// RocketMQ's proxies in cluster mode do not report their consumers to the brokers. A run finds
// those in the last 2 minutes of heartbeats in the topic DefaultHeartBeatSyncerTopic, so a killed
// consumer counts for that long. It does not see them if the proxies use another topic or cluster
// for heartbeats, or if this machine's clock is 2 minutes ahead of the broker's.
//
// # Differences
//
// Each run but a dry run compares what the groups get at both sides, and the values of compacted
// topics.
//
//   - the target has deleted copies that a group has not finished: not carried. Delete the topic
//     there, raise the retention and run again.
//   - a lite topic has expired at the target, but not at the source: not carried. Delete its parent
//     there and run again.
//   - a group has unfinished messages in a light queue that retention, compaction or a deletion has
//     taken from their parent: not carried. Consume or skip them at the source, and run again.
//   - the target lacks messages of a light queue that no group reads: not carried. If their parent
//     has lost them, consume them or delete the light queue at the source.
//   - the target lacks messages of a light queue that its groups have finished: a warning with
//     their number.
//   - a light queue was deleted at the source after an earlier run: not carried. Delete it at the
//     target too. An expired lite topic is a warning.
//   - a timer was recalled at the source, and the target cannot recall its copy, or the source's
//     retention has deleted its record: a warning with their number.
//   - a group was reset at the source to before an earlier run's offsets: not carried. Reset it at
//     the target too. For light queues and lite topics it is a warning.
//   - a key of a compacted topic differs, for example because its tombstone expired between runs:
//     not carried. Write or delete the key at the target.
//   - the group's consumers at the target have passed messages that are unfinished at the source: a
//     warning with their number.
//   - a group gets more: the target's own messages, or repeats: a warning with their number.
//
// RocketMQ and older releases of PocketMQ do not list their light queues. A run finds those that
// have a consumer offset, or a message in their parent.
//
// # Running again
//
// Each copy names its source in the reserved property __MIGRATED_FROM. A run reads the target to
// find where to continue, so it needs no state file, and a send with an unknown outcome is not
// repeated. The target's name servers keep a checkpoint for the case that retention deletes the
// copies.
//
//   - A run holds a lease on its topics at the target's name servers. A second run for one of them
//     fails within seconds with ErrIllegalOperation. After a run was killed, the next one waits 15
//     s.
//   - A run or an import first waits until the target has made the sends of earlier ones readable.
//     RocketMQ and older releases do not report that: after a stall of their disk, wait until it
//     has ended, or a send may be stored twice.
//   - A broker group without a master fails a run, an export or an import. With --topic, one in
//     another process does so only if it may have that topic, or has a running slave.
//   - After a timeout or a failover, a run starts over by itself. It gives up after 45 s without
//     progress.
//   - A copied timer fires at both sides, and is stored at the target once.
//   - Moving back to the original cluster copies only what is new, also if the broker groups or
//     queue counts differ.
//   - Messages that import has stored with their IDs are not copied again, in either direction.
//   - A later run finds refused messages by the gaps between the copies. It leaves a gap if the
//     topic is compacted, or if the target has deleted a message after the start of the gap.
//
// Every run reads both sides in full, and a topic once more if the target has messages of its own
// in it. Its memory does not grow with the messages, but by about 100 bytes for each timer,
// imported message, key of a compacted topic and unacknowledged POP message, and for each message
// of the 16 light queues that it compares at a time. It copies 16 queues at once. RocketMQ's
// batches have one born time, so messages to it that were born in different milliseconds take a
// request each. So does reading a timer from RocketMQ before 5.3.1, or a message with a delay level
// above 18.
//
// # Lines
//
// A line names the light queues that its message has entered, and import adds it to them. export
// warns if one no longer has the message. It reports a light queue's messages as not carried if their
// parent has lost them, unless the source cannot list its light queues.
//
//   - topic; body or bodyBase64: required. A tombstone needs no body.
//   - id, born: new ones by default.
//   - tag, keys, shardingKey, properties, flag, reconsumeTimes, lastError: as in the message.
//   - reserved: other reserved properties, such as a dead letter's RETRY_TOPIC.
//   - deliverAt: the due time of a scheduled message.
//   - slot, slots, compacted: the queue's number, and the topic's queue count and kind. If the
//     target's count differs, the sharding key selects the queue, or else slot or queue modulo the
//     count.
//   - messageType, priorities: the topic's type, and the number of its priorities. A new topic gets
//     them from its first line. A line with only a priority creates a priority topic with at least 4.
//   - priority: in a priority topic it selects the queue, and the default is the lowest. A line with a
//     sharding key or lite topic has none. One with a queue, and without priority and messageType, keeps
//     that queue with a warning, because earlier releases export the priority only as the queue.
//   - broker, queue, offset, stored, offsetId, bornHost: where the message was read.
//
// The input is UTF-8, with or without a byte order mark, CRLF and empty lines. A line has at most
// 128 MiB, and export expands a compressed body to at most 16 MiB. That is also the limit of a
// default consumer, so import does not compress a larger body, and the target refuses it unless its
// maxMessageSize allows it.
//
// A bad line stops import with the line's number, after the lines before it are stored. A line that
// the target refuses is reported with its number, and the import continues. --dry-run checks a file
// first.
//
// --new-ids makes each line a new message, without its earlier attempts and last error. A dead
// letter that is replayed this way gets all its retries. --into alone keeps the attempts. Either
// way, retries arrive under the new topic.
//
// # Importing again
//
// import skips each line whose message the target has, by topic, ID and reconsumeTimes. After any
// sequence of interrupted or partly refused imports, a complete one leaves each line stored once. A
// line that was refused before is then stored after its successors.
//
//   - Lines without an id are stored each time. So are all lines with --new-ids, and those whose
//     messages the target has deleted, or holds in a queue that is no longer readable or a broker
//     group that its name servers do not know.
//   - An edited line is skipped, with a warning. Remove its id to store it.
//   - Lines that share an ID are each stored once. They are distinguished by their order in the input.
//   - In a compacted topic, each key ends with the value of its last line. When a missing line is
//     stored, the later lines of its key are therefore stored again.
//
// import first reads the topics that it writes to. It needs about 150 bytes of memory for each of
// their messages, and 50 for each line with an ID. Do not run two imports into one topic at once.
//
// # Reading order
//
//  1. run.go: migration.copyAll lists the steps of a run.
//  2. cluster.go, reader.go, writer.go: the requests to either side.
//  3. record.go: the origin property, which links a copy to its original.
//  4. resume.go, copy.go: finding what the target has, and copying the rest.
//  5. source_offsets.go, readback.go, target_offsets.go: translating consumer offsets.
//  6. line.go, export.go, import.go: JSON Lines.
package migrate
