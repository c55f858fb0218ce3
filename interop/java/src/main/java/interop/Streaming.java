package interop;

import static interop.Clients.bytes;
import static interop.Clients.equal;
import static interop.Clients.refused;
import static interop.Clients.stored;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Compacted topics, light queues and batches. The first argument of each scenario is its topic. */
final class Streaming {
    private static final String BROKER = "broker-a";
    private static final String TOMBSTONE = "__TOMBSTONE";

    private final Clients clients;

    Streaming(Clients clients) {
        this.clients = clients;
    }

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("update-keys", args -> updateKeys(args[0], Integer.parseInt(args[1]), Integer.parseInt(args[2])));
        scenarios.put("read-compacted", args -> readCompacted(args[0], Integer.parseInt(args[1])));
        scenarios.put("light-send", args -> lightSend(args[0], Integer.parseInt(args[1])));
        scenarios.put("light-pull", args -> lightPull(args[0], args[1]));
        scenarios.put("light-push", args -> lightPush(args[0], args[1], Integer.parseInt(args[2])));
        scenarios.put("auto-batch", args -> autoBatch(args[0], Integer.parseInt(args[1])));
    }

    /** Sends n numbered messages to some keys in turn, then deletes k0. */
    private String updateKeys(String topic, int n, int keys) throws Exception {
        DefaultMQProducer p = clients.started("P_" + topic);
        try {
            for (int i = 0; i < n; i++) {
                Message m = Clients.message(topic, i);
                m.setKeys("k" + i % keys);
                stored(p.send(m));
            }
            refused(13, () -> p.send(new Message(topic, bytes("keyless"))));
            Message marker = new Message(topic, "", "k0", bytes("-"));
            marker.putUserProperty(TOMBSTONE, "true");
            stored(p.send(marker));
            return "";
        } finally {
            p.shutdown();
        }
    }

    /** Returns the first n messages of a new group as "offset:key=body", with "deleted" for a tombstone's body. */
    private String readCompacted(String topic, int n) throws Exception {
        Received received = new Received();
        DefaultMQPushConsumer c = clients.push("G_" + topic);
        c.subscribe(topic, "*");
        c.registerMessageListener(received);
        c.start();
        try {
            received.await(n);
            Thread.sleep(1000); // for the commit, and for any message too many
            return received.all().stream()
                .map(m -> m.getQueueOffset() + ":" + m.getKeys() + "=" + (m.getProperty(TOMBSTONE) == null ? Received.body(m) : "deleted"))
                .collect(Collectors.joining(" "));
        } finally {
            c.shutdown();
        }
    }

    /** Sends n numbered messages to the light queue "all", and every third also to "thirds". */
    private String lightSend(String topic, int n) throws Exception {
        DefaultMQProducer p = clients.started("P_" + topic);
        try {
            for (int i = 0; i < n; i++) {
                Message m = Clients.message(topic, i);
                m.putUserProperty(MessageConst.PROPERTY_INNER_MULTI_DISPATCH, i % 3 == 0 ? "%LMQ%all,%LMQ%thirds" : "%LMQ%all");
                stored(p.send(m));
            }
            return "";
        } finally {
            p.shutdown();
        }
    }

    /** Pulls a whole light queue, and returns "offset=body" with the offsets of the property. */
    @SuppressWarnings("deprecation")
    private String lightPull(String topic, String light) throws Exception {
        DefaultMQPullConsumer c = clients.pull("%LMQ%pull");
        c.setRegisterTopics(Set.of(topic));
        c.start();
        try {
            c.fetchSubscribeMessageQueues(topic);
            c.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory().updateTopicRouteInfoFromNameServer(topic);
            MessageQueue queue = new MessageQueue(light, BROKER, 0);
            List<String> found = new ArrayList<>();
            for (long offset = c.minOffset(queue), end = c.maxOffset(queue); offset < end;) {
                PullResult r = c.pull(queue, "*", offset, 8);
                for (MessageExt m : r.getMsgFoundList()) {
                    equal("topic", topic, m.getTopic());
                    int i = List.of(m.getProperty(MessageConst.PROPERTY_INNER_MULTI_DISPATCH).split(",")).indexOf(light);
                    found.add(m.getProperty(MessageConst.PROPERTY_INNER_MULTI_QUEUE_OFFSET).split(",")[i] + "=" + Received.body(m));
                }
                offset = r.getNextBeginOffset();
            }
            return String.join(" ", found);
        } finally {
            c.shutdown();
        }
    }

    /** Consumes n messages of a light queue, whose route it inserts by hand. It returns "offset=body". */
    private String lightPush(String topic, String light, int n) throws Exception {
        Received received = new Received();
        DefaultMQPushConsumer c = clients.push("%LMQ%push");
        c.subscribe(light, "*");
        c.registerMessageListener(received);
        c.start();
        try {
            MQClientInstance instance = c.getDefaultMQPushConsumerImpl().getmQClientFactory();
            instance.updateTopicRouteInfoFromNameServer(topic);
            instance.getTopicRouteTable().put(light, instance.getTopicRouteTable().get(topic));
            c.getDefaultMQPushConsumerImpl().updateTopicSubscribeInfo(light, Set.of(new MessageQueue(light, BROKER, 0)));
            instance.sendHeartbeatToAllBrokerWithLock();
            instance.rebalanceImmediately();
            received.await(n);
            Thread.sleep(1000); // for the commit, and for any message too many
            return received.all().stream().map(m -> m.getQueueOffset() + "=" + Received.body(m)).collect(Collectors.joining(" "));
        } finally {
            c.shutdown();
        }
    }

    /** Sends n numbered messages with automatic batching, and returns the queue offset of each. */
    private String autoBatch(String topic, int n) throws Exception {
        DefaultMQProducer p = clients.producer("P_" + topic);
        p.setAutoBatch(true);
        p.start();
        try {
            p.batchMaxDelayMs(500);
            List<CompletableFuture<SendResult>> results = new ArrayList<>();
            for (int i = 0; i < n; i++) {
                CompletableFuture<SendResult> result = new CompletableFuture<>();
                results.add(result);
                p.send(Clients.message(topic, i), new SendCallback() {
                    @Override
                    public void onSuccess(SendResult r) {
                        result.complete(r);
                    }

                    @Override
                    public void onException(Throwable e) {
                        result.completeExceptionally(e);
                    }
                });
            }
            List<String> offsets = new ArrayList<>();
            for (CompletableFuture<SendResult> result : results) {
                offsets.add(Long.toString(stored(result.get(Clients.PATIENCE_MS, TimeUnit.MILLISECONDS)).getQueueOffset()));
            }
            return String.join(" ", offsets);
        } finally {
            p.shutdown();
        }
    }
}
