package java

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/msgtrace"
	"github.com/pocketmq/pocketmq/mqtest"
)

// tool is a command of mqadmin.
type tool struct {
	name string
	runs []string // lines that are run one after another
	want []string // what they print in all: regular expressions
}

// In the lines, words in capitals stand for what is known only then.
var tools = []tool{
	{"addWritePerm", []string{"wipeWritePerm -b broker-b", "topicRoute -t T2", "addWritePerm -b broker-b", "topicRoute -t T2"}, []string{`"perm":4`, `"perm":6`}},
	{"allocateMQ", []string{"allocateMQ -t T -i a,b"}, []string{`"result":`, `"queueId":3`}},
	{"brokerConsumeStats", []string{"brokerConsumeStats -b BROKER"}, []string{`T +G_T +broker-a +3 +2 +2 +0 `}},
	{"brokerStatus", []string{"brokerStatus -b BROKER", "brokerStatus -c DefaultCluster"}, []string{`brokerVersionDesc *: V5_3_3`, `putMessageTimesTotal *: [1-9]\d`, `putTps *: [\d.]+ [\d.]+ \d*\.?0*[1-9]`}},
	{"checkMsgSendRT", []string{"checkMsgSendRT -t Sent -a 3 -s 10"}, []string{`broker-a +0 +true`}},
	{"cleanExpiredCQ", []string{"cleanExpiredCQ -b BROKER"}, []string{`success`}},
	{"cleanUnusedTopic", []string{"cleanUnusedTopic -c DefaultCluster"}, []string{`success`}},
	{"cloneGroupOffset", []string{"updateSubGroup -c DefaultCluster -g Clone", "cloneGroupOffset -s G_T -d Clone -t T -o true"}, []string{`clone group offset success`}},
	{"clusterList", []string{"clusterList", "clusterList -m"}, []string{`broker-a +0 +BROKER +V5_3_3 .* true`, `broker-a +\d+ +\d+ +[1-9]\d +[1-9]\d`}},
	{"consumeMessage", []string{"consumeMessage -t T -c 2"}, []string{`Consume ok`}},
	{"consumerConnection", []string{"consumerConnection -g G_T"}, []string{`CLIENT +127\.0\.0\.1:\d+ +JAVA +V5_3_3`, `T +\*`, `CLUSTERING`}},
	{"consumerProgress", []string{"consumerProgress -g G_T", "consumerProgress", "consumerProgress -g G_T -s true", "consumerProgress -g Blocked"}, []string{`T +broker-a +3 +2 +2`, `G_T +1 +V5_3_3 +PUSH +CLUSTERING`, `Consume Diff Total: 0`, `Consume Inflight Total: 10`, `Consume TPS: \d*\.?0*[1-9]`}},
	{"consumerStatus", []string{"consumerStatus -g G_T", "consumerStatus -g G_T -i CLIENT", "consumerStatus -g G_T -i CLIENT -s", "consumerStatus -g Blocked -i GOID"}, []string{`CLIENT +V5_3_3`, `Rebalance OK`, `PROP_CONSUME_TYPE +: CONSUME_PASSIVELY`, `001 Topic: `, `TID: `, `(?m)^Backlog +[\d.]+ +\d*\.?0*[1-9]`}},
	{"deleteExpiredCommitLog", []string{"deleteExpiredCommitLog -b BROKER"}, []string{`success`}},
	{"deleteKvConfig", []string{"updateKvConfig -s Space -k two -v v", "deleteKvConfig -s Space -k two"}, []string{`create or update kv config to namespace success`, `delete kv config from namespace success`}},
	{"deleteSubGroup", []string{"updateSubGroup -c DefaultCluster -g Gone", "deleteSubGroup -c DefaultCluster -g Gone"}, []string{`delete subscription group \[Gone\] from broker \[BROKER\]`}},
	{"deleteTopic", []string{"updateTopic -c DefaultCluster -t Gone -r 3 -w 3", "deleteTopic -c DefaultCluster -t Gone", "topicRoute -t Gone"}, []string{`delete topic \[Gone\] from cluster \[DefaultCluster\] success`, `from NameServer success`, `CODE: 17`}},
	{"exportConfigs", []string{"exportConfigs -c DefaultCluster -f FOLDER"}, []string{`export .*configs.json success`}},
	{"exportMetadata", []string{"exportMetadata -c DefaultCluster -f FOLDER"}, []string{`export .*metadata.json success`}},
	{"exportMetrics", []string{"exportMetrics -c DefaultCluster -f FOLDER"}, []string{`export .*metrics.json success`}},
	{"getBrokerConfig", []string{"getBrokerConfig -b BROKER"}, []string{`brokerName += +broker-a`, `timerWheelEnable += +true`}},
	{"getConsumerConfig", []string{"getConsumerConfig -g G_T"}, []string{`groupName +=  G_T`, `retryMaxTimes +=  16`}},
	{"getNamesrvConfig", []string{"getNamesrvConfig"}, []string{`SRVADDR`, `orderMessageEnable += +true`}},
	{"haStatus", []string{"haStatus -b BROKER"}, []string{`MasterCommitLogMaxOffset`}},
	{"printMsg", []string{"printMsg -t T"}, []string{`MSGID: UNIQUE`}},
	{"printMsgByQueue", []string{"printMsgByQueue -t T -a broker-a -i 0 -p true"}, []string{`MSGID: `}},
	{"producer", []string{"producer -b BROKER"}, []string{`producer group \(P\) instance : clientId=.*language=GO`}},
	{"producerConnection", []string{"producerConnection -g P -t T"}, []string{`127\.0\.0\.1:\d+ +GO +V5_3_3`}},
	{"queryCq", []string{"queryCq -t T -q 0 -i 0 -c 3 -b BROKER -g G_T"}, []string{`max: 2, min: 0`, `tagsCode=114586.*eval=true`}},
	{"queryMsgById", []string{"queryMsgById -t T -i OFFSETID", "queryMsgById -t T -i OFFSETID -g G_T -d CLIENT"}, []string{`OffsetID: +OFFSETID`, `consumeResult=CR_SUCCESS`, `consumerGroup=G_T, trackType=CONSUMED`}},
	{"queryMsgByKey", []string{"queryMsgByKey -t T -k key"}, []string{`UNIQUE +\d +1`}},
	{"queryMsgByOffset", []string{"queryMsgByOffset -t T -b broker-a -i 0 -o 0"}, []string{`Queue Offset: +0`, `Keys: +\[key\]`, `consumerGroup=G_T, trackType=CONSUMED`}},
	{"queryMsgByUniqueKey", []string{"queryMsgByUniqueKey -t T -i UNIQUE"}, []string{`UNIQ_KEY=UNIQUE`, `Keys: +\[key\]`, `consumerGroup=G_T, trackType=CONSUMED`}},
	{"queryMsgTraceById", []string{"queryMsgTraceById -i UNIQUE"}, []string{`Pub +P +`, `Sub +Traced +.*success`}},
	{"resetOffsetByTime", []string{"resetOffsetByTime -g Reset -t Sent -s now", "resetOffsetByTime -g Reset -t Sent -s 0 -c DefaultCluster"}, []string{`broker-a +0 +0`}},
	{"sendMessage", []string{"sendMessage -t Sent -p body -k key -c tag"}, []string{`broker-a +\d +SEND_OK`}},
	{"sendMsgStatus", []string{"sendMsgStatus -b broker-a -s 10 -c 2"}, []string{`sendStatus=SEND_OK`}},
	{"setConsumeMode", []string{"setConsumeMode -b BROKER -t T -g Popping -m POP -q 2"}, []string{`set consume mode to BROKER success`}},
	{"skipAccumulatedMessage", []string{"skipAccumulatedMessage -g Reset -t Sent"}, []string{`broker-a +0 +\d`}},
	{"statsAll", []string{"statsAll"}, []string{`(?m)^T +G_T +0 +\d*\.?0*[1-9]\d* +\d*\.?0*[1-9]\d* +8 +8`, `Backlog +Blocked +10 `}},
	{"topicClusterList", []string{"topicClusterList -t T"}, []string{`DefaultCluster`}},
	{"topicList", []string{"topicList"}, []string{`(?m)^T$`, `(?m)^TBW102$`}},
	{"topicRoute", []string{"topicRoute -t T"}, []string{`"BROKER"`, `"readQueueNums":4`}},
	{"topicStatus", []string{"topicStatus -t T"}, []string{`broker-a +3 +0 +2 `}},
	{"updateBrokerConfig", []string{"updateBrokerConfig -b BROKER -k fileReservedTime -v 48", "getBrokerConfig -b BROKER", "updateBrokerConfig -b BROKER -k brokerPermission -v 4"}, []string{`update broker config success`, `fileReservedTime += +48`, `CODE: 16 `}},
	{"updateKvConfig", []string{"updateKvConfig -s Space -k k -v v"}, []string{`create or update kv config to namespace success`}},
	{"updateNamesrvConfig", []string{"updateNamesrvConfig -k scanNotActiveBrokerInterval -v 7000", "getNamesrvConfig", "updateNamesrvConfig -k a -v b"}, []string{`update name server config success`, `scanNotActiveBrokerInterval += +7000`, `CODE: 16 `}},
	{"updateOrderConf", []string{"updateOrderConf -m put -t T -v broker-a:4", "updateOrderConf -m get -t T", "updateOrderConf -m delete -t T"}, []string{`orderConf=\[broker-a:4\]`, `delete orderConf success`}},
	{"updateSubGroup", []string{"updateSubGroup -b BROKER -g Made -r 3", "getConsumerConfig -g Made"}, []string{`create subscription group to BROKER success`, `retryMaxTimes +=  3`}},
	{"updateSubGroupList", []string{"updateSubGroupList -c DefaultCluster -f FOLDER/groups.json", "getConsumerConfig -g Listed"}, []string{`retryMaxTimes +=  5`}},
	{"updateTopic", []string{"updateTopic -c DefaultCluster -t Made -r 3 -w 3", "updateTopic -b BROKER -t Ordered -r 2 -w 2 -o true", "topicRoute -t Made"}, []string{`create topic to BROKER success`, `topicName=Ordered.*order=true`, `"readQueueNums":3`}},
	{"updateTopicList", []string{"updateTopicList -c DefaultCluster -f FOLDER/topics.json", "topicRoute -t Listed"}, []string{`"readQueueNums":5`}},
	{"updateTopicPerm", []string{"updateTopic -b BROKER -t Perm -r 3 -w 3", "updateTopicPerm -b BROKER -t Perm -p 4"}, []string{`update topic perm from 6 to 4 in BROKER success`}},
	{"wipeWritePerm", []string{"wipeWritePerm -b broker-c"}, []string{`wipe write perm of broker\[broker-c\] in name server\[SRVADDR\] OK`}},
}

