package io.github.pocketmq;

import io.github.pocketmq.internal.ClientGuard;
import java.io.UnsupportedEncodingException;
import java.net.URLEncoder;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.locks.ReentrantLock;
import java.util.logging.Logger;

/**
 * A running RocketMQ-compatible server on free loopback ports. Its methods throw {@link PocketMQException}.
 * A wait without a timeout lasts 45 s, and ends earlier if it cannot succeed.
 */
public final class PocketMQ implements AutoCloseable {
    private static final Map<String, Object> NONE = Collections.emptyMap();

    /** Held during a test, so that parallel tests do not reset each other's server. */
    final ReentrantLock inUse = new ReentrantLock();
    /** The chaos setting for all tests, or "". */
    volatile String generalChaos;
    /** The test's last chaos setting other than off, or null. */
    volatile String usedChaos;
    /** The current chaos setting. */
    volatile String chaos;
    /** The topics at the end of the last test. */
    volatile Set<String> topicsOfLastTest = Collections.emptySet();
    /** The strict switch at the start, or "". */
    final String strict;
    /** The warnings that are not printed yet. It guards itself and collected. */
    private final List<String> unshown = new ArrayList<>();
    /** The number of the server's warnings since the reset that have entered unshown. */
    private int collected;
    private final List<String> flags;
    private volatile Server server;

    /** The flags override the two switches. */
    PocketMQ(List<String> flags, String strict, String generalChaos) {
        this.flags = flags;
        this.strict = strict;
        this.generalChaos = generalChaos;
        server = new Server(flags, strict, generalChaos, Collections.emptyMap());
        ClientGuard.allow(namesrv());
        chaos = (String) get("chaos").get("setting");
    }

    /**
     * Starts a server. The flags are added to those of {@code pocketmq serve}. The defaults of -strict and -chaos are the
     * system properties {@code pocketmq.strict} and {@code pocketmq.chaos}, or else the environment variables
     * {@code POCKETMQ_STRICT} and {@code POCKETMQ_CHAOS}, or else those properties in junit-platform.properties.
     */
    public static PocketMQ start(String... flags) {
        PocketMQ mq = new PocketMQ(Arrays.asList(flags.clone()), Switches.get("strict"), Switches.get("chaos"));
        if (!mq.chaos.equals("off")) {
            System.err.println("PocketMQ starts with the chaos setting " + mq.chaos);
        }
        return mq;
    }

    /** Throws if the start has missed a strict switch. */
    void requireStrict(String wanted) {
        if (!wanted.equals(strict) && !wanted.matches("(?i)|0|f|false") && flags.stream().noneMatch(flag -> flag.matches("--?strict(=.*)?"))) {
            throw new PocketMQException("pocketmq.strict=" + wanted + ": this server starts without the launcher's configuration parameters; "
                    + "use -Dpocketmq.strict=true or POCKETMQ_STRICT=true", null);
        }
    }

    /** Stops the server and deletes its data. */
    @Override
    public void close() {
        server.close();
    }

    /** Returns the host:port for remoting clients, such as rocketmq-client. */
    public String namesrv() {
        return server.addresses.get("namesrv");
    }

    /** Returns the host:port for gRPC clients, such as rocketmq-client-java. */
    public String grpc() {
        return server.addresses.get("grpc");
    }

    /** Returns the URL of the web console. */
    public String url() {
        return "http://" + server.addresses.get("http");
    }

    /** Returns the last 1,000 log lines since the reset. */
    public String log() {
        return server.log(1000);
    }

    /** Returns what clients have done since the reset that would fail at a default Apache RocketMQ. */
    public List<String> warnings() {
        List<String> texts = new ArrayList<>();
        ((List<?>) get("warnings").get("warnings")).forEach(text -> texts.add((String) text));
        return texts;
    }

    private void collectWarnings() {
        synchronized (unshown) {
            try {
                List<String> texts = warnings();
                texts.stream().skip(collected).forEach(unshown::add);
                collected = texts.size();
            } catch (PocketMQException e) {
                System.err.println("PocketMQ's warnings are unknown: the server does not respond");
            }
        }
    }

    /** Returns the warnings since the last call, also those that a reset has cleared. */
    List<String> takeWarnings() {
        synchronized (unshown) {
            collectWarnings();
            List<String> texts = new ArrayList<>(unshown);
            unshown.clear();
            return texts;
        }
    }

    /**
     * Removes all messages, topics, groups and faults, and replaces a server that has crashed. Remoting clients
     * that run in this JVM continue at once: their consumers get empty topics. It throws if the server refuses, as with -dir.
     */
    public void reset() {
        reset(Collections.emptyList());
    }

