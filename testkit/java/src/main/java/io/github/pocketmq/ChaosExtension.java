package io.github.pocketmq;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotatedMethods;
import static org.junit.platform.commons.support.AnnotationSupport.isAnnotated;
import static org.junit.platform.commons.support.HierarchyTraversalMode.TOP_DOWN;

import java.lang.reflect.Method;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.annotation.Testable;

/** Fails a test whose {@link Chaos} has no effect. */
final class ChaosExtension implements BeforeTestExecutionCallback {
    /** The key Chaos.class marks a test that has a server. */
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(Chaos.class);

    /** {@link PocketMQExtension} calls it before each test. */
    static void begin(ExtensionContext context) {
        for (Method method : findAnnotatedMethods(context.getRequiredTestClass(), Chaos.class, TOP_DOWN)) {
            if (!isAnnotated(method, Testable.class)) {
                throw new PocketMQException("@Chaos on " + method.getName() + ": it is not a test; annotate a test or its class", null);
            }
        }
        context.getStore(NAMESPACE).put(Chaos.class, true);
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) {
        if (context.getStore(NAMESPACE).get(Chaos.class) == null) {
            throw new PocketMQException("@Chaos: the test has no server; add @ExtendWith(PocketMQExtension.class), "
                    + "or @AutoConfigurePocketMQ with Spring", null);
        }
    }
}
