package shop;

import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.pocketmq.PocketMQException;
import io.github.pocketmq.spring.AutoConfigurePocketMQ;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The same recipes at a server that behaves like a default Apache RocketMQ. */
@AutoConfigurePocketMQ(strict = true)
class StrictShopTest extends ShopTest {
    @Test
    void mixedTopicIsRefused() {
        assertThrows(PocketMQException.class, () -> mq.post("topics/mixed/create", Map.of("type", "MIXED")));
    }
}