    void reset(List<ClassSetup> setups) {
        collectWarnings();
        RemotingClients clients = new RemotingClients(namesrv());
        clients.dropQueues(); // so that a handler that is still running reports no result
        try {
            server.request("reset", NONE, Duration.ZERO);
        } catch (PocketMQException e) {
            if (e.getCause() == null) { // the server has responded
                throw e;
            }
            server.close();
            server = new Server(flags, strict, "", server.addresses);
            server.request("reset", NONE, Duration.ZERO); // it refuses if it has kept data
            setChaos(chaos);
        }
        synchronized (unshown) {
            collected = 0;
        }
        server.clearLog();
        clients.failRequests();
        setups.forEach(setup -> setup.repeat(this));
        Set<String> existing = topics();
        for (String topic : clients.topics()) {
            if (!existing.contains(topic)) {
                request("topics/" + escape(topic) + "/create", NONE, null);
            }
        }
        clients.dropQueues();
        clients.refresh(true);
    }

    private Set<String> topics() {
        Set<String> names = new TreeSet<>();
        ((List<?>) get("overview").get("topics")).forEach(topic -> names.add((String) ((Map<?, ?>) topic).get("name")));
        return names;
    }

    Set<String> topicsIfRunning() {
        try {
            return topics();
        } catch (PocketMQException e) { // a test may end the server
            return new TreeSet<>();
        }
    }

    /** Sends a message and returns its ID. It creates a missing topic. */
    public String publish(Message message) {
        return (String) post("topics/" + escape(message.topic()) + "/messages", message.fields).get("id");
    }

    public String publish(String topic, String body) {
        return publish(Message.of(topic, body));
    }

    /** Returns what a topic holds now, oldest first. It affects no consumer group. */
    public List<Message> messages(String topic) {
        return waitMessages(topic, 0);
    }

    /** Waits until a topic holds at least count messages, and returns all. */
    public List<Message> waitMessages(String topic, int count) {
        return waitMessages(topic, count, null);
    }

    public List<Message> waitMessages(String topic, int count, Duration timeout) {
        return list("topics/" + escape(topic) + "/all-messages?atLeast=" + count, timeout);
    }

    /** Waits until a consumer group has finished every message and has no pending retry. */
    public void waitConsumed(String group) {
        waitConsumed(group, null);
    }

    public void waitConsumed(String group, Duration timeout) {
        refreshClients();
        request("groups/" + escape(group) + "/consumed", null, timeout);
    }

    /** Returns a consumer group's dead letters, oldest first. */
    public List<Message> deadLetters(String group) {
        return list("groups/" + escape(group) + "/all-dead-letters", null);
    }

    /** Lets time pass for delays, retries, transaction checks and invisible times. */
    public void fastForward(Duration duration) {
        refreshClients();
        post("fast-forward", fields("duration", format(duration)));
    }

    /** Creates a topic, or changes its number of queues. */
    public void createTopic(String topic, int queues) {
        post("topics/" + escape(topic) + "/create", fields("queues", queues));
        refreshClients();
    }

    /** Creates the parent of lite topics. A name expires after that long without a message, or with zero never. */
    public void createLiteParent(String topic, Duration expiration) {
        String after = expiration.isZero() ? "never" : format(expiration);
        post("topics/" + escape(topic) + "/create", fields("type", "LITE", "liteExpiration", after));
        refreshClients();
    }

    /** Deletes a topic with its messages and offsets. */
    public void deleteTopic(String topic) {
        post("topics/" + escape(topic) + "/delete", NONE);
    }

    /** Creates a consumer group or replaces its settings, which apply to gRPC consumers that start later. */
    public void createGroup(String group, boolean fifo, int maxRetries) {
        post("groups/" + escape(group) + "/create", fields("fifo", fifo, "maxRetries", maxRetries));
    }

    /** As {@link #createGroup}, for a FIFO group that consumes the lite topics of a parent. */
    public void createLiteGroup(String group, String parent, int maxRetries) {
        post("groups/" + escape(group) + "/create", fields("fifo", true, "maxRetries", maxRetries, "lite", fields("parent", parent)));
    }

    /** Deletes a consumer group with its offsets and retries. */
    public void deleteGroup(String group) {
        post("groups/" + escape(group) + "/delete", NONE);
    }

    /** Fails every send to a topic with this error, until the fault is closed. */
    public Fault failSends(String topic, String error) {
        return injectFault(fields("request", "send", "topic", topic, "error", error));
    }

