package kit;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import io.github.pocketmq.Chaos;
import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQExtension;
import io.github.pocketmq.spring.AutoConfigurePocketMQ;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Import;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Runs the nested test classes, each in the order of its method names. */
@ExtendWith(OutputCaptureExtension.class)
class ChaosTest {
    private static final List<String> settings = new ArrayList<>();
    private static PocketMQ lastServer;

    /** Returns the failures of a class, with general as the value of pocketmq.chaos. */
    private static List<String> run(Class<?> tests, String general) {
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(selectClass(tests))
                .configurationParameter("junit.jupiter.testmethod.order.default", MethodOrderer.MethodName.class.getName())
                .configurationParameter("pocketmq.chaos", general).build(), listener);
        return listener.getSummary().getFailures().stream()
                .map(failure -> failure.getTestIdentifier().getDisplayName() + ": " + failure.getException()).toList();
    }

    private static String settingsOf(Class<? extends Settings> tests, String general) {
        settings.clear();
        assertEquals(List.of(), run(tests, general));
        return String.join(" ", settings);
    }

    @ParameterizedTest
    @ValueSource(classes = {Shop.class, StrictShop.class})
    void chaosFindsAHandlerThatIsNotIdempotent(Class<?> tests, CapturedOutput output) {
        assertThat(run(tests, "")).singleElement().asString().startsWith("faultyWithChaos()").contains("expected: <30>");
        assertThat(output.getErr()).containsPattern("\nThese faults reached the application.*(\n(?!The broker saw).*)*\nduplicate: .*order-0")
                .contains("\nTo repeat this run: mvn test -Dtest='" + tests.getName() + "#faultyWithChaos' -Dpocketmq.chaos=7\n");
    }

    @Test
    void theClosestSettingAppliesToOneTest(CapturedOutput output) {
        assertThat(settingsOf(Plain.class, "")).matches("0 off \\d+ \\d+:busy off off");
        assertThat(output.getErr()).contains("#c' -Dpocketmq.chaos=" + settings.get(2));
        assertEquals("0 off off off 3 3", settingsOf(Annotated.class, "off"));
        assertEquals("0 off 6:-busy 6:busy 6:-busy 6:-busy", settingsOf(Flag.class, "6:-busy"));
        PocketMQ server = lastServer;
        assertEquals("0 off 5 5:busy 4 4", settingsOf(Attribute.class, ""));
        assertEquals(server, lastServer, "the attribute needs no new context");
        assertEquals("0 off 5 5:busy 5 5", settingsOf(Flag.class, ""));
    }

    @Test
    void chaosWithoutEffectFailsTheTest() {
        assertThat(run(Plain.class, "7:typo")).hasSize(6).allMatch(failure -> failure.contains("unknown kind \"typo\""));
        assertThat(run(NoServer.class, "")).singleElement().asString().contains("the test has no server");
        assertThat(run(NoTest.class, "")).singleElement().asString().contains("setUp: it is not a test");
    }

    @EnableAutoConfiguration
    @Import(Billing.class)
    static class App {
    }

    @RocketMQMessageListener(topic = "orders", consumerGroup = "billing")
    static class Billing implements RocketMQListener<String> {
        final AtomicInteger faultyTotal = new AtomicInteger();
        final AtomicInteger total = new AtomicInteger();
        final Set<String> billed = ConcurrentHashMap.newKeySet();

        @Override
        public void onMessage(String order) {
            faultyTotal.addAndGet(10);
            if (billed.add(order)) {
                total.addAndGet(10);
            }
        }
    }

    @SpringBootTest(classes = App.class, properties = "rocketmq.producer.group=shop")
    @AutoConfigurePocketMQ
    static class Shop {
        @Autowired Billing billing;

        @BeforeEach
        void placeOrders(PocketMQ mq, @Autowired RocketMQTemplate template) {
            billing.faultyTotal.set(0);
            billing.total.set(0);
            billing.billed.clear();
            for (int n = 0; n < 3; n++) {
                template.syncSend("orders", "order-" + n);
            }
            mq.waitConsumed("billing");
            assertEquals(3, mq.messages("orders").size());
        }

        @Test
        @Chaos("7")
        void corrected() {
            assertEquals(30, billing.total.get());
        }

        @Test
        void faulty() {
            assertEquals(30, billing.faultyTotal.get());
        }

        @Test
        @Chaos("7")
        void faultyWithChaos() {
            faulty();
        }
    }

    @AutoConfigurePocketMQ(strict = true)
    static class StrictShop extends Shop {
    }

    abstract static class Settings {
        @BeforeEach
        void note(PocketMQ mq) {
            settings.add((String) mq.get("chaos").get("setting"));
            lastServer = mq;
            mq.setChaos("9"); // must not reach the next test
        }

        @Test @Chaos("0") void a() { }
        @Test @Chaos("off") void b() { }
        @Test @Chaos void c() { }
        @Test @Chaos("random:busy") void d() { }
        @Test void e() { }
    }

    @ExtendWith(PocketMQExtension.class)
    static class Plain extends Settings {
        @Nested
        class Inner {
            @Test void f() { }
        }
    }

    @Chaos("3")
    static class Annotated extends Plain {
    }

    @SpringJUnitConfig(Object.class)
    @AutoConfigurePocketMQ(flags = "-chaos=5")
    static class Flag extends Settings {
        @Nested
        class Inner {
            @Test void f() { }
        }
    }

    @AutoConfigurePocketMQ(flags = "-chaos=5", chaos = "4")
    static class Attribute extends Flag {
    }

    static class NoServer {
        @Test @Chaos void test() { }
    }

    @ExtendWith(PocketMQExtension.class)
    static class NoTest {
        @BeforeEach @Chaos void setUp() { }
        @Test void test() { }
    }
}
