import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.LitePushConsumer;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.OffsetOption;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Drives the Java SDK. driver_test.go describes the requests. */
public final class Driver {
    private final ClientServiceProvider sdk = ClientServiceProvider.loadService();
    private final Map<String, Closeable> clients = new ConcurrentHashMap<>();
    private final Map<String, Transaction> transactions = new ConcurrentHashMap<>();
    private final Map<String, MessageView> received = new ConcurrentHashMap<>();
    private final Map<String, CompletableFuture<Boolean>> verdicts = new ConcurrentHashMap<>();

    public static void main(String[] args) throws IOException {
        Driver driver = new Driver();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            Map<String, String> q = new HashMap<>();
            for (String field : line.split("&")) {
                String[] pair = field.split("=", 2);
                q.put(pair[0], URLDecoder.decode(pair[1], UTF_8));
            }
            new Thread(() -> driver.respond(q)).start();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void write(Map<String, String> fields) {
        StringJoiner line = new StringJoiner("&");
        fields.forEach((name, value) -> line.add(name + "=" + URLEncoder.encode(value, UTF_8)));
        System.out.println(line);
    }

    private static void report(String client, String ref, MessageView m) {
        write(Map.of("client", client, "ref", ref, "messageId", m.getMessageId().toString(),
                "body", UTF_8.decode(m.getBody()).toString(), "tag", m.getTag().orElse(""),
                "keys", String.join(" ", new TreeSet<>(m.getKeys())), "messageGroup", m.getMessageGroup().orElse(""),
                "n", m.getProperties().getOrDefault("n", ""), "attempt", Integer.toString(m.getDeliveryAttempt()),
                "liteTopic", m.getLiteTopic().orElse("")));
    }

    private boolean ask(String client, MessageView m) {
        String ref = UUID.randomUUID().toString();
        CompletableFuture<Boolean> verdict = new CompletableFuture<>();
        verdicts.put(ref, verdict);
        report(client, ref, m);
        return verdict.join();
    }

    private void respond(Map<String, String> q) {
        Map<String, String> response = new HashMap<>(Map.of("id", q.get("id")));
        try {
            response.putAll(perform(q));
        } catch (ClientException | IOException | RuntimeException e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                response.merge("error", cause.toString(), (outer, inner) -> outer + ": " + inner);
            }
        }
        write(response);
    }

    private Map<String, String> perform(Map<String, String> q) throws ClientException, IOException {
        String name = q.get("client");
        Closeable client = clients.get(name);
        Duration invisible = Duration.ofSeconds(Long.parseLong(q.getOrDefault("seconds", "0")));
        switch (q.get("op")) {
            case "producer", "simple", "push", "lite-simple", "lite-push" -> clients.put(name, start(name, q));
            case "send" -> {
                SendReceipt receipt = send((Producer) client, q);
                return Map.of("messageId", receipt.getMessageId().toString(), "recallHandle", receipt.getRecallHandle());
            }
            case "recall" -> {
                return Map.of("messageId",
                        ((Producer) client).recallMessage(q.get("topic"), q.get("recallHandle")).getMessageId().toString());
            }
            case "commit" -> transactions.get(q.get("transaction")).commit();
            case "rollback" -> transactions.get(q.get("transaction")).rollback();
            case "receive" -> {
                for (MessageView m : ((SimpleConsumer) client).receive(Integer.parseInt(q.get("max")), invisible)) {
                    String ref = UUID.randomUUID().toString();
                    received.put(ref, m);
                    report(name, ref, m);
                }
            }
            case "ack" -> ((SimpleConsumer) client).ack(received.get(q.get("ref")));
            case "change" -> ((SimpleConsumer) client).changeInvisibleDuration(received.get(q.get("ref")), invisible);
            case "subscribe" -> {
                if (client instanceof LiteSimpleConsumer simple) {
                    simple.subscribeLite(q.get("liteTopic"), offsetOption(q));
                } else {
                    ((LitePushConsumer) client).subscribeLite(q.get("liteTopic"), offsetOption(q));
                }
            }
            case "unsubscribe" -> {
                if (client instanceof LiteSimpleConsumer simple) {
                    simple.unsubscribeLite(q.get("liteTopic"));
                } else {
                    ((LitePushConsumer) client).unsubscribeLite(q.get("liteTopic"));
                }
            }
            case "verdict" -> verdicts.remove(q.get("ref")).complete(Boolean.parseBoolean(q.get("ok")));
            case "close" -> client.close();
            default -> throw new IllegalArgumentException("unknown operation " + q.get("op"));
        }
        return Map.of();
    }

