import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.testcontainers.DockerClientFactory;
import org.testcontainers.containers.Container;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.utility.MountableFile;

/** Starts the image as test suites start Apache RocketMQ's, and uses it with the official client. .ci/container runs it. */
public final class Fixtures {
    private static final String IMAGE = "pocketmq:latest";
    private static final String HOME = "/home/rocketmq/rocketmq-5.3.1";

    private static long began;

    private Fixtures() {}

    private interface Fixture {
        void run() throws Exception;
    }

    public static void main(String[] args) {
        try {
            DockerClientFactory.instance().client();
            run("the class of docs/install.md, in a cold JVM", Fixtures::onePort);
            run("Testcontainers, one container", Fixtures::oneContainer);
            run("Testcontainers, two containers", Fixtures::twoContainers);
            run("compose, two brokers", Fixtures::twoBrokers);
            run("compose, absolute paths", Fixtures::absolutePaths);
            run("Testcontainers, Apache's quick start", Fixtures::quickStart);
            run("Testcontainers, mounted files for TLS and accounts", Fixtures::mountedFiles);
            run("Testcontainers, no command", Fixtures::noCommand);
            run("compose, a setup script", Fixtures::setupScript);
        } catch (Exception | AssertionError e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0); // the client leaves threads behind
    }

    private static void run(String name, Fixture fixture) throws Exception {
        System.out.println("== " + name);
        began = System.nanoTime();
        fixture.run();
    }

    private static void onePort() throws Exception {
        try (PocketMQContainer mq = new PocketMQContainer()) {
            mq.start();
            check(mq.address().matches("[0-9.]+:[0-9]+"), "Go's client needs an IP address, got " + mq.address());
            exchange(mq.address(), "orders", 1);
        }
    }

    /** The broker learns its published port after the start. */
    private static void oneContainer() throws Exception {
        try (GenericContainer<?> mq = new GenericContainer<>(IMAGE)) {
            mq.withExposedPorts(9876, 10909, 10911, 10912).withCommand("sh", "-c", "./mqnamesrv &\n./mqbroker -n localhost:9876").start();
            List<String> updates = new ArrayList<>();
            for (String setting : List.of("brokerName -v broker-a", "brokerIP1 -v " + mq.getHost(), "listenPort -v " + mq.getMappedPort(10911),
                    "autoCreateTopicEnable -v true", "brokerPermission -v 6")) {
                updates.add("./mqadmin updateBrokerConfig -b localhost:10911 -k " + setting);
            }
            exec(mq, String.join(" && ", updates));
            exchange(mq.getHost() + ":" + mq.getMappedPort(9876), "created-by-a-send", 1);

            check(exec(mq, "sh mqadmin updateTopic -n localhost:9876 -t orders -c DefaultCluster").contains("success"), "updateTopic");
            String route = exec(mq, "sh mqadmin topicRoute -n localhost:9876 -t orders");
            check(route.contains('"' + mq.getHost() + ":" + mq.getMappedPort(10911) + '"'), route);
            exec(mq, "sh mqadmin deleteTopic -n localhost:9876 -t orders");
            check(!exec(mq, "sh mqadmin topicList -n localhost:9876").contains("orders"), "deleteTopic");
            check(mq.getLogs().contains("boot success"), mq.getLogs());
        }
    }

    /** The broker advertises loopback, and its port keeps its number. */
    private static void twoContainers() throws Exception {
        try (Network network = Network.newNetwork();
                GenericContainer<?> names = new GenericContainer<>(IMAGE);
                GenericContainer<?> broker = new GenericContainer<>(IMAGE)) {
            names.withNetwork(network).withNetworkAliases("namesrv").withExposedPorts(9876).withCommand("sh mqnamesrv")
                    .waitingFor(Wait.forLogMessage(".*Name Server boot success\\..*", 1)).start();
            exec(names, "sh mqadmin clusterList -n localhost:9876");
            broker.setPortBindings(List.of("10911:10911"));
            broker.withNetwork(network).withEnv("NAMESRV_ADDR", "namesrv:9876").withEnv("POCKETMQ_STRICT", "true").withEnv("POCKETMQ_CHAOS", "7:duplicate")
                    .withCommand("sh", "-c", "echo brokerIP1=127.0.0.1 >/tmp/broker.conf && sh mqbroker -c /tmp/broker.conf")
                    .waitingFor(Wait.forLogMessage(".*The broker\\[broker-a.*boot success.*", 1)).start();
            exchange(names.getHost() + ":" + names.getMappedPort(9876), "orders", 2);
            String settings = exec(broker, "pocketmq broker config broker-a");
            check(settings.matches("(?s).*enablePropertyFilter +false.*"), "not in strict mode: " + settings);
        }
    }

