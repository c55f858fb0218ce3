package advice

import "strings"

// A rule replaces a phrase, and earlier rules apply first. Each phrase has a dot or a space, so
// that it never matches inside the name of a topic or group.
type rule struct{ phrase, with string }

// ReplaceGoNames returns text with commands and config keys in place of Go names.
func ReplaceGoNames(text string) string {
	return apply(text, []rule{
		{"Admin.CreateTopic or ClusterConfig.Topics", "pocketmq topic create or serve -topic"},
		{"add it to ClusterConfig.Topics", "create it with pocketmq topic create or serve -topic"},
		{"Admin.UpdateTopic to reduce", "pocketmq topic update to reduce"},
		{"Admin.CreateTopic", "pocketmq topic create"},
		{"Admin.CreateGroup, ", ""}, // the commands follow
		{"Admin.CreateGroup", "pocketmq group create"},
		{"Admin.AddWritePerm", "pocketmq broker enable-writes"},
		{"Admin.DeleteTopic", "pocketmq topic delete"},
		{"Admin.DeleteGroup", "pocketmq group delete"},
		{"Admin.DeleteSubscription", "pocketmq subscription delete"},
		{"GroupUpdate.Lite, ", ""}, // the attribute follows
		{"LiteGroup.Wildcard (attribute lite.sub.wildcard)", "the attribute lite.sub.wildcard"},
		{"consume them without LiteTopics", "consume them with an ordinary consumer"},
		{"consume it without LiteTopics", "consume it with an ordinary consumer"},
		{"Admin.ResendAndDeleteDeadLetters", "pocketmq group resend --delete"},
		{"delete keys (Table.Delete)", "send tombstones for some keys"},
		{"Admin.DeleteDeadLetters", "pocketmq group delete-dead-letters"},
		{"Admin.SkipBacklog", "pocketmq group reset --to last"},
		{"Admin.OpenTransactions", "pocketmq query transactions"},
		{" (Producer.Recall)", ""}, // it has no command
		{"TopicConfig.LiteExpiration", "pocketmq topic update --lite-expiration"},
		{"Admin.Lag", "pocketmq group lag"},
		{"Admin.MessageByUniqueKey", "pocketmq query id"},
		{"TopicUpdate.MaxAge", "pocketmq topic update --max-age"},
		{"TopicConfig.Perm", "pocketmq topic update --perm"},
		{"TopicConfig.WriteQueues", "pocketmq topic update --write-queues"},
		{"set TopicConfig.Compacted when you create a topic", "use pocketmq topic create --compacted"},

		{"Cluster.FastForward", "fast-forward"},
		{"until Cluster.Resume", "until it is resumed"},
		{"call Kill or Close first", "kill it first"},
		{"call KillNameServer first", "kill it first"},
		{"choose the master with Cluster.ElectUnclean", "elect a master with pocketmq serve -elect-unclean"},
		{" (Cluster.ElectUnclean elects it anyway)", ""},
		{"Fault.Node", "node"},
		{"leave ClusterConfig.Dir unset, or ", ""},
		{"set ClusterConfig.Dir", "run pocketmq serve with -dir"},

		{"BrokerConfig.Credentials, of an admin account in their ACL", "innerClientAuthenticationCredentials"},
		{"BrokerConfig.ElectUncleanMaster", "enableElectUncleanMaster"},
		{"BrokerConfig.Failover", "enableControllerMode"},
		{"without Failover", "without failover"},
		{"BrokerConfig.InSyncReplicas", "inSyncReplicas"},
		{"BrokerConfig.MinInSyncReplicas", "minInSyncReplicas"},
		{"with AsyncReplication", "with brokerRole=ASYNC_MASTER"},
		{"SyncFlush from", "flushDiskType=SYNC_FLUSH from"},
		{"BrokerConfig.KeepUnconsumed", "pocketmq.keepUnconsumed"},
		{"set Durable", "set pocketmq.durable"},
		{"set KeepUnconsumed", "set pocketmq.keepUnconsumed"},
		{"raise RetentionBytes", "raise pocketmq.retentionBytes"},
		{"BrokerConfig.MaxBytes", "pocketmq.maxBytes"},
		{"Config.MaxBytes", "pocketmq.maxBytes"}, // the store's
		{"BrokerConfig.MinFreeBytes", "pocketmq.minFreeBytes"},
		{"Config.MinFreeBytes", "pocketmq.minFreeBytes"}, // the store's
		{"BrokerConfig.MaxLightQueues", "maxLmqConsumeQueueNum"},
		{"BrokerConfig.TombstoneRetention", "pocketmq.tombstoneRetention"},
		{"BrokerConfig.MaxDelay", "timerMaxDelaySec"},
		{"BrokerConfig.MaxMessageSize", "maxMessageSize"},
		{"BrokerConfig.UpdatableKeys", "pocketmq.updatableKeys"},
		{"; allow some keys in NameServerConfig.UpdatableKeys", ""}, // it has no key
		{", or BrokerConfig.AdvertiseAddr", ""},

		{" (ProducerConfig.MaxMessageSize)", ""},
		{"ProducerConfig.SendTimeout", "the send timeout"},
		{"AdminConfig.Timeout", "the timeout"},
		{", and set the consumer's LightParent", ""},
		{"Message.LightQueues", "the property INNER_MULTI_DISPATCH"},
		{"Message.LiteTopic", "the message's lite topic"},
		{"Message.Keys", "the message's keys"},
		{"Message.Tag", "the message's tag"},
		{"Message.ShardingKey", "the message's sharding key"},
		{"Message.DelayLevel", "the message's delay level"},
		{"Message.Delay", "the message's delay"},
		{"Message.DeliverAt", "the message's delivery time"},
		{"DelayLevel, Delay and DeliverAt", "delay level, delay and delivery time"},
		{"Message.NoWait", "another name"},
		{"Message.Tombstone", "another name"},
	})
}

