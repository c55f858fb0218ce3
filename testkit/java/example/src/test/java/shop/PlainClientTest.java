package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.pocketmq.Message;
import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQException;
import io.github.pocketmq.PocketMQExtension;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfSystemProperty;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;

/** The extension without Spring, and clients that outlive a test. */
@ExtendWith(PocketMQExtension.class)
class PlainClientTest {
    static final List<String> GROUPS = List.of("concurrent", "orderly", "broadcasting");
    static final BlockingQueue<String> received = new LinkedBlockingQueue<>();
    static final List<DefaultMQPushConsumer> consumers = new ArrayList<>();
    static final DefaultMQProducer producer = new DefaultMQProducer("plain");

    @BeforeAll
    static void startClients(PocketMQ mq) throws Exception {
        producer.setNamesrvAddr(mq.namesrv());
        producer.setVipChannelEnabled(true); // the default of old clients
        producer.start();
        for (String group : GROUPS) {
            DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group);
            consumer.setNamesrvAddr(mq.namesrv());
            consumer.subscribe("events", "*");
            consumer.setMessageModel(group.equals("broadcasting") ? MessageModel.BROADCASTING : MessageModel.CLUSTERING);
            if (group.equals("orderly")) {
                consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                    received.add(group + " " + new String(messages.get(0).getBody(), UTF_8));
                    return ConsumeOrderlyStatus.SUCCESS;
                });
            } else {
                consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                    received.add(group + " " + new String(messages.get(0).getBody(), UTF_8));
                    return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
                });
            }
            consumer.start();
            consumers.add(consumer);
        }
    }

    @AfterAll
    static void stopClients() {
        consumers.forEach(DefaultMQPushConsumer::shutdown);
        producer.shutdown();
    }

    @Test
    @EnabledIfSystemProperty(named = "pocketmq.strict", matches = "true")
    void mistakeIsRefused(PocketMQ mq) {
        assertThrows(PocketMQException.class, () -> mq.post("topics/mixed/create", Map.of("type", "MIXED")));
    }

    @Test
    @DisabledIfSystemProperty(named = "pocketmq.strict", matches = "true")
    void mistakeIsAWarning(PocketMQ mq) {
        mq.post("topics/mixed/create", Map.of("type", "MIXED"));
        assertTrue(mq.warnings().stream().anyMatch(text -> text.startsWith("topic mixed: ")), mq.warnings().toString());
    }

    @RepeatedTest(10)
    void runningConsumersGetEachMessageOfEachTest(PocketMQ mq, RepetitionInfo repetition) throws Exception {
        assertEquals(List.of(), mq.messages("events"));
        List<String> missing = new ArrayList<>();
        for (int i = 0; i < 10; i++) {
            String body = repetition.getCurrentRepetition() + "." + i;
            producer.send(new org.apache.rocketmq.common.message.Message("events", body.getBytes(UTF_8)));
            GROUPS.forEach(group -> missing.add(group + " " + body));
        }
        while (!missing.isEmpty()) {
            String next = received.poll(10, TimeUnit.SECONDS);
            assertTrue(missing.remove(next), () -> "received " + next + " instead of " + missing);
        }
    }

    @Test
    void aMessageKeepsItsContent(PocketMQ mq) {
        byte[] binary = {0, -1, -128};
        String text = "\"订单\" <\\>\n😀";
        String id = mq.publish(Message.of("audit", binary).withTag("t").withKeys("a", "b").withProperty("p", "v"));
        Message stored = mq.messages("audit").get(0);
        assertArrayEquals(binary, stored.body());
        assertEquals(List.of(id, "t", List.of("a", "b"), Map.of("p", "v")),
                List.of(stored.id(), stored.tag(), stored.keys(), stored.properties()));
        mq.publish(Message.of("audit", text).withDelay(Duration.ofHours(1)));
        mq.fastForward(Duration.ofHours(1));
        assertEquals(text, mq.waitMessages("audit", 2).get(1).text());
    }

    @Test
    void aFailedWaitIsExplained(PocketMQ mq) {
        mq.publish("audit", "one");
        String text = assertThrows(PocketMQException.class, () -> mq.waitMessages("audit", 2, Duration.ofMillis(200))).getMessage();
        assertTrue(text.contains("topic audit") && text.contains("server's log"), text);
    }

    @Test
    void flagsChooseTheBrokerAndARefusedResetFails(@TempDir Path dir) {
        try (PocketMQ own = PocketMQ.start("-group", "mine", "-dir", dir.toString())) {
            assertTrue(assertThrows(PocketMQException.class, own::reset).getMessage().contains("would delete the data"));
            own.killBroker();
            assertThrows(PocketMQException.class, () -> own.publish("t", "refused"));
        }
    }
}