    private static OffsetOption offsetOption(Map<String, String> q) {
        long at = Long.parseLong(q.getOrDefault("at", "0"));
        return switch (q.getOrDefault("from", "")) {
            case "last" -> OffsetOption.LAST_OFFSET;
            case "min" -> OffsetOption.MIN_OFFSET;
            case "max" -> OffsetOption.MAX_OFFSET;
            case "offset" -> OffsetOption.ofOffset(at);
            case "tail" -> OffsetOption.ofTailN(at);
            case "timestamp" -> OffsetOption.ofTimestamp(at);
            default -> null;
        };
    }

    private Closeable start(String name, Map<String, String> q) throws ClientException {
        ClientConfigurationBuilder config = ClientConfiguration.newBuilder()
                .setEndpoints(q.get("endpoint")).setRequestTimeout(Duration.ofSeconds(10));
        if (q.containsKey("key")) {
            config.setCredentialProvider(new StaticSessionCredentialsProvider(q.get("key"), q.get("secret")));
        }
        Map<String, FilterExpression> filters = Map.of(q.get("topic"), q.containsKey("sql")
                ? new FilterExpression(q.get("sql"), FilterExpressionType.SQL92)
                : new FilterExpression(q.getOrDefault("tags", "*")));
        MessageListener listener = m -> ask(name, m) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
        return switch (q.get("op")) {
            case "producer" -> sdk.newProducerBuilder().setClientConfiguration(config.build()).setTopics(q.get("topic"))
                    .setTransactionChecker(m -> ask(name, m) ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK).build();
            case "simple" -> sdk.newSimpleConsumerBuilder().setClientConfiguration(config.build()).setConsumerGroup(q.get("group"))
                    .setSubscriptionExpressions(filters).setAwaitDuration(Duration.ofSeconds(5)).build();
            case "lite-simple" -> sdk.newLiteSimpleConsumerBuilder().setClientConfiguration(config.build()).setConsumerGroup(q.get("group"))
                    .bindTopic(q.get("topic")).setAwaitDuration(Duration.ofSeconds(5)).build();
            case "lite-push" -> sdk.newLitePushConsumerBuilder().setClientConfiguration(config.build()).setConsumerGroup(q.get("group"))
                    .bindTopic(q.get("topic")).setMessageListener(listener).build();
            default -> sdk.newPushConsumerBuilder().setClientConfiguration(config.build()).setConsumerGroup(q.get("group"))
                    .setSubscriptionExpressions(filters).setMessageListener(listener).build();
        };
    }

    private SendReceipt send(Producer producer, Map<String, String> q) throws ClientException {
        MessageBuilder m = sdk.newMessageBuilder().setTopic(q.get("topic")).setBody(q.get("body").getBytes(UTF_8));
        Optional.ofNullable(q.get("tag")).ifPresent(m::setTag);
        Optional.ofNullable(q.get("keys")).ifPresent(keys -> m.setKeys(keys.split(" ")));
        Optional.ofNullable(q.get("n")).ifPresent(n -> m.addProperty("n", n));
        Optional.ofNullable(q.get("messageGroup")).ifPresent(m::setMessageGroup);
        Optional.ofNullable(q.get("liteTopic")).ifPresent(m::setLiteTopic);
        Optional.ofNullable(q.get("due")).map(Long::valueOf).ifPresent(m::setDeliveryTimestamp);
        Optional.ofNullable(q.get("priority")).map(Integer::valueOf).ifPresent(m::setPriority);
        if (!q.containsKey("transaction")) {
            return producer.send(m.build());
        }
        Transaction transaction = producer.beginTransaction();
        transactions.put(q.get("transaction"), transaction);
        return producer.send(m.build(), transaction);
    }
}
