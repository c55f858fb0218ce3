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
// docs/migrate.md has the procedure and the limits.
package migrate