// WithFlags is ReplaceGoNames for a client command, which has flags for some of the names.
func WithFlags(text, clusterFlag string) string {
	return ReplaceGoNames(apply(text, []rule{
		{"ProducerConfig.SendTimeout", "--timeout"},
		{"AdminConfig.Timeout", "--timeout"},
		{"AdminConfig.Cluster", clusterFlag},
		{"Admin.RemoveBroker", "pocketmq broker remove"},
		{"BackupOptions.SkipAbsent", "--skip-absent"},
		{"Delay and DeliverAt need", "--delay and --at need"},
		{"DelayLevel, Delay and DeliverAt", "--delay-level, --delay and --at"},
		{"use DelayLevel", "use --delay-level"},
	}))
}

// WithJavaOptions is ReplaceGoNames for the image's scripts, which configure TLS as RocketMQ's JVM does.
func WithJavaOptions(text string) string {
	const certificate = "set tls.client.certPath, tls.client.keyPath and tls.test.mode.enable=false, " +
		"or for a broker tls.server.certPath, tls.server.keyPath and tls.server.trustCertPath"
	return ReplaceGoNames(apply(text, []rule{
		{" (ClientAuth), set DialTLS.Certificates", ", " + certificate},
		{" (TLSEnforcing), set DialTLS", ", add -Dtls.enable=true to JAVA_OPT"},
		{"has TLSDisabled", "has tls.server.mode=disabled"},
		{"unset DialTLS", "remove -Dtls.enable=true"},
		{"DialTLS.RootCAs; for a self-signed test server, set InsecureSkipVerify", "the file of tls.server.trustCertPath"},
		{"check Certificates, MinVersion and CipherSuites in DialTLS, and ClientAuth and ClientCAs in its ServerTLS",
			"check this program's certificate, and the server's tls.server.trustCertPath"},
		{"check DialTLS and the server's ServerTLS", "check the -Dtls options of this program and of the server"},
	}))
}

func apply(text string, rules []rule) string {
	for _, r := range rules {
		text = strings.ReplaceAll(text, r.phrase, r.with)
	}
	return text
}
