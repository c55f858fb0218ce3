package io.github.pocketmq.spring;

import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.internal.ClientGuard;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Starts a server per context: the listeners of cached contexts may keep running, and would share a server's queues. */
final class CustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        AutoConfigurePocketMQ annotation = TestContextAnnotationUtils.findMergedAnnotation(test, AutoConfigurePocketMQ.class);
        if (annotation == null) {
            return null;
        }
        if (!annotation.chaos().isEmpty()
                && Arrays.stream(test.getAnnotations()).anyMatch(a -> a.annotationType().getName().equals("org.junit.runner.RunWith"))) {
            throw new IllegalStateException("@AutoConfigurePocketMQ(chaos) needs JUnit 5: with JUnit 4, use flags = \"-chaos=" + annotation.chaos() + "\"");
        }
        Stream<String> strict = annotation.strict() ? Stream.of("-strict") : Stream.empty();
        return new Customizer(Stream.concat(strict, Arrays.stream(annotation.flags())).toArray(String[]::new));
    }

    /** Part of the key of Spring's context cache. */
    private static final class Customizer implements ContextCustomizer {
        private final String[] flags;

        Customizer(String[] flags) {
            this.flags = flags;
        }

        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration config) {
            AddressProperties.check(context.getEnvironment());
            PocketMQ server = PocketMQ.start(flags);
            DefaultSingletonBeanRegistry beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton("pocketMQ", server);
            beans.registerDisposableBean("pocketMQ", server::close); // the first bean is destroyed last
            AddressProperties.install(context, server);
            ListenerContainers.install(context);
            ClientGuard guard = new ClientGuard();
            beans.registerSingleton("pocketMQClientGuard", guard);
            context.addApplicationListener(event -> {
                if (event instanceof ContextRefreshedEvent) { // a failure closes the context, and so stops its clients
                    guard.check();
                }
            });
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Customizer && Arrays.equals(flags, ((Customizer) other).flags);
        }

        @Override
        public int hashCode() {
            return Arrays.hashCode(flags);
        }
    }
}
