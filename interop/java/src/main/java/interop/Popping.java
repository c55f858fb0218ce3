package interop;

import static interop.Clients.check;
import static interop.Clients.equal;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.stream.Collectors;

import org.apache.rocketmq.client.consumer.AckCallback;
import org.apache.rocketmq.client.consumer.AckResult;
import org.apache.rocketmq.client.consumer.AckStatus;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.PopCallback;
import org.apache.rocketmq.client.consumer.PopResult;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.impl.MQClientAPIImpl;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.CommandCustomHeader;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.header.AckMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.ChangeInvisibleTimeRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.ExtraInfoUtil;
import org.apache.rocketmq.remoting.protocol.header.NotificationRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.NotificationResponseHeader;
import org.apache.rocketmq.remoting.protocol.header.PeekMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.PollingInfoRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.PollingInfoResponseHeader;
import org.apache.rocketmq.remoting.protocol.header.PopMessageRequestHeader;

/** POP and broker-side assignment. The first argument is the topic; the group is G_ and the topic. */
final class Popping {
    private final Clients clients;
    private final Map<String, Members> running = new ConcurrentHashMap<>();

    private static final class Members {
        final List<DefaultMQPushConsumer> consumers = new ArrayList<>();
        final Received got = new Received();
    }

    /** Has the name AVG, and fails unless the broker allocates. */
    private static final class AtTheBroker extends AllocateMessageQueueAveragely {
        @Override
        public List<MessageQueue> allocate(String group, String self, List<MessageQueue> queues, List<String> members) {
            throw new IllegalStateException("the client allocates");
        }
    }

    Popping(Clients clients) {
        this.clients = clients;
    }

    void addTo(Map<String, Main.Scenario> scenarios) {
        scenarios.put("assigned-start", this::start);
        scenarios.put("assigned-await", this::await);
        scenarios.put("assigned-stop", this::stop);
        scenarios.put("pop-calls", args -> calls(args[0], args[1]));
    }

    /** Starts two members. They always fail the body of the second argument; a third is an SQL filter. */
    private String start(String... args) throws Exception {
        Members members = new Members();
        running.put(args[0], members);
        for (int i = 0; i < 2; i++) {
            DefaultMQPushConsumer c = clients.push("G_" + args[0]);
            c.setClientRebalance(false);
            c.setAllocateMessageQueueStrategy(new AtTheBroker());
            c.subscribe(args[0], args.length > 2 ? MessageSelector.bySql(args[2]) : MessageSelector.byTag("*"));
            c.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
                members.got.add(msgs);
                boolean fails = Received.body(msgs.get(0)).equals(args[1]);
                return fails ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            members.consumers.add(c);
            c.start();
        }
        return "";
    }

    private String await(String... args) throws Exception {
        return describe(running.get(args[0]).got.await(Integer.parseInt(args[1])));
    }

    private String stop(String... args) {
        Members members = running.remove(args[0]);
        members.consumers.forEach(DefaultMQPushConsumer::shutdown);
        return describe(members.got.all());
    }

    /** Each body, with a p if it was popped and a quote for each failed delivery. */
    private static String describe(List<MessageExt> msgs) {
        return msgs.stream()
            .map(m -> Received.body(m) + (receipt(m) == null ? "" : "p") + "'".repeat(m.getReconsumeTimes()))
            .collect(Collectors.joining(" "));
    }

    private static String receipt(MessageExt m) {
        return m.getProperty(MessageConst.PROPERTY_POP_CK);
    }

    /** Makes every POP request by hand, at a topic whose one queue holds 0 to 5. */
    @SuppressWarnings("deprecation") // the only way to the client's API
    private String calls(String topic, String addr) throws Exception {
        DefaultMQProducer p = clients.started("P_" + topic);
        try {
            Calls c = new Calls(p.getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl(), addr, topic);
            equal("peek", "0 1", c.peek());
            check(c.hasMessages(), "no notification");
            List<MessageExt> got = c.pop(4, false);
            equal("pop", "0p 1p 2p 3p", describe(got));
            equal("ack", AckStatus.OK, c.ack(receipt(got.get(0))));
            equal("batch ack", AckStatus.OK, c.ackAll(List.of(receipt(got.get(1)), receipt(got.get(3)))));
            String longer = c.change(receipt(got.get(2)), 60_000);
            equal("ack of a replaced receipt", AckStatus.NO_EXIST, c.ack(receipt(got.get(2))));
            c.change(longer, 0);

            got = c.pop(2, true);
            equal("ordered pop", "2p' 4p", describe(got));
            equal("pop of a blocked queue", "", describe(c.pop(2, true)));
            equal("ordered ack", AckStatus.OK, c.ack(receipt(got.get(0))));
            equal("ack after a change", AckStatus.OK, c.ack(c.change(receipt(got.get(1)), 60_000)));
            got = c.pop(2, true);
            equal("last pop", "5p", describe(got));
            equal("last ack", AckStatus.OK, c.ackAll(List.of(receipt(got.get(0)))));
            check(!c.hasMessages(), "a notification without a message");
            equal("waiting pops", 0, c.waiting());
            return "";
        } finally {
            p.shutdown();
        }
    }

