# Runs in the broker's container of setup-script.yaml.
set -eu

# expect PATTERN COMMAND... reads the whole output, so that the command meets no closed pipe.
expect() {
	output=$("${@:2}")
	if ! grep -E -q "$1" <<<"$output"; then
		echo "${*:2} did not print $1: $output"
		exit 1
	fi
}

until (exec 3<>/dev/tcp/127.0.0.1/10911 4<>/dev/tcp/127.0.0.1/8080) 2>/dev/null; do sleep 0.05; done
expect 'orderMessageEnable +=' sh mqadmin getNamesrvConfig
expect 'brokerName += +broker-b' sh mqadmin getBrokerConfig -b localhost:10911
expect brokerVersionDesc sh mqadmin brokerStatus -n localhost:9876 -b localhost:10911
expect success sh mqadmin updateTopic -c DefaultCluster -t TopicTest -a +cleanup.policy=DELETE
expect SEND_OK sh mqadmin sendMessage -t TopicTest -p hello
JAVA_OPT=-Drocketmq.namesrv.addr=$NAMESRV_ADDR NAMESRV_ADDR=127.0.0.1:1 expect sendStatus=SEND_OK sh tools.sh org.apache.rocketmq.example.quickstart.Producer
expect 'Receive New Messages: .*Hello RocketMQ' busybox sh tools.sh org.apache.rocketmq.example.quickstart.Consumer --count 1001
expect 'broker-b +7 +0 +12[56] ' sh mqadmin topicStatus -t TopicTest
sent=$(sh mqadmin sendMessage -t Other -p wanted | awk '/SEND_OK/ { print $4 }')
expect 'Message Body: +wanted' sh mqadmin queryMsgById -i "$sent"
group=please_rename_unique_group_name_4
expect 'Consume Diff Total: 0' sh mqadmin consumerProgress -g $group
expect "DefaultCluster +TopicTest +$group" sh mqadmin topicList -c
expect success sh mqadmin deleteSubGroup -c DefaultCluster -g $group --removeOffset true
# The producer reads no input, so it does not prompt.
[ "$(sh tools.sh org.apache.rocketmq.example.quickstart.Producer </dev/null 2>&1 | grep -vc SEND_OK)" = 0 ]
expect 'startup successfully' cat ~/logs/rocketmqlogs/proxy.log
