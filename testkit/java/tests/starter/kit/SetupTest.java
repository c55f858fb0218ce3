package kit;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import io.github.pocketmq.Chaos;
import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQException;
import io.github.pocketmq.PocketMQExtension;
import io.github.pocketmq.PocketMQRule;
import io.github.pocketmq.spring.AutoConfigurePocketMQ;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.junit.BeforeClass;
import org.junit.ClassRule;
import org.junit.Rule;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.ClassOrderer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.runner.JUnitCore;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** The setup of a class, and the rule for JUnit 4. */
@ExtendWith(OutputCaptureExtension.class)
public class SetupTest {
    /** Returns the failures of classes that share a server, in the order of their names. */
    private static List<String> run(Class<?>... tests) {
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(Stream.of(tests).map(c -> selectClass(c)).toList())
                .configurationParameter("junit.jupiter.testclass.order.default", ClassOrderer.ClassName.class.getName()).build(), listener);
        return listener.getSummary().getFailures().stream().map(failure -> failure.getException().toString()).toList();
    }

    private static List<String> run4(Class<?> tests) {
        return JUnitCore.runClasses(tests).getFailures().stream().map(Object::toString).toList();
    }

    @Test
    void topicsAndGroupsOfTheSetupLastForItsClass(CapturedOutput output) {
        assertEquals(List.of(), run(First.class, Second.class));
        assertEquals(List.of(), run(Spring.class));
        assertEquals(List.of(), run4(BothRules.class));
        assertThat(output.getErr()).doesNotContain("warning");
    }

    @Test
    void aWarningNamesTheOtherTopicsOfTheSetup(CapturedOutput output) {
        assertEquals(List.of(), run(Sender.class));
        assertThat(output.getErr()).containsOnlyOnce("the reset has deleted the topics [early]");
    }

    @Test
    void theRuleExplainsAFailedTest(CapturedOutput output) {
        assertThat(run4(Failing.class)).singleElement().asString().contains("charged twice");
        assertThat(output.getErr()).contains("PocketMQ's log:\n", "topic mixed: a topic gets the message type MIXED")
                .containsPattern("(?s)reached the application.*\nduplicate: .*-Dtest='kit.SetupTest.Failing#test' -Dpocketmq.chaos=7:duplicate\n")
                .doesNotContain("The broker saw no effect");
    }

    @Test
    void aClassRuleAloneReportsAtTheEndAndRefusesTheChaosOfAMethod(CapturedOutput output) {
        assertThat(run4(OnlyClassRule.class)).singleElement().asString().contains("add @Rule");
        assertThat(output.getErr()).contains("\nduplicate: ", "topic mixed: a topic gets the message type MIXED");
    }

    private static void setUp(PocketMQ mq) {
        mq.createTopic("orders", 3);
        mq.createGroup("billing", true, 2);
        mq.createTopic("deleted", 1);
        mq.deleteTopic("deleted");
    }

    private static void check(PocketMQ mq) {
        assertThat((List<?>) mq.get("topics/orders").get("queues")).hasSize(3);
        assertThat(mq.get("groups").toString()).contains("billing", "maxRetries=2");
        assertEquals(List.of(), mq.messages("orders"));
        for (String topic : List.of("deleted", "own")) {
            assertThrows(PocketMQException.class, () -> mq.get("topics/" + topic));
        }
        mq.publish("orders", "x");
        mq.createTopic("own", 1);
    }

    private static void misbehave(PocketMQ mq) {
        mq.publish("orders", "x");
        mq.post("topics/mixed/create", Map.of("type", "MIXED"));
    }

    abstract static class Shop {
        @BeforeAll static void create(PocketMQ mq) { setUp(mq); }

        @RepeatedTest(2) void test(PocketMQ mq) { check(mq); }
    }

    @ExtendWith(PocketMQExtension.class)
    static class First extends Shop {
        @Nested
        class Inner {
            @Test void test(PocketMQ mq) { check(mq); }
        }
    }

    @ExtendWith(PocketMQExtension.class)
    static class Second {
        @Test void test(PocketMQ mq) { assertThrows(PocketMQException.class, () -> mq.get("topics/orders")); }
    }

    @SpringJUnitConfig(Object.class)
    @AutoConfigurePocketMQ(flags = "-topic=setup")
    static class Spring extends Shop {
    }

    @ExtendWith(PocketMQExtension.class)
    static class Sender {
        @BeforeAll static void send(PocketMQ mq) { mq.publish("early", "x"); }

        @RepeatedTest(2) void test(PocketMQ mq) { mq.publish("own", "x"); }
    }

    public static class BothRules {
        @ClassRule @Rule public static final PocketMQRule rule = new PocketMQRule();

        @BeforeClass public static void create() { setUp(rule.mq()); }

        @org.junit.Test public void a() { check(rule.mq()); }
        @org.junit.Test public void b() { check(rule.mq()); }
    }

    public static class Failing {
        @Rule public final PocketMQRule rule = new PocketMQRule("-topic", "orders:1");

        @org.junit.Test
        @Chaos("7:duplicate")
        public void test() throws Exception {
            misbehave(rule.mq());
            DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("billing");
            consumer.setNamesrvAddr(rule.mq().namesrv());
            consumer.subscribe("orders", "*");
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
            consumer.start();
            try {
                rule.mq().waitConsumed("billing");
            } finally {
                consumer.shutdown();
            }
            throw new AssertionError("charged twice");
        }
    }

    @Chaos("7:duplicate")
    public static class OnlyClassRule {
        @ClassRule public static final PocketMQRule rule = new PocketMQRule();

        @org.junit.Test @Chaos("3") public void test() { misbehave(rule.mq()); }
    }
}