    private static final class Calls {
        private static final String BROKER = "broker-a";
        private final MQClientAPIImpl api;
        private final String addr;
        private final String topic;
        private final String group;

        Calls(MQClientAPIImpl api, String addr, String topic) {
            this.api = api;
            this.addr = addr;
            this.topic = topic;
            this.group = "G_" + topic.replace("%", "");
        }

        List<MessageExt> pop(int n, boolean ordered) throws Exception {
            PopMessageRequestHeader h = new PopMessageRequestHeader();
            h.setConsumerGroup(group);
            h.setTopic(topic);
            h.setQueueId(-1);
            h.setMaxMsgNums(n);
            h.setInvisibleTime(60_000);
            h.setOrder(ordered);
            CompletableFuture<PopResult> result = new CompletableFuture<>();
            api.popMessageAsync(BROKER, addr, h, Clients.PATIENCE_MS, new PopCallback() {
                @Override
                public void onSuccess(PopResult r) {
                    result.complete(r);
                }

                @Override
                public void onException(Throwable t) {
                    result.completeExceptionally(t);
                }
            });
            List<MessageExt> found = result.get().getMsgFoundList();
            return found == null ? List.of() : found;
        }

        AckStatus ack(String receipt) throws Exception {
            AckMessageRequestHeader h = new AckMessageRequestHeader();
            h.setConsumerGroup(group);
            h.setTopic(topic);
            h.setQueueId(0);
            h.setOffset(ExtraInfoUtil.getQueueOffset(ExtraInfoUtil.split(receipt)));
            h.setExtraInfo(receipt);
            Acked acked = new Acked();
            api.ackMessageAsync(addr, Clients.PATIENCE_MS, acked, h);
            return acked.get().getStatus();
        }

        AckStatus ackAll(List<String> receipts) throws Exception {
            Acked acked = new Acked();
            api.batchAckMessageAsync(addr, Clients.PATIENCE_MS, acked, topic, group, receipts);
            return acked.get().getStatus();
        }

        String change(String receipt, long invisible) throws Exception {
            ChangeInvisibleTimeRequestHeader h = new ChangeInvisibleTimeRequestHeader();
            h.setConsumerGroup(group);
            h.setTopic(topic);
            h.setQueueId(0);
            h.setOffset(ExtraInfoUtil.getQueueOffset(ExtraInfoUtil.split(receipt)));
            h.setExtraInfo(receipt);
            h.setInvisibleTime(invisible);
            Acked acked = new Acked();
            api.changeInvisibleTimeAsync(BROKER, addr, h, Clients.PATIENCE_MS, acked);
            equal("change", AckStatus.OK, acked.get().getStatus());
            return acked.get().getExtraInfo();
        }

        String peek() throws Exception {
            RemotingCommand r = invoke(RequestCode.PEEK_MESSAGE, new PeekMessageRequestHeader(), h -> {
                h.setConsumerGroup(group);
                h.setTopic(topic);
                h.setMaxMsgNums(2);
            });
            return describe(MessageDecoder.decodes(java.nio.ByteBuffer.wrap(r.getBody())));
        }

        boolean hasMessages() throws Exception {
            return invoke(RequestCode.NOTIFICATION, new NotificationRequestHeader(), h -> {
                h.setConsumerGroup(group);
                h.setTopic(topic);
                h.setPollTime(100);
            }).decodeCommandCustomHeader(NotificationResponseHeader.class).isHasMsg();
        }

        int waiting() throws Exception {
            return invoke(RequestCode.POLLING_INFO, new PollingInfoRequestHeader(), h -> {
                h.setConsumerGroup(group);
                h.setTopic(topic);
            }).decodeCommandCustomHeader(PollingInfoResponseHeader.class).getPollingNum();
        }

        private <H extends CommandCustomHeader> RemotingCommand invoke(int code, H header, Consumer<H> fill) throws Exception {
            fill.accept(header);
            RemotingCommand r = api.getRemotingClient().invokeSync(addr, RemotingCommand.createRequestCommand(code, header), Clients.PATIENCE_MS);
            equal("code of " + r, 0, r.getCode());
            return r;
        }
    }

    private static final class Acked extends CompletableFuture<AckResult> implements AckCallback {
        @Override
        public void onSuccess(AckResult r) {
            complete(r);
        }

        @Override
        public void onException(Throwable t) {
            completeExceptionally(t);
        }
    }
}
