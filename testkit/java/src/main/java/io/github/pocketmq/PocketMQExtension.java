package io.github.pocketmq;

import java.util.Optional;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * Resolves parameters of the type {@link PocketMQ} to a server that all tests share. It resets the server before each
 * test, prints its warnings after each, and its log after a failed one. Tests that use one server run one at a time.
 * With the configuration parameter {@code pocketmq.strict=true} the server behaves like a default Apache RocketMQ.
 * The parameter {@code pocketmq.chaos} is the {@link Chaos} setting for all tests.
 */
public class PocketMQExtension implements BeforeEachCallback, AfterEachCallback, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(PocketMQ.class);

    /** For {@code @ExtendWith}. */
    public PocketMQExtension() {
    }

    /** Returns the server of a test. */
    protected PocketMQ server(ExtensionContext context) {
        String strict = context.getConfigurationParameter("pocketmq.strict").orElse("false");
        return context.getRoot().getStore(NAMESPACE).getOrComputeIfAbsent(Shared.class, c -> new Shared(strict), Shared.class).server;
    }

    /** Returns the chaos setting of one method or class. */
    protected Optional<String> chaos(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), Chaos.class).map(Chaos::value);
    }

    private Optional<String> closestChaos(ExtensionContext context) {
        Optional<String> own = chaos(context);
        return own.isPresent() ? own : context.getParent().flatMap(this::closestChaos);
    }

    @Override
    public void beforeEach(ExtensionContext context) throws InterruptedException {
        PocketMQ server = server(context);
        server.inUse.lockInterruptibly();
        context.getStore(NAMESPACE).put(this, server);
        server.reset();
        printWarnings(server, "before " + context.getDisplayName()); // a Spring context's listeners have started
        ChaosExtension.begin(context, server, closestChaos(context));
    }

    private static void printWarnings(PocketMQ server, String when) {
        server.takeWarnings().forEach(text -> System.err.println("PocketMQ's warning " + when + ": " + text));
    }

    @Override
    public void afterEach(ExtensionContext context) {
        PocketMQ server = context.getStore(NAMESPACE).remove(this, PocketMQ.class);
        if (server != null) {
            context.getExecutionException().ifPresent(e -> System.err.println("PocketMQ's log:\n" + server.log()));
            printWarnings(server, "in " + context.getDisplayName());
            ChaosExtension.end(context, server);
            server.inUse.unlock();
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

        Shared(String strict) {
            server = PocketMQ.start("-strict=" + strict); // it refuses a value that is no boolean
        }

        @Override
        public void close() {
            server.close();
        }
    }
}
