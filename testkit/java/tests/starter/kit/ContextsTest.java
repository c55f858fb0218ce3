package kit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.spring.AutoConfigurePocketMQ;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.spring.annotation.MessageModel;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.junit.jupiter.api.Test;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.test.context.DynamicPropertyRegistrar;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

/** Runs the nested test classes in a chosen order. They share this JVM's cache of application contexts. */
class ContextsTest {
    /** Returns the failures of a class, each as the messages of its causes. */
    private static List<String> run(Class<?> tests) {
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(selectClass(tests)).build(), listener);
        TestExecutionSummary summary = listener.getSummary();
        assertEquals(1, summary.getTestsStartedCount());
        return summary.getFailures().stream().map(failure -> causes(failure.getException())).toList();
    }

    private static String causes(Throwable e) {
        return e == null ? "" : e + "\n" + causes(e.getCause());
    }

    /** Spring 7 stops the listeners of A while B runs. */
    @Test
    void listenersOfCachedContextsUseTheirOwnServer() {
        for (Class<?> tests : List.of(A.class, B.class, A.class, B.class)) {
            assertEquals(List.of(), run(tests), tests.getSimpleName());
        }
    }

    @Test
    void aClientOfAnotherClusterFailsTheTest() {
        for (Class<?> tests : List.of(StrayBean.class, StrayProducer.class)) {
            List<String> failures = run(tests);
            assertEquals(1, failures.size(), tests.getSimpleName());
            assertTrue(failures.get(0).contains("[stray] uses the name server 127.0.0.1:1"), failures.get(0));
        }
        assertEquals(List.of(), run(A.class), "the stray producer still runs, but belongs to another context");
    }

    @Test
    void aClientMayUseASecondPocketMQ() {
        assertEquals(List.of(), run(TwoServers.class));
    }

    @Test
    void theKitsAddressReplacesADynamicOne() {
        assertEquals(List.of(), run(Dynamic.class));
        assertEquals(List.of(), run(Registered.class));
    }

    @EnableAutoConfiguration
    @Import({Billing.class, Cache.class})
    static class App {
    }

    static class Inbox implements RocketMQListener<String> {
        final BlockingQueue<String> received = new LinkedBlockingQueue<>();

        @Override
        public void onMessage(String body) {
            received.add(body);
        }
    }

    @RocketMQMessageListener(topic = "orders", consumerGroup = "billing")
    static class Billing extends Inbox {
    }

    @RocketMQMessageListener(topic = "orders", consumerGroup = "cache", messageModel = MessageModel.BROADCASTING)
    static class Cache extends Inbox {
    }

    static class Stray {
        @Bean(destroyMethod = "shutdown")
        DefaultMQProducer stray() throws Exception {
            return startProducer("stray", "127.0.0.1:1");
        }
    }

    @SpringBootTest(classes = App.class)
    @AutoConfigurePocketMQ
    static class A {
        @Test
        void everyListenerReceives(PocketMQ mq, @Autowired List<Inbox> listeners) throws InterruptedException {
            String body = mq.namesrv() + " " + System.nanoTime();
            mq.publish("orders", body);
            assertEquals(2, listeners.size());
            for (Inbox listener : listeners) {
                assertEquals(body, listener.received.poll(20, TimeUnit.SECONDS), listener.getClass().getSimpleName());
            }
            mq.waitConsumed("billing");
        }
    }

    @SpringBootTest(classes = App.class, properties = "context=b")
    static class B extends A {
    }

    @SpringBootTest(classes = App.class)
    static class Dynamic extends A {
        @DynamicPropertySource
        static void container(DynamicPropertyRegistry registry) {
            registry.add("rocketmq.name-server", () -> "127.0.0.1:1");
        }
    }

    static class Container {
        @Bean
        DynamicPropertyRegistrar address() {
            return Dynamic::container;
        }
    }

    @SpringBootTest(classes = {App.class, Container.class})
    static class Registered extends A {
    }

    @SpringBootTest(classes = {App.class, Stray.class})
    static class StrayBean extends A {
    }

    private static DefaultMQProducer startProducer(String group, String namesrv) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(group);
        producer.setNamesrvAddr(namesrv);
        producer.start();
        return producer;
    }

    @SpringBootTest(classes = App.class, properties = "context=stray")
    @AutoConfigurePocketMQ
    static class StrayProducer {
        @Test
        void startsAProducer() throws Exception {
            startProducer("stray", "127.0.0.1:1");
        }
    }

    @SpringBootTest(classes = App.class)
    @AutoConfigurePocketMQ
    static class TwoServers {
        @Test
        void startsAProducer() throws Exception {
            try (PocketMQ second = PocketMQ.start()) {
                startProducer("second", second.namesrv());
            }
        }
    }
}
