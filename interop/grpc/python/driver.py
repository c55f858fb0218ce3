"""Drives the Python SDK. driver_test.go describes the requests."""

import itertools
import os
import sys
import threading
from concurrent.futures import Future
from urllib.parse import parse_qsl, urlencode

from rocketmq import (
    ClientConfiguration,
    ConsumeResult,
    Credentials,
    FilterExpression,
    LitePushConsumer,
    LiteSimpleConsumer,
    Message,
    MessageListener,
    Producer,
    PushConsumer,
    SimpleConsumer,
    Transaction,
    TransactionChecker,
    TransactionResolution,
)
from rocketmq.grpc_protocol import FilterType

Fields = dict[str, str]

producers: dict[str, Producer] = {}
simples: dict[str, SimpleConsumer] = {}
pushes: dict[str, PushConsumer] = {}
lites: dict[str, LitePushConsumer | LiteSimpleConsumer] = {}
transactions: dict[str, Transaction] = {}
received: dict[str, Message] = {}
verdicts: dict[str, Future[bool]] = {}
refs = itertools.count()
output = threading.Lock()


def write(fields: Fields) -> None:
    with output:
        print(urlencode(fields), flush=True)


def report(client: str, ref: str, m: Message) -> None:
    write(
        {
            "client": client,
            "ref": ref,
            "messageId": m.message_id,
            "body": m.body.decode(),
            "tag": m.tag or "",
            "keys": " ".join(sorted(m.keys)),
            "messageGroup": m.message_group or "",
            "liteTopic": m.lite_topic or "",
            "n": m.properties.get("n", ""),
            "attempt": str(m.delivery_attempt),
        }
    )


def ask(client: str, m: Message) -> bool:
    ref, verdict = str(next(refs)), Future[bool]()
    verdicts[ref] = verdict
    report(client, ref, m)
    return verdict.result()


class Callbacks(MessageListener, TransactionChecker):
    def __init__(self, client: str) -> None:
        self.client = client

    def consume(self, message: Message) -> ConsumeResult:
        return ConsumeResult.SUCCESS if ask(self.client, message) else ConsumeResult.FAILURE

    def check(self, message: Message) -> TransactionResolution:
        return TransactionResolution.COMMIT if ask(self.client, message) else TransactionResolution.ROLLBACK


def start(q: Fields) -> None:
    name = q["client"]
    config = ClientConfiguration(q["endpoint"], Credentials(q.get("key"), q.get("secret")), request_timeout=10)
    expression = FilterExpression(q["sql"], FilterType.SQL) if "sql" in q else FilterExpression(q.get("tags", "*"))
    if q["op"] == "producer":
        producers[name] = Producer(config, [q["topic"]], Callbacks(name))
        producers[name].startup()
    elif q["op"] == "simple":
        simples[name] = SimpleConsumer(config, q["group"], {q["topic"]: expression}, await_duration=5)
        simples[name].startup()
    elif q["op"] == "lite-simple":
        simples[name] = lites[name] = LiteSimpleConsumer(q["topic"], config, q["group"], await_duration=5)
        simples[name].startup()
    elif q["op"] == "lite-push":
        pushes[name] = lites[name] = LitePushConsumer(config, q["group"], q["topic"], Callbacks(name))
        pushes[name].startup()
    else:
        pushes[name] = PushConsumer(config, q["group"], Callbacks(name), {q["topic"]: expression})
        pushes[name].startup()


def send(producer: Producer, q: Fields) -> Fields:
    m = Message()
    m.topic, m.body = q["topic"], q["body"].encode()
    if "tag" in q:
        m.tag = q["tag"]
    for key in q.get("keys", "").split():
        m.keys = key
    if "n" in q:
        m.add_property("n", q["n"])
    if "messageGroup" in q:
        m.message_group = q["messageGroup"]
    if "liteTopic" in q:
        m.lite_topic = q["liteTopic"]
    if "due" in q:
        m.delivery_timestamp = int(q["due"]) // 1000
    if "priority" in q:
        m.priority = int(q["priority"])
    transaction = None
    if "transaction" in q:
        transaction = transactions[q["transaction"]] = producer.begin_transaction()
    receipt = producer.send(m, transaction)
    return {"messageId": receipt.message_id, "recallHandle": receipt.recall_handle or ""}


def perform(q: Fields) -> Fields:
    name = q["client"]
    match q["op"]:
        case "producer" | "simple" | "push" | "lite-simple" | "lite-push":
            start(q)
        case "send":
            return send(producers[name], q)
        case "recall":
            return {"messageId": producers[name].recall_message(q["topic"], q["recallHandle"])}
        case "commit":
            transactions[q["transaction"]].commit()
        case "rollback":
            transactions[q["transaction"]].rollback()
        case "receive":
            for m in simples[name].receive(int(q["max"]), int(q["seconds"])):
                ref = str(next(refs))
                received[ref] = m
                report(name, ref, m)
        case "ack":
            simples[name].ack(received[q["ref"]])
        case "change":
            simples[name].change_invisible_duration(received[q["ref"]], int(q["seconds"]))
        case "subscribe":
            lites[name].subscribe_lite(q["liteTopic"])  # type: ignore[no-untyped-call]
        case "unsubscribe":
            lites[name].unsubscribe_lite(q["liteTopic"])  # type: ignore[no-untyped-call]
        case "verdict":
            verdicts.pop(q["ref"]).set_result(q["ok"] == "true")
        case "close":
            (producers.get(name) or simples.get(name) or pushes[name]).shutdown()  # type: ignore[no-untyped-call]
        case op:
            raise ValueError(f"unknown operation {op}")
    return {}


def respond(q: Fields) -> None:
    try:
        write({"id": q["id"], **perform(q)})
    except Exception as e:
        write({"id": q["id"], "error": f"{type(e).__name__}: {e}"})


for line in sys.stdin:
    threading.Thread(target=respond, args=(dict(parse_qsl(line.strip())),)).start()
os._exit(0)  # the SDK's threads would keep the process running
