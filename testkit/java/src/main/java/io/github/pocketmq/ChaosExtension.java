package io.github.pocketmq;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotatedMethods;
import static org.junit.platform.commons.support.AnnotationSupport.isAnnotated;
import static org.junit.platform.commons.support.HierarchyTraversalMode.TOP_DOWN;

import java.lang.reflect.Method;
import java.util.Optional;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.annotation.Testable;

/** The chaos of one test. {@link PocketMQExtension} begins and ends it. A {@link Chaos} without effect fails the test. */
final class ChaosExtension implements BeforeTestExecutionCallback {
    /** Maps each server to its setting before the test. The key Chaos.class marks a test that has begun. */
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(Chaos.class);

    static void begin(ExtensionContext context, PocketMQ server, Optional<String> own) {
        for (Method method : findAnnotatedMethods(context.getRequiredTestClass(), Chaos.class, TOP_DOWN)) {
            if (!isAnnotated(method, Testable.class)) {
                throw new PocketMQException("@Chaos on " + method.getName() + ": it is not a test; annotate a test or its class", null);
            }
        }
        context.getStore(NAMESPACE).put(Chaos.class, true);
        context.getStore(NAMESPACE).put(server, server.chaos);
        server.usedChaos = null;
        server.generalChaos = context.getConfigurationParameter("pocketmq.chaos").filter(setting -> !setting.isEmpty())
                .orElse(server.chaos.equals("off") ? "" : server.chaos);
        if (!server.setChaos(own.orElse(server.generalChaos.isEmpty() ? "off" : server.generalChaos)).equals("off")) {
            System.err.println("PocketMQ's chaos is on. " + howToRepeat(context, server));
        }
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) {
        if (context.getStore(NAMESPACE).get(Chaos.class) == null) {
            throw new PocketMQException("@Chaos: the test has no server; add @ExtendWith(PocketMQExtension.class), "
                    + "or @AutoConfigurePocketMQ with Spring", null);
        }
    }

    /** Explains a failed test, and restores the server's own setting. */
    static void end(ExtensionContext context, PocketMQ server) {
        String before = context.getStore(NAMESPACE).remove(server, String.class);
        if (before == null) {
            return;
        }
        try {
            if (server.usedChaos != null && context.getExecutionException().isPresent()) {
                String faults = String.join("\n", server.chaosFaults());
                System.err.println("\n==== PocketMQ's chaos injected "
                        + (faults.isEmpty() ? "no faults" : "these faults, which can also occur in production:\n" + faults)
                        + "\n" + howToRepeat(context, server) + "\n");
            }
            server.setChaos(before);
        } catch (PocketMQException e) { // the server has crashed, and the next reset applies the setting
            server.chaos = before;
        }
    }

    private static String howToRepeat(ExtensionContext context, PocketMQ server) {
        return "To repeat this run: mvn test -Dtest='" + context.getRequiredTestClass().getName() + "#"
                + context.getRequiredTestMethod().getName() + "' -Dpocketmq.chaos=" + server.usedChaos
                + context.getConfigurationParameter("pocketmq.strict").map(strict -> " -Dpocketmq.strict=" + strict).orElse("");
    }
}
