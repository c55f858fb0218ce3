package io.github.pocketmq.spring;

import io.github.pocketmq.PocketMQ;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.springframework.beans.factory.config.InstantiationAwareBeanPostProcessor;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;
import org.springframework.util.ClassUtils;

/** Points the properties of the starters and of Spring Cloud Stream at a server. */
final class AddressProperties {
    /** The name server of a binder, a binding or their defaults, in any of Spring Boot's spellings. */
    private static final Pattern STREAM_NAMESRV =
            Pattern.compile("spring[._]cloud[._]stream[._].*rocketmq[._].*name[-_]?server", Pattern.CASE_INSENSITIVE);
    private static final String BINDER = "com.alibaba.cloud.stream.binder.rocketmq.RocketMQMessageChannelBinder";

    private AddressProperties() {
    }

    /** Sets the properties now, and again whenever another source, such as a dynamic one, has been put ahead of them. */
    static void install(ConfigurableApplicationContext context, PocketMQ server) {
        ConfigurableEnvironment environment = context.getEnvironment();
        replace(environment, server);
        context.getBeanFactory().addBeanPostProcessor(new InstantiationAwareBeanPostProcessor() {
            @Override
            public Object postProcessBeforeInstantiation(Class<?> type, String name) {
                if (!environment.getPropertySources().iterator().next().getName().equals("pocketmq")) {
                    replace(environment, server);
                }
                return null;
            }
        });
    }

    private static void replace(ConfigurableEnvironment environment, PocketMQ server) {
        Map<String, Object> properties = new HashMap<>();
        properties.put("pocketmq.namesrv", server.namesrv());
        properties.put("pocketmq.grpc", server.grpc());
        properties.put("rocketmq.name-server", server.namesrv());
        properties.put("spring.cloud.stream.rocketmq.binder.name-server", server.namesrv());
        for (PropertySource<?> source : environment.getPropertySources()) {
            streamNames(source).forEach(name -> properties.put(name, server.namesrv()));
        }
        // The gRPC starter creates a client for each of these that is set.
        for (String client : Arrays.asList("producer", "simple-consumer", "push-consumer")) {
            String name = "rocketmq." + client + ".endpoints";
            if (environment.containsProperty(name)) {
                properties.put(name, server.grpc());
            }
        }
        environment.getPropertySources().addFirst(new MapPropertySource("pocketmq", properties));
    }

    private static List<String> streamNames(PropertySource<?> source) {
        List<String> names = new ArrayList<>();
        if (source instanceof EnumerablePropertySource) {
            Collections.addAll(names, ((EnumerablePropertySource<?>) source).getPropertyNames());
            names.removeIf(name -> !STREAM_NAMESRV.matcher(name).matches());
        }
        return names;
    }

    /** Refuses system properties and environment variables: in a binder's own context they override the kit's. */
    static void check(ConfigurableEnvironment environment) {
        for (Map<String, Object> values : Arrays.asList(environment.getSystemProperties(), environment.getSystemEnvironment())) {
            for (String name : streamNames(new MapPropertySource("process", values))) {
                if (ClassUtils.isPresent(BINDER, null)) {
                    throw new IllegalStateException(name + " is a system property or an environment variable, "
                            + "so Spring Cloud Stream would not use PocketMQ: unset it for the tests");
                }
            }
        }
    }
}