// TestMqadmin runs each command against a cluster with known traffic.
func TestMqadmin(t *testing.T) {
	needKit(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{
		Transport: pocketmq.TCP("127.0.0.1"), NameServerUpdatableKeys: []string{"scanNotActiveBrokerInterval"},
		Groups: []pocketmq.BrokerGroup{
			{Name: "broker-a", Config: pocketmq.BrokerConfig{UpdatableKeys: []string{"fileReservedTime"}}}, {Name: "broker-b"}, {Name: "broker-c"},
		},
	})
	for _, topic := range []pocketmq.TopicConfig{
		{Name: "T", ReadQueues: 4, Brokers: []string{"broker-a"}}, {Name: "Sent", ReadQueues: 4, Brokers: []string{"broker-a"}}, {Name: "T2", ReadQueues: 4, Brokers: []string{"broker-b"}},
		{Name: "Backlog", ReadQueues: 1, Brokers: []string{"broker-a"}},
	} {
		require.NoError(t, c.Admin().CreateTopic(t.Context(), topic))
	}
	l := &lab{c, startJVM(t, c.NameServerAddrs(), "-Xmx512m")}
	plain, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	tracer, err := msgtrace.New(plain, msgtrace.Config{})
	require.NoError(t, err)
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "P", Interceptors: []pocketmq.SendInterceptor{tracer.Send}, Timings: pocketmq.Timings{ClientHeartbeat: 100 * time.Millisecond}})
	require.NoError(t, err)
	var last *pocketmq.SendResult
	for range 8 {
		last, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Keys: []string{"key"}, Tag: "tag", Body: []byte("body")})
		require.NoError(t, err)
	}
	_, err = c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: "Traced", Subscriptions: everything("T"), From: pocketmq.FromFirstOffset,
		Interceptors: []pocketmq.ConsumeInterceptor{tracer.Consume}, Handler: new(inbox).add,
	})
	require.NoError(t, err)
	mqtest.WaitConsumed(t, c, "Traced")
	require.NoError(t, tracer.Shutdown(t.Context()))
	blocked, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: "Blocked", Subscriptions: map[string]pocketmq.Filter{"Backlog": {}},
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			<-t.Context().Done()
			return nil
		},
	})
	require.NoError(t, err)
	for range 10 {
		_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "Backlog", Body: []byte("body")})
		require.NoError(t, err)
	}
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "Reset"}))
	id := l.jvm.run(t, "start", "T", "T")
	require.NoError(t, l.WaitGroup(t.Context(), "G_T", func(g pocketmq.GroupStatus) bool { return committed(g, "T") == 8 }))
	folder := t.TempDir()
	for name, text := range map[string]string{
		"topics.json": `[{"topicName":"Listed","readQueueNums":5,"writeQueueNums":5,"perm":6}]`,
		"groups.json": `[{"groupName":"Listed","retryMaxTimes":5}]`,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
	}
	words := func(quote func(string) string) *strings.Replacer {
		return strings.NewReplacer(
			"BROKER", quote(c.Broker("broker-a", 0).Addr()), "SRVADDR", quote(c.NameServerAddrs()[0]), "FOLDER", quote(folder),
			"OFFSETID", quote(last.OffsetMsgID), "UNIQUE", quote(last.MsgID), "CLIENT", quote(id), "GOID", quote(blocked.ClientID()))
	}
	lines, patterns := words(func(s string) string { return s }), words(regexp.QuoteMeta)
	for _, tool := range tools {
		t.Run(tool.name, func(t *testing.T) {
			t.Parallel()
			summary(t, "mqadmin/"+tool.name)
			var all strings.Builder
			for _, line := range tool.runs {
				args := append(strings.Fields(lines.Replace(line)), "-n", c.NameServerAddrs()[0])
				fmt.Fprintf(&all, "$ mqadmin %s\n%s\n", line, l.jvm.run(t, "mqadmin", args...))
			}
			t.Log(all.String())
			assert.NotRegexp(t, `request type \d+ not supported`, all.String())
			for _, want := range tool.want {
				assert.Regexp(t, patterns.Replace(want), all.String())
			}
		})
	}
}

// TestMqadminTable checks that the manual lists exactly the commands that TestMqadmin runs.
func TestMqadminTable(t *testing.T) {
	text, err := os.ReadFile(filepath.FromSlash("../../docs/compatibility.md"))
	require.NoError(t, err)
	var listed, tested []string
	_, table, _ := strings.Cut(string(text), "\n## mqadmin\n")
	commands, _, _ := strings.Cut(table, "\n- ")
	for _, name := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(commands, -1) {
		listed = append(listed, name[1])
	}
	for _, tool := range tools {
		assert.NotEmpty(t, tool.want, "%s: a command works only if its output is checked", tool.name)
		tested = append(tested, tool.name)
	}
	assert.Equal(t, tested, listed)
}
