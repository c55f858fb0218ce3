package interop;

import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;

/** Both ends of request-reply. Each takes a topic and a count, and returns how many it completed. */
final class Replying {
    private final Clients clients;

    Replying(Clients clients) {
        this.clients = clients;
    }

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("request", args -> request(args[0], Integer.parseInt(args[1])));
        scenarios.put("reply", args -> reply(args[0], Integer.parseInt(args[1]), Boolean.parseBoolean(args[2])));
    }

    /** The producer ends with the JVM: a shutdown could overtake its acknowledgement of the last reply. */
    private String request(String topic, int n) throws Exception {
        DefaultMQProducer p = clients.started("Requester_" + topic);
        int done = 0;
        for (; done < n; done++) {
            String body = done + "x".repeat(done * 1000); // some are compressed
            Message reply = call(p, new Message(topic, Clients.bytes(body)), done);
            Clients.equal("reply", body, new String(reply.getBody(), StandardCharsets.UTF_8));
        }
        return Integer.toString(done);
    }

    /** In 5.3.3, only the overloads with both a callback and a selector or queue wait for the reply. */
    static Message call(DefaultMQProducer p, Message m, int turn) throws Exception {
        CompletableFuture<Message> reply = new CompletableFuture<>();
        p.request(m, (queues, msg, arg) -> queues.get(turn % queues.size()), null, new RequestCallback() {
            @Override
            public void onSuccess(Message message) {
                reply.complete(message);
            }

            @Override
            public void onException(Throwable e) {
                reply.completeExceptionally(e);
            }
        }, Clients.PATIENCE_MS);
        return reply.get();
    }

    /** Echoes requests. Its consumer writes traces, if the broker stores the properties for them. */
    private String reply(String topic, int n, boolean traced) throws Exception {
        DefaultMQProducer p = clients.started("Replier_" + topic);
        DefaultMQPushConsumer c = clients.push("G_" + topic);
        BlockingQueue<Message> requests = new LinkedBlockingQueue<>();
        c.setEnableTrace(true);
        c.subscribe(topic, "*");
        c.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
            requests.addAll(msgs);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        try {
            int done = 0;
            for (; done < n; done++) {
                Message m = requests.poll(Clients.PATIENCE_MS, TimeUnit.MILLISECONDS);
                Clients.check(m != null, "%d of %d requests came", done, n);
                if (traced) {
                    Clients.equal("MSG_REGION", "DefaultRegion", m.getProperty("MSG_REGION"));
                    Clients.equal("TRACE_ON", "true", m.getProperty("TRACE_ON"));
                }
                Clients.stored(p.send(MessageUtil.createReplyMessage(m, m.getBody())));
            }
            return Integer.toString(done);
        } finally {
            c.shutdown();
            p.shutdown();
        }
    }
}
