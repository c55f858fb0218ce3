package io.github.pocketmq.spring;

import io.github.pocketmq.PocketMQ;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Starts a server per context: the listeners of cached contexts keep running, and would share a server's queues. */
final class CustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        AutoConfigurePocketMQ annotation = TestContextAnnotationUtils.findMergedAnnotation(test, AutoConfigurePocketMQ.class);
        if (annotation == null) {
            return null;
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
            PocketMQ server = PocketMQ.start(flags);
            DefaultSingletonBeanRegistry beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton("pocketMQ", server);
            beans.registerDisposableBean("pocketMQ", server::close); // the first bean is destroyed last
            Map<String, Object> properties = new HashMap<>();
            properties.put("rocketmq.name-server", server.namesrv());
            properties.put("pocketmq.namesrv", server.namesrv());
            properties.put("pocketmq.grpc", server.grpc());
            // The gRPC starter creates a client for each of these that is set.
            for (String client : Arrays.asList("producer", "simple-consumer", "push-consumer")) {
                String name = "rocketmq." + client + ".endpoints";
                if (context.getEnvironment().containsProperty(name)) {
                    properties.put(name, server.grpc());
                }
            }
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("pocketmq", properties));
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
