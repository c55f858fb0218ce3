package wire

// verb is a request and its defaults, written as the arguments of a step. "-name" declares an
// optional field.
type verb struct {
	code       int32
	nameServer bool
	header     string
	// json has the members of the body, of one object in it, and so on. "@" stands for the next object.
	json []string
	// show names what clients read in a successful response.
	show    string
	sends   bool // the request has properties and a body
	stores  bool // the broker may append to its commit log
	records bool // the response's body is messages
}

const (
	sendHeader = "producerGroup=$P topic=$T defaultTopic=TBW102 defaultTopicQueueNums=4 queueId=0 sysFlag=0 bornTimestamp=$now flag=0 " +
		"-properties reconsumeTimes=0 unitMode=false -maxReconsumeTimes batch=false bname=broker-a .UNIQ_KEY=$newKey .WAIT=true"
	replyHeader = sendHeader + " topic=DefaultCluster_REPLY_TOPIC .MSG_TYPE=reply .CORRELATION_ID=c1 .REPLY_TO_CLIENT=$client .TTL=3000"
	queueHeader = "topic=$T queueId=0 bname=broker-a"
	groupHeader = "consumerGroup=$G " + queueHeader
	pullHeader  = groupHeader + " queueOffset=0 maxMsgNums=32 sysFlag=4 commitOffset=0 " +
		"suspendTimeoutMillis=0 subscription=* subVersion=0 expressionType=TAG -maxMsgBytes"
	endHeader = "producerGroup=$P topic=$T tranStateTableOffset=$sentOffset commitLogOffset=$sentPosition " +
		"fromTransactionCheck=false msgId=$sentKey transactionId=$sentKey bname=broker-a"
	ackHeader = "consumerGroup=$G topic=$receiptTopic queueId=$queue offset=$offset extraInfo=$receipt bname=broker-a"

	subscriptionJSON = "topic=$T subString=* tagsSet=[] codeSet=[] subVersion=1000 expressionType=TAG classFilterMode=false"
	queueJSON        = "topic=$T brokerName=broker-a queueId=0"
	entryJSON        = `resource=Topic:$T actions=["Pub"] -sourceIps decision=Allow`
	lockJSON         = "consumerGroup=$G clientId=$client onlyThisBroker=false mqSet=[@]"
	topicJSON        = "topicName=$U readQueueNums=2 writeQueueNums=2 perm=6 topicFilterType=SINGLE_TAG topicSysFlag=0 order=false attributes={}"
	groupJSON        = "groupName=$G consumeEnable=true consumeFromMinEnable=true consumeBroadcastEnable=true consumeMessageOrderly=false " +
		"retryQueueNums=1 retryMaxTimes=16 -groupRetryPolicy brokerId=0 whichBrokerWhenConsumeSlowly=1 " +
		"notifyConsumerIdsChangedEnable=true groupSysFlag=0 consumeTimeoutMinute=15 attributes={}"
)

// shortNames are the names of the header fields in the second version of a send.
var shortNames = map[string]string{
	"producerGroup": "a", "topic": "b", "defaultTopic": "c", "defaultTopicQueueNums": "d", "queueId": "e", "sysFlag": "f", "bornTimestamp": "g",
	"flag": "h", "properties": "i", "reconsumeTimes": "j", "unitMode": "k", "maxReconsumeTimes": "l", "batch": "m", "bname": "n",
}

