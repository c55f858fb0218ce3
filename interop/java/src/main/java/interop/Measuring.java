package interop;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;

/** Workloads for comparing servers. Bodies have 128 bytes, and rates are messages per second. */
@SuppressWarnings("deprecation") // the pull consumer reads without a rebalance
final class Measuring {
    private final Clients clients;

    Measuring(Clients clients) {
        this.clients = clients;
    }

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("first-message", a -> firstMessage(a[0]));
        scenarios.put("send-rate", a -> sendRate(a[0], Integer.parseInt(a[1]), Integer.parseInt(a[2]), Integer.parseInt(a[3])));
        scenarios.put("consume-rate", a -> consumeRate(a[0], a[1], Integer.parseInt(a[2])));
    }

    /** Sends until a server is up, reads the message, and returns that time in Unix milliseconds. */
    private String firstMessage(String topic) throws Exception {
        DefaultMQProducer p = clients.started("P_" + topic);
        DefaultMQPullConsumer c = clients.pull("G_" + topic);
        c.start();
        try {
            SendResult sent = null;
            while (sent == null) {
                try {
                    sent = p.send(new Message(topic, new byte[128]));
                } catch (MQClientException | IllegalStateException notUpYet) {
                    Thread.sleep(20);
                }
            }
            while (true) {
                try {
                    if (c.pull(sent.getMessageQueue(), "*", sent.getQueueOffset(), 1).getPullStatus() == PullStatus.FOUND) {
                        return Long.toString(System.currentTimeMillis());
                    }
                } catch (MQClientException | IllegalStateException noRouteYet) {
                    Thread.sleep(1);
                }
            }
        } finally {
            c.shutdown();
            p.shutdown();
        }
    }

    /** Each thread makes synchronous calls, of one message or of a batch. */
    private String sendRate(String topic, int threads, int batch, int calls) throws Exception {
        DefaultMQProducer p = clients.started("P_" + topic);
        ExecutorService pool = Executors.newFixedThreadPool(threads);
        Callable<Void> sender = () -> {
            for (int i = 0; i < calls; i++) {
                List<Message> messages = new ArrayList<>();
                while (messages.size() < batch) {
                    messages.add(new Message(topic, new byte[128]));
                }
                Clients.stored(batch == 1 ? p.send(messages.get(0)) : p.send(messages));
            }
            return null;
        };
        try {
            long begin = System.nanoTime();
            for (Future<Void> done : pool.invokeAll(Collections.nCopies(threads, sender))) {
                done.get();
            }
            return rate((long) threads * batch * calls, begin);
        } finally {
            pool.shutdown();
            p.shutdown();
        }
    }

    /** A push consumer reads a backlog of n. The time runs from its first message. */
    private String consumeRate(String topic, String group, int n) throws Exception {
        CountDownLatch first = new CountDownLatch(1);
        CountDownLatch all = new CountDownLatch(n);
        DefaultMQPushConsumer c = clients.push(group);
        c.setConsumeMessageBatchMaxSize(32);
        c.subscribe(topic, "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            first.countDown();
            messages.forEach(m -> all.countDown());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        try {
            Clients.check(first.await(30, TimeUnit.SECONDS), "nothing arrives");
            long begin = System.nanoTime();
            long left = all.getCount();
            Clients.check(all.await(50, TimeUnit.SECONDS), "%d messages are missing", all.getCount());
            return rate(left, begin);
        } finally {
            c.shutdown();
        }
    }

    private static String rate(long messages, long beginNanos) {
        return Long.toString(Math.round(messages * 1e9 / (System.nanoTime() - beginNanos)));
    }
}