    private static void twoBrokers() throws Exception {
        try {
            compose("two-brokers", "up", "-d");
            compose("two-brokers", "exec", "-T", "namesrv", "sh", "-c", "until sh mqadmin clusterList | grep -c broker- | grep -q 2; do sleep 0.05; done");
            compose("two-brokers", "exec", "-T", "broker-a", "sh", "mqadmin", "updateTopic", "-c", "DefaultCluster", "-t", "orders");
            Set<String> brokers = exchange("127.0.0.1:9876", "orders", 1);
            check(brokers.equals(Set.of("broker-a", "broker-b")), "brokers of the topic: " + brokers);
            exchangeOverGrpc(8081);

            compose("two-brokers", "down");
            compose("two-brokers", "up", "-d");
            compose("two-brokers", "exec", "-T", "namesrv", "sh", "-c", "until pocketmq consume orders 2>/dev/null | grep -q hello; do sleep 0.05; done");
        } finally {
            compose("two-brokers", "down", "--volumes");
        }
    }

    private static void absolutePaths() throws Exception {
        try {
            compose("absolute-paths", "up", "-d");
            compose("absolute-paths", "exec", "-T", "broker", "bash", "-c", "until (</dev/tcp/localhost/8081) 2>/dev/null; do sleep 0.05; done");
            // The name server may have started after the broker's first attempt to register.
            compose("absolute-paths", "exec", "-T", "namesrv", "sh", "-c", "until sh mqadmin clusterList | grep -q broker-; do sleep 0.05; done");
            exchange("127.0.0.1:9876", "orders", 1);
            exchangeOverGrpc(8081);
        } finally {
            compose("absolute-paths", "down", "--volumes");
        }
    }

    /** The broker reads the copied file without -c, and its proxy has the log. */
    private static void quickStart() throws Exception {
        try (GenericContainer<?> mq = new GenericContainer<>(IMAGE)) {
            mq.setPortBindings(List.of("9876:9876", "10911:10911", "8080:8080"));
            mq.withEnv("NAMESRV_ADDR", "localhost:9876")
                    .withCopyToContainer(Transferable.of("brokerIP1=127.0.0.1\nnamesrvAddr=elsewhere:9876\n"), HOME + "/conf/broker.conf")
                    .withCopyToContainer(Transferable.of("\ufeff{\"grpcServerPort\": \"8082\", // not 8081\n}"), HOME + "/conf/rmq-proxy.json")
                    .withCommand("sh", "-c", "sh mqbroker --enable-proxy & exec sh mqnamesrv")
                    .waitingFor(Wait.forLogMessage(".*startup successfully, on port 8082.*", 1)).start();
            check(!exec(mq, "readlink " + HOME).startsWith("/"), "some engines copy no file through an absolute link");
            check(exec(mq, "tail /home/rocketmq/logs/rocketmqlogs/proxy.log").contains("127.0.0.1:10911] boot success"), "proxy.log");
            exchange("127.0.0.1:9876", "orders", 1);
            exchangeOverGrpc(8080);
            exec(mq, "sh mqshutdown broker");
            exec(mq, "timeout 10 sh -c 'while sh mqadmin clusterList | grep -q broker-a; do sleep 0.05; done'");
        }
    }

    /** TLS is set up as in Apache's guide, with an encrypted key at the default path. */
    private static void mountedFiles() throws Exception {
        String tls = String.join("\n", "tls.test.mode.enable=false", "tls.server.need.client.auth=require", "tls.server.authClient=true",
                "tls.server.certPath=/tls/cert.pem", "tls.server.keyPath=/tls/rc4.key", "tls.server.keyPassword=123456",
                "tls.server.trustCertPath=/tls/cert.pem",
                "tls.client.certPath=/tls/cert.pem", "tls.client.keyPath=/tls/aes.key", "tls.client.keyPassword=123456");
        String accounts = "accounts:\n- {accessKey: rocketmq2, secretKey: '12345678', admin: true}\n";
        try (GenericContainer<?> mq = new GenericContainer<>(IMAGE)) {
            mq.withEnv("JAVA_OPT", "-Xmx256m -Dtls.enable=true")
                    .withCopyToContainer(MountableFile.forHostPath("tls", 0755), "/tls")
                    .withCopyToContainer(Transferable.of(tls), "/etc/rocketmq/tls.properties")
                    .withCopyToContainer(Transferable.of(accounts), HOME + "/conf/plain_acl.yml")
                    .withCopyToContainer(Transferable.of("aclEnable=true"), HOME + "/conf/broker.conf")
                    .withCopyToContainer(Transferable.of("exit 1"), HOME + "/bin/runbroker.sh")
                    .withCommand("sh", "-c", "sh mqnamesrv & exec sh mqbroker -c ../conf/broker.conf")
                    .waitingFor(Wait.forLogMessage(".*boot success.*", 2)).start();
            exec(mq, "sh mqadmin updateTopic -c DefaultCluster -t orders"); // with the image's tools.yml
            mq.copyFileToContainer(Transferable.of("accessKey: rocketmq2\nsecretKey: 12345678 # for tests\n"), HOME + "/conf/tools.yml");
            exec(mq, "sh mqadmin updateTopic -c DefaultCluster -t orders");
            for (String ignored : List.of("JAVA_OPT: ignoring -Xmx256m", "bin/runbroker.sh", "ignoring tls.client.certPath")) {
                check(mq.getLogs().contains(ignored), mq.getLogs());
            }
        }
    }

