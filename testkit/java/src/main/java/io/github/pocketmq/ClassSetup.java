package io.github.pocketmq;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;

/** What the setup of a test class has done to topics and groups. It is repeated after the reset of each test. */
final class ClassSetup {
    /** The setup that this thread is running, if any. */
    static final ThreadLocal<ClassSetup> RUNNING = new ThreadLocal<>();

    private final List<Consumer<PocketMQ>> steps = new CopyOnWriteArrayList<>();

    /** Notes a successful POST request. */
    static void note(PocketMQ target, String path, Map<String, ?> body) {
        if (RUNNING.get() == null || !path.matches("(topics|groups)/.*/(create|update|delete)")) {
            return;
        }
        Map<String, ?> copy = new LinkedHashMap<>(body);
        RUNNING.get().steps.add(server -> {
            try {
                if (server == target) {
                    server.post(path, copy);
                }
            } catch (PocketMQException e) {
                if (!path.endsWith("/delete")) { // a setup may delete what an earlier class has left
                    throw e;
                }
            }
        });
    }

    void repeat(PocketMQ server) {
        steps.forEach(step -> step.accept(server));
    }
}
