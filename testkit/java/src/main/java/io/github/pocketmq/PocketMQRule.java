package io.github.pocketmq;

import java.util.Collections;
import java.util.Optional;
import org.junit.AssumptionViolatedException;
import org.junit.rules.TestRule;
import org.junit.runner.Description;
import org.junit.runners.model.Statement;

/**
 * A server for JUnit 4.12 or later. With both annotations it behaves like {@link PocketMQExtension}:
 *
 * <pre>{@code @ClassRule @Rule public static final PocketMQRule rule = new PocketMQRule();}</pre>
 *
 * With only {@code @ClassRule} it resets nothing and cannot see a test fail, so it prints the warnings and the faults of
 * chaos after the last test. With only {@code @Rule} each test has a server of its own.
 */
public final class PocketMQRule implements TestRule {
    private final String[] flags;
    private volatile PocketMQ server;
    private volatile ClassSetup setup = new ClassSetup();
    /** Whether it has run around a single test. */
    private volatile boolean seesTests;

    /** The flags are added to those of {@code pocketmq serve}. */
    public PocketMQRule(String... flags) {
        this.flags = flags.clone();
    }

    /** Returns the server, from {@code @BeforeClass} to {@code @AfterClass}. */
    public PocketMQ mq() {
        if (server == null) {
            throw new PocketMQException("PocketMQRule.mq: the rule is not running; annotate its field with @ClassRule, or call this later", null);
        }
        return server;
    }

    @Override
    public Statement apply(Statement base, Description description) {
        return new Statement() {
            @Override
            public void evaluate() throws Throwable {
                if (server != null) {
                    run(base, description);
                    return;
                }
                try (PocketMQ started = PocketMQ.start(flags)) {
                    server = started;
                    setup = new ClassSetup();
                    run(base, description);
                } finally {
                    server = null;
                }
            }
        };
    }

    private void run(Statement base, Description description) throws Throwable {
        boolean test = description.getMethodName() != null;
        String selector = description.getClassName() + (test ? "#" + description.getMethodName() : "");
        TestRun run = new TestRun(server, description.getDisplayName(), selector);
        Chaos own = description.getAnnotation(Chaos.class);
        if (own == null && description.getTestClass() != null) {
            own = description.getTestClass().getAnnotation(Chaos.class);
        }
        ClassSetup.RUNNING.set(test ? null : setup);
        if (test) {
            seesTests = true;
            run.acquire();
        }
        boolean failed = true;
        try {
            if (test) {
                run.reset(Collections.singletonList(setup));
            }
            run.beginChaos(Optional.ofNullable(own).map(Chaos::value), Switches.get("chaos"));
            base.evaluate();
            failed = false;
        } catch (AssumptionViolatedException e) {
            failed = false;
            throw e;
        } finally {
            ClassSetup.RUNNING.remove();
            if (test) {
                run.release(failed);
            } else {
                run.end(failed, failed || !seesTests);
            }
        }
        if (!seesTests && description.getChildren().stream().anyMatch(child -> child.getAnnotation(Chaos.class) != null)) {
            throw new PocketMQException("@Chaos on a method: a @ClassRule does not see single tests; add @Rule to the PocketMQRule", null);
        }
    }
}