    private static void noCommand() throws Exception {
        try (GenericContainer<?> mq = new GenericContainer<>(IMAGE)) {
            mq.withEnv("NAMESRV_ADDR", "namesrv:9876").waitingFor(Wait.forLogMessage("grpc .* ready\\n", 1)).start();
            check(mq.getLogs().matches("(?s).*ignoring NAMESRV_ADDR.*sh mqbroker.*"), mq.getLogs());
        }
    }

    private static void setupScript() throws Exception {
        try {
            compose("setup-script", "up", "-d");
            compose("setup-script", "exec", "-T", "broker", "sh", "/fixture.sh");
            compose("setup-script", "exec", "-T", "namesrv", "sh", "mqadmin", "updateTopic", "-n", "namesrv:9876", "-b", "broker:10911", "-t", "orders");
            compose("setup-script", "exec", "-T", "namesrv", "sh", "mqadmin", "updateSubGroup", "-b", "broker:10911", "-g", "billing", "-m", "false");
            exchange("127.0.0.1:9876", "orders", 1);
            exchangeOverGrpc(8080);
        } finally {
            compose("setup-script", "down", "--volumes");
        }
    }

    /** Sends one message, and expects it that many times. Returns the brokers of the topic. */
    private static Set<String> exchange(String nameServer, String topic, int deliveries) throws Exception {
        long ready = System.nanoTime();
        DefaultMQProducer producer = new DefaultMQProducer("shop");
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("billing");
        BlockingQueue<String> bodies = new LinkedBlockingQueue<>();
        try {
            producer.setNamesrvAddr(nameServer);
            producer.start();
            producer.send(new Message(topic, "hello".getBytes(StandardCharsets.UTF_8)));
            long sent = System.nanoTime();
            consumer.setNamesrvAddr(nameServer);
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(topic, "*");
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                messages.forEach(m -> bodies.add(new String(m.getBody(), StandardCharsets.UTF_8)));
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();
            for (int i = 1; i <= deliveries; i++) {
                check("hello".equals(bodies.poll(60, TimeUnit.SECONDS)), "delivery " + i + " is missing");
                if (i == 1) {
                    System.out.printf("set up after %.1f s, sent after %.1f s, consumed after %.1f s%n",
                            (ready - began) / 1e9, (sent - began) / 1e9, (System.nanoTime() - began) / 1e9);
                }
            }
            Set<String> brokers = new TreeSet<>();
            for (MessageQueue queue : producer.fetchPublishMessageQueues(topic)) {
                brokers.add(queue.getBrokerName());
            }
            return brokers;
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }

    /** Uses the Go SDK's test, which .ci/container has built. */
    private static void exchangeOverGrpc(int port) throws IOException, InterruptedException {
        ProcessBuilder test = new ProcessBuilder("../grpc.test", "--test.run=RunningEndpoint", "-endpoint", "127.0.0.1:" + port);
        check(test.inheritIO().start().waitFor() == 0, "the gRPC client failed");
    }

    private static String exec(GenericContainer<?> container, String script) throws IOException, InterruptedException {
        Container.ExecResult result = container.execInContainer("/bin/sh", "-c", script);
        check(result.getExitCode() == 0, script + ": " + result);
        return result.getStdout();
    }

    private static void compose(String name, String... args) throws IOException, InterruptedException {
        List<String> command = new ArrayList<>(List.of("timeout", "60", "docker-compose", "--progress", "quiet", "-p", name, "-f", name + ".yaml"));
        command.addAll(List.of(args));
        check(new ProcessBuilder(command).inheritIO().start().waitFor() == 0, command + " failed");
    }

    private static void check(boolean ok, String text) {
        if (!ok) {
            throw new AssertionError(text);
        }
    }
}
