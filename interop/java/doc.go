// Package java tests PocketMQ against what is written in Java: RocketMQ's own
// client and tools (mqadmin) as the clients of a PocketMQ cluster, and, the other
// way round, PocketMQ's clients at RocketMQ's own name server and broker. All of
// them are unmodified, as Maven Central has them; pom.xml says which, and -rocketmq
// selects another version of the servers, and of the client under chaos.
//
//	go test -v -args -java
//	go test -v -run AtRocketMQ -args -java -rocketmq 4.9.7
//
// Without -java the tests are skipped: the first run downloads some hundred
// artifacts, and every run starts Java virtual machines. Without Maven and a JDK
// of version 11 or later they are skipped as well.
//
// The scenarios of clients are in src/main/java: the tests build that, start a
// virtual machine for many scenarios, and tell it by lines of text which to run.
// What a scenario sent, a test checks with our clients, and the other way round.
//
// The replication port of RocketMQ's brokers listens on all interfaces, and in version 4 every port
// does.
//
// # Coverage
//
//   - producers: sync, async, oneway, batch, tags, keys, properties, delay levels, selectors,
//     chosen queues, auto-created topics; zlib, lz4 and zstd in both directions.
//   - transactions: commit, rollback, and both by a check; Java's clients at PocketMQ, and
//     PocketMQ's at RocketMQ.
//   - timers: setDelayTimeSec, setDelayTimeMs, setDeliverTimeMs and recallMessage; Delay, DeliverAt
//     and Recall at RocketMQ.
//   - streams: compacted topics, light queues with pull and push consumers, automatic batching on
//     both queue types; our light-queue clients at RocketMQ.
//   - push consumers: concurrent, orderly, clustering, broadcasting, tags, SQL filters, retries,
//     dead letters, start positions, changing topics and consumers, live offset resets,
//     useHeartbeatV2, namespaces.
//   - pull consumers: DefaultLitePullConsumer with subscribe, SQL filters, assign, seek, commit and
//     pause; DefaultMQPullConsumer.
//   - POP: push consumers with broker-side assignment, switched by mqadmin setConsumeMode; retries,
//     SQL filters and light queues; our POP consumers at RocketMQ 5.
//   - queries: messages by key, unique key and offset ID; offsets by queue and time; createTopic.
//   - request-reply: Java and PocketMQ clients on each end, with both brokers; consumer traces.
//   - mixed groups: Java and PocketMQ consumers sharing queues, concurrent or orderly.
//   - access control: Java's producer and consumer in a namespace with right, wrong and missing
//     keys; PocketMQ's clients at a RocketMQ broker with authentication and authorization.
//   - connections: JSON and binary headers (-Drocketmq.serialize.type=ROCKETMQ), TLS
//     (setUseTLS(true)), broker and name server restarts.
package java
