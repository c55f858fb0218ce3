package io.github.pocketmq;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * Resolves parameters of the type {@link PocketMQ} to a server that all tests share. It resets the server before each
 * test, prints its warnings after each, and its log after a failed one. Tests that use one server run one at a time.
 * Topics and groups that {@code @BeforeAll} creates with the server's methods exist in each test of the class.
 * {@link PocketMQ#start} describes the switches for all tests, which may also be configuration parameters.
 */
public class PocketMQExtension implements BeforeEachCallback, AfterEachCallback, InvocationInterceptor, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(PocketMQ.class);

    /** For {@code @ExtendWith}. */
    public PocketMQExtension() {
    }

    /** Returns the server of a test. */
    protected PocketMQ server(ExtensionContext context) {
        return context.getRoot().getStore(NAMESPACE).getOrComputeIfAbsent(Shared.class, c -> new Shared(context), Shared.class).server;
    }

    /** Returns the chaos setting of one method or class. */
    protected Optional<String> chaos(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), Chaos.class).map(Chaos::value);
    }

    private Optional<String> closestChaos(ExtensionContext context) {
        Optional<String> own = chaos(context);
        return own.isPresent() ? own : context.getParent().flatMap(this::closestChaos);
    }

    private static String switchOf(ExtensionContext context, String name) {
        return Switches.get(name, context.getConfigurationParameter("pocketmq." + name).orElse(null));
    }

    /** Returns the setups of the test's class and of those around it, outermost first. */
    private static List<ClassSetup> setups(ExtensionContext context) {
        List<ClassSetup> list = context.getParent().map(PocketMQExtension::setups).orElseGet(ArrayList::new);
        ClassSetup setup = context.getStore(NAMESPACE).get(context.getUniqueId(), ClassSetup.class);
        if (setup != null) {
            list.add(setup);
        }
        return list;
    }

    @Override
    public void interceptBeforeAllMethod(Invocation<Void> invocation, ReflectiveInvocationContext<Method> method, ExtensionContext context)
            throws Throwable {
        ClassSetup.RUNNING.set(context.getStore(NAMESPACE).getOrComputeIfAbsent(context.getUniqueId(), id -> new ClassSetup(), ClassSetup.class));
        try {
            invocation.proceed();
        } finally {
            ClassSetup.RUNNING.remove();
        }
    }

    @Override
    public void beforeEach(ExtensionContext context) throws InterruptedException {
        PocketMQ server = server(context);
        server.requireStrict(switchOf(context, "strict"));
        TestRun run = new TestRun(server, context.getDisplayName(),
                context.getRequiredTestClass().getName() + "#" + context.getRequiredTestMethod().getName());
        run.acquire();
        context.getStore(NAMESPACE).put(this, run);
        run.reset(setups(context));
        ChaosExtension.begin(context);
        run.beginChaos(closestChaos(context), switchOf(context, "chaos"));
    }

    @Override
    public void afterEach(ExtensionContext context) {
        TestRun run = context.getStore(NAMESPACE).remove(this, TestRun.class);
        if (run != null) {
            run.release(context.getExecutionException().isPresent());
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == PocketMQ.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return server(context);
    }

    /** JUnit closes it after the last test: as a CloseableResource before 5.13, and then as an AutoCloseable. */
    private static final class Shared implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        final PocketMQ server;

        Shared(ExtensionContext context) {
            server = new PocketMQ(Collections.emptyList(), switchOf(context, "strict"), switchOf(context, "chaos"));
        }

        @Override
        public void close() {
            server.close();
        }
    }
}
