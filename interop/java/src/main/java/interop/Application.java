package interop;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A producer and push consumers with default intervals. It uses only API that 4.9 has too. */
final class Application implements TransactionListener {
    private static final String NAME = "orders";

    private final TransactionMQProducer producer = new TransactionMQProducer("P_" + NAME);
    private final List<DefaultMQPushConsumer> consumers = new ArrayList<>();
    private final List<String> received = new CopyOnWriteArrayList<>();
    private final Map<String, Message> sent = new ConcurrentHashMap<>();
    private final boolean ordered;
    private final boolean transaction;

    private Application(String nameServer, int members, boolean ordered, boolean transaction) throws MQClientException {
        this.ordered = ordered;
        this.transaction = transaction;
        for (int i = 0; i < members; i++) {
            DefaultMQPushConsumer c = new DefaultMQPushConsumer(NAME);
            c.setNamesrvAddr(nameServer);
            c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET); // the default may skip a send during the start
            c.subscribe(NAME, "*");
            if (ordered) {
                c.registerMessageListener((MessageListenerOrderly) (ms, context) -> note(ms, ConsumeOrderlyStatus.SUCCESS));
            } else {
                c.registerMessageListener((MessageListenerConcurrently) (ms, context) -> note(ms, ConsumeConcurrentlyStatus.CONSUME_SUCCESS));
            }
            c.start();
            consumers.add(c);
        }
        producer.setNamesrvAddr(nameServer);
        producer.setTransactionListener(this);
        producer.start();
    }

    /** The first argument of each scenario is the address of the application's name server. */
    static void addTo(Map<String, Main.Scenario> scenarios) {
        Map<String, Application> apps = new ConcurrentHashMap<>();
        scenarios.put("app-start", a -> {
            apps.put(a[0], new Application(a[0], Integer.parseInt(a[1]), Boolean.parseBoolean(a[2]), Boolean.parseBoolean(a[3])));
            return "";
        });
        scenarios.put("app-send", a -> apps.get(a[0]).send(a[1]));
        scenarios.put("app-received", a -> String.join(" ", apps.get(a[0]).received));
        scenarios.put("app-stop", a -> {
            Application app = apps.remove(a[0]);
            app.producer.shutdown();
            app.consumers.forEach(DefaultMQPushConsumer::shutdown);
            return "";
        });
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message m, Object argument) {
        return LocalTransactionState.COMMIT_MESSAGE;
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt m) {
        return LocalTransactionState.COMMIT_MESSAGE;
    }

    private String send(String body) throws Exception {
        Message m = sent.computeIfAbsent(body, b -> new Message(NAME, Clients.bytes(b))); // a repeated send keeps its ID
        if (transaction) {
            return producer.sendMessageInTransaction(m, null).getMsgId();
        }
        return Clients.stored(ordered ? producer.send(m, new SelectMessageQueueByHash(), "k") : producer.send(m)).getMsgId();
    }

    private <S> S note(List<MessageExt> ms, S status) {
        ms.forEach(m -> received.add(new String(m.getBody(), StandardCharsets.UTF_8)));
        return status;
    }
}
