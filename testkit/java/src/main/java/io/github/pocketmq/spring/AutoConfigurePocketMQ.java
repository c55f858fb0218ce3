package io.github.pocketmq.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Gives the application context of a Spring test a server of its own, and points the properties of RocketMQ's starters
 * and of Spring Cloud Stream at it. A test fails if it or its context starts a remoting client of another cluster.
 * The server is a bean of the type {@link io.github.pocketmq.PocketMQ}, and is reset before each test. The properties
 * {@code pocketmq.namesrv} and {@code pocketmq.grpc} hold its addresses.
 */
@Documented
@Inherited
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@ExtendWith(ContextExtension.class)
public @interface AutoConfigurePocketMQ {
    /** More flags for {@code pocketmq serve}, such as {@code {"-topic", "orders:4"}}. */
    String[] flags() default {};

    /**
     * Makes the server behave like a default Apache RocketMQ wherever it is otherwise more lenient. Without it, the
     * switches of {@link io.github.pocketmq.PocketMQ#start} decide.
     */
    boolean strict() default false;

    /** A setting such as "random", as in {@link io.github.pocketmq.Chaos}, which overrides it. It needs no new context. */
    String chaos() default "";
}