var verbs = map[string]verb{
	"send":   {code: 310, header: sendHeader, show: "+queueId +queueOffset", sends: true, stores: true},
	"sendv1": {code: 10, header: sendHeader, show: "+queueId +queueOffset", sends: true, stores: true},
	"batch":  {code: 320, header: sendHeader + " batch=true -.UNIQ_KEY", show: "+queueId +queueOffset", sends: true, stores: true},
	// The offset of these belongs to a queue that all scenarios share.
	"schedule": {code: 310, header: sendHeader, show: "+queueId", sends: true, stores: true},
	"half":     {code: 310, header: sendHeader + " sysFlag=4 .TRAN_MSG=true .PGROUP=$P", show: "+queueId", sends: true, stores: true},
	"reply":    {code: 325, header: replyHeader, sends: true, stores: true},
	"replyv1":  {code: 324, header: replyHeader, sends: true, stores: true},

	"commit":   {code: 37, header: endHeader + " commitOrRollback=8", stores: true},
	"rollback": {code: 37, header: endHeader + " commitOrRollback=12", stores: true},
	"recall":   {code: 370, header: "producerGroup=$P topic=$T recallHandle=$sentHandle bname=broker-a", show: "+msgId", stores: true},
	"sendback": {code: 36, stores: true,
		header: "group=$G offset=$position delayLevel=0 originMsgId=$key originTopic=$T unitMode=false maxReconsumeTimes=16 bname=broker-a"},

	"pull":     {code: 11, header: pullHeader, show: "+nextBeginOffset", records: true},
	"litepull": {code: 361, header: pullHeader + " sysFlag=20 maxMsgNums=10", show: "+nextBeginOffset", records: true},
	// A push consumer's pull relies on the subscription in its heartbeat.
	"pushpull": {code: 11, header: pullHeader + " sysFlag=0 -subscription subVersion=1000", show: "+nextBeginOffset", records: true},

	// bornTime is ahead, because Apache drops a pop that is 500 ms late. A long poll sets bornTime=$now.
	"pop": {code: 200050, records: true, stores: true,
		header: groupHeader +
			" queueId=-1 maxMsgNums=32 invisibleTime=60000 pollTime=0 bornTime=${now+5000} initMode=0 expType=TAG exp=* order=false -attemptId"},
	"peek":   {code: 200052, header: groupHeader + " maxMsgNums=32", records: true},
	"ack":    {code: 200051, header: ackHeader, stores: true},
	"change": {code: 200053, header: ackHeader + " invisibleTime=60000", stores: true},
	"batchack": {code: 200151, stores: true,
		json: []string{"brokerName=broker-a acks=[@]", `c=$G t=$T r="$kind" so=$start q=$queue rq=$reviveQid pt=$popTime it=$invisibleTime b=AQ==`}},
	"notification": {code: 200054, header: groupHeader + " queueId=-1 pollTime=0 bornTime=${now+5000} -order -attemptId -expType -exp", show: "+hasMsg"},
	"pollinginfo":  {code: 200055, header: groupHeader + " queueId=-1", show: "+pollingNum"},
	"assignment": {code: 400, show: "+messageQueueAssignments.*.messageQueue.queueId +messageQueueAssignments.*.mode",
		json: []string{"topic=$T consumerGroup=$G clientId=$client strategyName=AVG messageModel=CLUSTERING"}},
	"setmode": {code: 401, json: []string{"topic=$T consumerGroup=$G mode=POP popShareQueueNum=0"}},

	"heartbeat": {code: 34, json: []string{
		"clientID=$client consumerDataSet=[@] producerDataSet=[] heartbeatFingerprint=0 withoutSub=false",
		"groupName=$G consumeType=CONSUME_PASSIVELY messageModel=CLUSTERING consumeFromWhere=CONSUME_FROM_LAST_OFFSET unitMode=false subscriptionDataSet=[@]",
		subscriptionJSON,
	}},
	"producer":    {code: 34, json: []string{"clientID=$client consumerDataSet=[] producerDataSet=[@]", "groupName=$P"}},
	"unregister":  {code: 35, header: "clientID=$client consumerGroup=$G -producerGroup bname=broker-a"},
	"consumers":   {code: 38, header: "consumerGroup=$G bname=broker-a", show: "+consumerIdList"},
	"checkconfig": {code: 46, json: []string{"clientId=$client group=$G subscriptionData=@", subscriptionJSON}},
	"lock":        {code: 41, json: []string{lockJSON, queueJSON}, show: "+lockOKMQSet.*.queueId"},
	"unlock":      {code: 42, json: []string{lockJSON, queueJSON}},

	"offset":    {code: 14, header: groupHeader + " -setZeroIfNotFound", show: "+offset"},
	"setoffset": {code: 15, header: groupHeader + " commitOffset=1"},
	"max":       {code: 30, header: queueHeader + " -committed", show: "+offset"},
	"min":       {code: 31, header: queueHeader, show: "+offset"},
	"search":    {code: 29, header: queueHeader + " timestamp=$storeTime -boundaryType", show: "+offset"},
	"earliest":  {code: 32, header: queueHeader, show: "+timestamp"},
	"reset":     {code: 222, header: "topic=$T group=$G timestamp=0 isForce=true -queueId -offset", show: "+offsetTable"},
	"clone":     {code: 314, header: "srcGroup=$G destGroup=$H topic=$T offline=true"},

	"query": {code: 12, header: "topic=$T key=k maxNum=32 beginTimestamp=0 endTimestamp=${now+60000} -_UNIQUE_KEY_QUERY -indexType", records: true},
	"view":  {code: 33, header: "topic=$T offset=$sentPosition", records: true},

	"topic": {code: 17,
		header: "topic=$T defaultTopic=TBW102 readQueueNums=2 writeQueueNums=2 perm=6 " +
			"topicFilterType=SINGLE_TAG topicSysFlag=0 order=false -attributes -force"},
	"topics":      {code: 18, json: []string{"topicConfigList=[@]", topicJSON}},
	"deletetopic": {code: 215, header: "topic=$T"},
	"topicconfig": {code: 351, header: "topic=$T -lo", show: "+readQueueNums +writeQueueNums +perm"},
	"topicstats":  {code: 202, header: "topic=$T", show: "+offsetTable.*.minOffset +offsetTable.*.maxOffset"},
	"group":       {code: 200, json: []string{groupJSON}},
	"groups":      {code: 225, json: []string{"groupConfigList=[@]", groupJSON}},
	"deletegroup": {code: 207, header: "groupName=$G cleanOffset=false"},
	"groupconfig": {code: 352, header: "group=$G", show: "+consumeEnable +retryQueueNums +retryMaxTimes"},
	"progress":    {code: 208, header: "consumerGroup=$G topic=$T", show: "+offsetTable.*.brokerOffset +offsetTable.*.consumerOffset"},
	"connections": {code: 203, header: "consumerGroup=$G", show: "+connectionSet.*.clientId"},
	"producers":   {code: 204, header: "producerGroup=$P", show: "+connectionSet.*.clientId"},
	"readers":     {code: 300, header: "topic=$T", show: "+groupList"},
	"topicsof":    {code: 343, header: "group=$G", show: "+topicList"},
	"subscribed":  {code: 345, header: "group=$G topic=$T", show: "+subscriptionData.subString"},
	"runninginfo": {code: 307, header: "consumerGroup=$G clientId=$client jstackEnable=false"},

	"user":       {code: 3001, header: "username=$U", json: []string{"password=pw -userType -userStatus"}},
	"updateuser": {code: 3002, header: "username=$U", json: []string{"-password -userType -userStatus"}},
	"deleteuser": {code: 3003, header: "username=$U"},
	"getuser":    {code: 3004, header: "username=$U", show: "+username +userType +userStatus"},
	"users":      {code: 3005, header: "filter=$U", show: "+*.username"},
	"acl":        {code: 3006, header: "subject=User:$U", json: []string{"policies=[@]", "-policyType entries=[@]", entryJSON}},
	"updateacl":  {code: 3007, header: "subject=User:$U", json: []string{"policies=[@]", "-policyType entries=[@]", entryJSON}},
	"deleteacl":  {code: 3008, header: "subject=User:$U -policyType -resource"},
	"getacl": {code: 3009, header: "subject=User:$U",
		show: "+policies.*.policyType +policies.*.entries.*.resource +policies.*.entries.*.actions +policies.*.entries.*.decision"},
	"acls": {code: 3010, header: "subjectFilter=$U -resourceFilter", show: "+*.policies.*.policyType"},

	"route": {code: 105, nameServer: true, header: "topic=$T -acceptStandardJsonOnly",
		show: "+queueDatas.*.readQueueNums +queueDatas.*.writeQueueNums +queueDatas.*.perm"},
	"cluster":     {code: 106, nameServer: true, show: "+clusterAddrTable"},
	"deleteroute": {code: 216, nameServer: true, header: "topic=$T -clusterName"},
	"putkv":       {code: 100, nameServer: true, header: "namespace=$N key=k value=v"},
	"getkv":       {code: 101, nameServer: true, header: "namespace=$N key=k", show: "+value"},
	"deletekv":    {code: 102, nameServer: true, header: "namespace=$N key=k"},
	"listkv":      {code: 219, nameServer: true, header: "namespace=$N", show: "+table"},
}
