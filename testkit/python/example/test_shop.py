"""The recipes of docs/testing.md. The fixture pocketmq needs no import or set-up."""

from collections.abc import Iterator
from contextlib import closing
from datetime import timedelta

import pytest
from pocketmq import PocketMQ
from shop import Billing, Orders


@pytest.fixture
def topics(pocketmq: PocketMQ) -> None:
    """Apache RocketMQ creates no topic for a gRPC client, and a topic takes one type of message."""
    pocketmq.create_topic("orders", type="NORMAL")
    pocketmq.create_topic("reminders", type="DELAY")
    pocketmq.create_topic("payments", type="TRANSACTION")


@pytest.fixture
def orders(pocketmq: PocketMQ, topics: None) -> Iterator[Orders]:
    with closing(Orders(pocketmq.grpc)) as orders:
        yield orders


@pytest.fixture
def billing(pocketmq: PocketMQ, topics: None) -> Iterator[Billing]:
    pocketmq.create_group("billing")
    with closing(Billing(pocketmq.grpc)) as billing:
        yield billing


def test_order_is_sent(pocketmq: PocketMQ, orders: Orders) -> None:
    orders.place("paid")
    assert pocketmq.wait_messages("orders", 1)[0].body == b"paid"


def test_order_is_billed(pocketmq: PocketMQ, billing: Billing) -> None:
    pocketmq.publish("orders", "paid")
    pocketmq.wait_consumed("billing")
    assert billing.billed == [b"paid"]


def test_bad_order_becomes_a_dead_letter(pocketmq: PocketMQ, billing: Billing) -> None:
    pocketmq.publish("orders", "bad")
    pocketmq.fast_forward(timedelta(hours=5))  # covers all 16 retries
    pocketmq.wait_consumed("billing")
    assert [m.body for m in pocketmq.dead_letters("billing")] == [b"bad"]


def test_reminder_is_delayed(pocketmq: PocketMQ, orders: Orders) -> None:
    orders.remind("remind", timedelta(minutes=30))
    pocketmq.fast_forward(timedelta(minutes=29))
    assert pocketmq.messages("reminders") == []
    pocketmq.fast_forward(timedelta(minutes=1))
    assert len(pocketmq.messages("reminders")) == 1


def test_a_check_commits_the_payment(pocketmq: PocketMQ, orders: Orders) -> None:
    orders.pay_and_crash("paid")
    assert pocketmq.messages("payments") == []
    pocketmq.fast_forward(timedelta(minutes=1))
    assert pocketmq.wait_messages("payments", 1)[0].body == b"paid"


def test_orders_survive_an_outage(pocketmq: PocketMQ, orders: Orders) -> None:
    orders.place("first")
    pocketmq.kill_broker()
    with pytest.raises(Exception, match=r"broker-a|orders"):
        orders.place("lost")
    pocketmq.restart_broker()
    orders.place("second")
    assert [m.body for m in pocketmq.messages("orders")] == [b"first", b"second"]


def test_a_refused_order_is_reported(pocketmq: PocketMQ, orders: Orders) -> None:
    with pocketmq.inject_fault("send", topic="orders", error="no space"), pytest.raises(Exception, match="no space"):
        orders.place("paid")
    assert pocketmq.messages("orders") == []
