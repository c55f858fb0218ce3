package kit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQExtension;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(PocketMQExtension.class)
class LiteTest {
    private static Map<?, ?> first(Object list) {
        return (Map<?, ?>) ((List<?>) list).get(0);
    }

    @Test
    void createsAParentAndItsGroup(PocketMQ mq) {
        mq.createLiteParent("lasting", Duration.ZERO);
        mq.createLiteParent("sessions", Duration.ofHours(1));
        mq.createLiteGroup("agents", "sessions", 2);
        assertEquals("1h0m0s", first(mq.get("topics/sessions/settings").get("brokers")).get("liteExpiration"));
        assertEquals("sessions", ((Map<?, ?>) first(mq.get("groups").get("groups")).get("lite")).get("parent"));
    }
}
