package interop;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Clients that depend on the broker's requests to them. It uses only API that 4.9.3 has too. */
final class OnePort implements TransactionListener {
    private final Set<String> seen = new ConcurrentSkipListSet<>();
    private volatile TransactionMQProducer producer;

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("port-producer", a -> startProducer(a[0]));
        scenarios.put("port-consumer", a -> startConsumer(a[0], a[1]));
        scenarios.put("port-send", a -> {
            SendResult sent = producer.send(message(a[0]));
            return sent.getOffsetMsgId() + " " + sent.getMsgId();
        });
        scenarios.put("port-prepare", a -> producer.sendMessageInTransaction(message(a[0]), null).getMsgId());
        scenarios.put("port-request", a -> body(Replying.call(producer, message("ping"), 0)));
        scenarios.put("port-seen", a -> String.join(" ", seen));
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message m, Object argument) {
        return LocalTransactionState.UNKNOW;
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt m) {
        return LocalTransactionState.COMMIT_MESSAGE;
    }

    private String startProducer(String nameServer) throws Exception {
        if (producer != null) {
            producer.shutdown();
        }
        producer = new TransactionMQProducer("P");
        producer.setNamesrvAddr(nameServer);
        producer.setSendMsgTimeout(Clients.PATIENCE_MS);
        producer.setMqClientApiTimeout(Clients.PATIENCE_MS); // the first lookup includes loading the TLS classes
        producer.setHeartbeatBrokerInterval(1000);
        producer.setTransactionListener(this);
        producer.start();
        return "";
    }

    private String startConsumer(String nameServer, String name) throws Exception {
        DefaultMQPushConsumer c = new DefaultMQPushConsumer("G");
        c.setNamesrvAddr(nameServer);
        c.setInstanceName(name);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setAllocateMessageQueueStrategy(new AllocateMessageQueueAveragely() {
            @Override
            public List<MessageQueue> allocate(String group, String id, List<MessageQueue> queues, List<String> members) {
                seen.add(name + "-of-" + members.size());
                return super.allocate(group, id, queues, members);
            }
        });
        c.subscribe("T", "*");
        c.registerMessageListener((MessageListenerConcurrently) (ms, context) -> consume(ms.get(0)));
        c.start();
        return "";
    }

    private ConsumeConcurrentlyStatus consume(MessageExt m) {
        if (body(m).equals("old") && m.getReconsumeTimes() == 0) {
            return ConsumeConcurrentlyStatus.RECONSUME_LATER;
        }
        seen.add(body(m));
        if (body(m).equals("ping")) {
            try {
                producer.send(MessageUtil.createReplyMessage(m, Clients.bytes("pong")));
            } catch (Exception e) {
                e.printStackTrace();
            }
        }
        return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    }

    private static Message message(String body) {
        return new Message("T", Clients.bytes(body));
    }

    private static String body(Message m) {
        return new String(m.getBody(), StandardCharsets.UTF_8);
    }
}