    /** Injects a request fault with the fields of the API's FaultRequest, such as request, times and drop. */
    public Fault injectFault(Map<String, ?> fault) {
        return new Fault("faults/" + post("faults", fault).get("id"));
    }

    /**
     * Injects duplicates and other faults, and returns the setting with its seed. {@link Chaos#value} describes the
     * setting. A reset keeps it.
     */
    public String setChaos(String setting) {
        if (setting.matches("random(:.*)?") && !generalChaos.isEmpty()) {
            String kinds = setting.substring("random".length());
            setting = kinds.isEmpty() || generalChaos.equals("off") ? generalChaos : generalChaos.split(":", 2)[0] + kinds;
        }
        chaos = (String) post("chaos", fields("setting", setting)).get("setting");
        if (!chaos.equals("off")) {
            usedChaos = chaos;
        }
        return chaos;
    }

    /** Returns what chaos has done since the reset, oldest first, each as "kind: sentence". */
    public List<String> chaosFaults() {
        List<String> texts = new ArrayList<>();
        for (Object fault : (List<?>) get("chaos").get("faults")) {
            texts.add(((Map<?, ?>) fault).get("kind") + ": " + ((Map<?, ?>) fault).get("text"));
        }
        return texts;
    }

    /** Explains those faults in lines, first the ones that have reached the application. It is "" without any. */
    public String chaosReport() {
        return (String) get("chaos").getOrDefault("report", "");
    }

    /** Stops broker 0 of the first group as in a crash. It keeps its messages. */
    public void killBroker() {
        post("brokers/" + escape(server.broker) + "/0/kill", NONE);
        new RemotingClients(namesrv()).failRequests();
    }

    /** Starts the broker again. */
    public void restartBroker() {
        post("brokers/" + escape(server.broker) + "/0/restart", NONE);
        refreshClients();
    }

    /** Cuts the connections between two nodes. "*" and "broker-a" isolate the broker. */
    public void cutLink(String a, String b) {
        post("links/cut", fields("from", a, "to", b));
    }

    /** Removes all link faults. */
    public void healLinks() {
        post("links/heal-all", NONE);
    }

    /** Calls any GET route below /api/. The server describes them at /openapi.yaml. */
    public Map<String, Object> get(String path) {
        return request(path, null, null);
    }

    /** Calls any POST route below /api/. */
    public Map<String, Object> post(String path, Map<String, ?> body) {
        Map<String, Object> result = request(path, body, null);
        ClassSetup.note(this, path, body);
        return result;
    }

    private void refreshClients() {
        new RemotingClients(namesrv()).refresh(false);
    }

    private Map<String, Object> request(String path, Map<String, ?> body, Duration timeout) {
        String query = timeout == null ? "" : (path.contains("?") ? "&" : "?") + "timeout=" + format(timeout);
        Map<String, Object> result = server.request(path + query, body, timeout == null ? Duration.ZERO : timeout);
        if (result.containsKey("warning")) {
            Logger.getLogger(PocketMQ.class.getName()).warning(result.get("warning").toString());
        }
        return result;
    }

    private List<Message> list(String path, Duration timeout) {
        List<Message> messages = new ArrayList<>();
        for (Object item : (List<?>) request(path, null, timeout).get("messages")) {
            Map<?, ?> fields = (Map<?, ?>) item;
            messages.add(new Message((String) fields.get("topic"), fields));
        }
        return messages;
    }

    private static Map<String, Object> fields(Object... pairs) {
        Map<String, Object> map = new LinkedHashMap<>();
        for (int i = 0; i < pairs.length; i += 2) {
            map.put((String) pairs[i], pairs[i + 1]);
        }
        return map;
    }

    static String format(Duration duration) {
        return duration.toMillis() + "ms";
    }

    private static String escape(String name) {
        try {
            return URLEncoder.encode(name, "UTF-8").replace("+", "%20");
        } catch (UnsupportedEncodingException e) {
            throw new AssertionError(e);
        }
    }

    /** An injected request fault. */
    public final class Fault implements AutoCloseable {
        private final String path;
        private Long finalHits;

        private Fault(String path) {
            this.path = path;
        }

        /** Returns the number of requests that it has acted on. */
        public long hits() {
            return finalHits != null ? finalHits : (Long) get(path).get("hits");
        }

        /** Waits until it has acted on at least that many requests. */
        public void waitHits(int hits) {
            get(path + "?atLeast=" + hits);
        }

        /** Ends the fault. */
        @Override
        public void close() {
            if (finalHits == null) {
                finalHits = (Long) post(path + "/remove", NONE).get("hits");
            }
        }
    }
}
