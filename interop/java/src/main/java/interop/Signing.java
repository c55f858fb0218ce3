package interop;

import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.remoting.RPCHook;

/** Clients with credentials in a namespace. Arguments: access key ("" for none), secret key, namespace, topic. */
@SuppressWarnings("deprecation") // the namespace that rewrites names
final class Signing {
    private final Clients clients;

    Signing(Clients clients) {
        this.clients = clients;
    }

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("signed-send", this::send);
        scenarios.put("signed-retry", this::retry);
    }

    private static RPCHook hook(String... args) {
        return args[0].isEmpty() ? null : new AclClientRPCHook(new SessionCredentials(args[0], args[1]));
    }

    /** Sends the messages 0, 1 and 2, the last two as a batch. */
    private String send(String... args) throws Exception {
        DefaultMQProducer p = clients.configure(new DefaultMQProducer("P_" + args[3], hook(args)));
        p.setNamespace(args[2]);
        p.setSendMsgTimeout(Clients.PATIENCE_MS);
        p.start();
        try {
            Clients.stored(p.send(Clients.message(args[3], 0)));
            Clients.stored(p.send(List.of(Clients.message(args[3], 1), Clients.message(args[3], 2))));
            return "";
        } finally {
            p.shutdown();
        }
    }

    /** Fails each message once as group G, and returns the bodies of the first three retries. */
    private String retry(String... args) throws Exception {
        BlockingQueue<String> retried = new LinkedBlockingQueue<>();
        DefaultMQPushConsumer c = clients.configure(new DefaultMQPushConsumer("G", hook(args)));
        c.setNamespace(args[2]);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.subscribe(args[3], "*");
        c.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
            if (msgs.get(0).getReconsumeTimes() == 0) {
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
            retried.add(new String(msgs.get(0).getBody()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        try {
            StringBuilder bodies = new StringBuilder();
            for (int i = 0; i < 3; i++) {
                bodies.append(retried.poll(Clients.PATIENCE_MS, TimeUnit.MILLISECONDS)).append(' ');
            }
            return bodies.toString();
        } finally {
            c.shutdown();
        }
    }
}
