import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

public class Example {
    public static void main(String[] args) throws Exception {
        String endpoint = args.length > 0 ? args[0] : "127.0.0.1:8081";
        ClientServiceProvider sdk = ClientServiceProvider.loadService();
        ClientConfiguration config = ClientConfiguration.newBuilder()
                .setEndpoints(endpoint).setRequestTimeout(Duration.ofSeconds(10)).build();

        try (Producer producer = sdk.newProducerBuilder()
                .setClientConfiguration(config).setTopics("orders").build()) {
            producer.send(sdk.newMessageBuilder()
                    .setTopic("orders").setBody("order 1".getBytes(StandardCharsets.UTF_8)).build());
        }

        try (SimpleConsumer consumer = sdk.newSimpleConsumerBuilder()
                .setClientConfiguration(config).setConsumerGroup("billing")
                .setSubscriptionExpressions(Map.of("orders", FilterExpression.SUB_ALL))
                .setAwaitDuration(Duration.ofSeconds(5)).build()) {
            for (MessageView message : consumer.receive(16, Duration.ofSeconds(30))) {
                System.out.println("received " + StandardCharsets.UTF_8.decode(message.getBody()));
                consumer.ack(message);
            }
        }
    }
}
