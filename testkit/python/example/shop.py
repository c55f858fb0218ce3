"""The application under test. It sends orders, and a consumer group bills them."""

import time
from datetime import timedelta

from rocketmq import (
    ClientConfiguration,
    ConsumeResult,
    Credentials,
    FilterExpression,
    Message,
    MessageListener,
    Producer,
    PushConsumer,
    TransactionChecker,
    TransactionResolution,
)
from rocketmq.v5.util import Misc

# The SDK would find its own address by connecting a UDP socket to a public one.
Misc._Misc__LOCAL_IP = "127.0.0.1"


def new_message(topic: str, body: str) -> Message:
    message = Message()
    message.topic = topic
    message.body = body.encode()
    return message


class Orders(TransactionChecker):
    def __init__(self, endpoint: str) -> None:
        config = ClientConfiguration(endpoint, Credentials())
        self.producer = Producer(config, ["orders", "reminders", "payments"], self)
        self.producer.startup()

    def place(self, body: str) -> None:
        self.producer.send(new_message("orders", body))

    def remind(self, body: str, delay: timedelta) -> None:
        message = new_message("reminders", body)
        message.delivery_timestamp = int(time.time() + delay.total_seconds())
        self.producer.send(message)

    def pay_and_crash(self, body: str) -> None:
        """Commits its own transaction, and never tells the broker."""
        self.producer.send(new_message("payments", body), self.producer.begin_transaction())

    def check(self, message: Message) -> TransactionResolution:
        return TransactionResolution.COMMIT

    def close(self) -> None:
        self.producer.shutdown()


class Billing(MessageListener):
    def __init__(self, endpoint: str) -> None:
        self.billed: list[bytes] = []
        config = ClientConfiguration(endpoint, Credentials())
        self.consumer = PushConsumer(config, "billing", self, {"orders": FilterExpression()})
        self.consumer.startup()

    def consume(self, message: Message) -> ConsumeResult:
        if message.body == b"bad":
            return ConsumeResult.FAILURE
        self.billed.append(message.body)
        return ConsumeResult.SUCCESS

    def close(self) -> None:
        self.consumer.shutdown()
