package io.github.pocketmq.spring;

import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQExtension;
import io.github.pocketmq.internal.ClientGuard;
import java.util.Optional;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Uses the server of the test's application context. */
final class ContextExtension extends PocketMQExtension {
    @Override
    protected PocketMQ server(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(PocketMQ.class);
    }

    @Override
    protected Optional<String> chaos(ExtensionContext context) {
        Optional<String> own = super.chaos(context);
        return own.isPresent() ? own : context.getElement()
                .map(element -> AnnotatedElementUtils.findMergedAnnotation(element, AutoConfigurePocketMQ.class))
                .map(AutoConfigurePocketMQ::chaos).filter(setting -> !setting.isEmpty());
    }

    private static ClientGuard guard(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(ClientGuard.class);
    }

    @Override
    public void beforeEach(ExtensionContext context) throws InterruptedException {
        super.beforeEach(context);
        guard(context).resume();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        super.afterEach(context);
        guard(context).check();
    }

    /** JUnit refuses a parameter that two extensions resolve. */
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return super.supportsParameter(parameter, context) && !new SpringExtension().supportsParameter(parameter, context);
    }
}
