package io.github.pocketmq;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Injects duplicates, failed sends and the other faults of production into a test, or into all tests of a class. A failed
 * test prints them, and how to repeat the run. It needs {@link PocketMQExtension}, {@link PocketMQRule} or
 * {@code @AutoConfigurePocketMQ}.
 */
@Documented
@Inherited
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@ExtendWith(ChaosExtension.class)
public @interface Chaos {
    /**
     * A setting such as "7", "7:duplicate,busy", "random:-restart" or "off". It overrides {@code pocketmq.chaos} and
     * {@code POCKETMQ_CHAOS}, but takes their seed in place of "random".
     */
    String value() default "random";
}
