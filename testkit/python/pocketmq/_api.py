"""The helpers of the test API."""

from __future__ import annotations

import base64
import contextlib
import sys
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any
from urllib.parse import quote, urlencode

from ._server import NoResponseError, PocketMQError, Server, switch

Duration = timedelta | float  # a number is in seconds


def _seconds(d: Duration) -> float:
    return d.total_seconds() if isinstance(d, timedelta) else d


def _duration(d: Duration | None) -> str | None:
    return None if d is None else f"{_seconds(d):.6f}s"


def _name(name: str) -> str:
    return quote(name, safe="")


def _given(fields: Mapping[str, object]) -> dict[str, object]:
    return {k: v for k, v in fields.items() if v is not None}


@dataclass(frozen=True)
class Message:
    """A stored message. A dead letter has its original topic."""

    topic: str
    body: bytes
    id: str
    tag: str | None
    keys: list[str]
    sharding_key: str | None
    properties: dict[str, str]
    retries: int


def _message(m: dict[str, Any]) -> Message:
    return Message(
        topic=m["topic"],
        body=base64.b64decode(m["bodyBase64"]) if m.get("bodyBase64") else m.get("body", "").encode(),
        id=m["id"],
        tag=m.get("tag") or None,
        keys=m.get("keys") or [],
        sharding_key=m.get("shardingKey") or None,
        properties=m.get("properties") or {},
        retries=m.get("retries", 0),
    )


class PocketMQ:
    """A running server on free loopback ports. Its methods raise PocketMQError.

    A wait without a timeout lasts 45 s, and ends earlier if it cannot succeed.
    """

    def __init__(self, *flags: str) -> None:
        """Starts a server. The flags are added to those of `pocketmq serve`.

        The defaults of -strict and -chaos are pytest's options, POCKETMQ_STRICT and POCKETMQ_CHAOS, or its settings.
        """
        self._flags = flags
        self._server = Server(flags, {})
        self._collected = 0  # the number of the server's warnings since the reset that have entered _unshown
        self._unshown: list[str] = []
        self._chaos: str = self.request("GET", "chaos")["setting"]
        self._strict = switch("strict")  # at the start
        self._general_chaos = switch("chaos")  # the setting for all tests, if any
        self._used_chaos = ""  # the test's last setting other than off
        if self._chaos != "off":
            print(f"pocketmq: the server starts with the chaos setting {self._chaos}", file=sys.stderr)

    def __enter__(self) -> PocketMQ:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the server and deletes its data."""
        self._server.close()

    @property
    def namesrv(self) -> str:
        """The host:port for remoting clients."""
        return self._server.addresses["namesrv"]

    @property
    def grpc(self) -> str:
        """The host:port for gRPC clients, such as rocketmq-python-client."""
        return self._server.addresses["grpc"]

    @property
    def url(self) -> str:
        """The URL of the web console."""
        return "http://" + self._server.addresses["http"]

    @property
    def pid(self) -> int:
        """The server's process ID."""
        return self._server.process.pid

    @property
    def log(self) -> str:
        """The last 1,000 log lines since the reset."""
        return "\n".join(list(self._server.log))

    @property
    def warnings(self) -> list[str]:
        """What clients have done since the reset that would fail at a default Apache RocketMQ."""
        return list(self.request("GET", "warnings")["warnings"])

    def _collect_warnings(self) -> None:
        with contextlib.suppress(PocketMQError):  # the test may have ended the server
            texts = self.warnings
            self._unshown += texts[self._collected :]
            self._collected = len(texts)

    def _take_warnings(self) -> list[str]:
        """Returns the warnings since the last call, also those that a reset has cleared."""
        self._collect_warnings()
        texts, self._unshown = self._unshown, []
        return texts

    def reset(self) -> None:
        """Removes all messages, topics, groups and faults. It replaces a server that has crashed.

        It raises if the server refuses, as it does with -dir.
        """
        self._collect_warnings()
        try:
            self._server.request("POST", "reset", None, 0)
        except NoResponseError:
            self._server.close()
            try:
                self._server = Server(self._flags, self._server.addresses)
            except PocketMQError:  # another program has taken a port
                self._server = Server(self._flags, {})
            self._server.request("POST", "reset", None, 0)  # it refuses if it has kept data
            self._post("chaos", setting=self._chaos)
        self._collected = 0
        self._server.log.clear()

    def request(
        self, method: str, path: str, body: Mapping[str, object] | None = None, *, timeout: Duration | None = None
    ) -> dict[str, Any]:
        """Calls any route below /api/; see url + "/openapi.yaml". A warning in the response becomes a UserWarning."""
        if timeout is not None:
            path += ("&" if "?" in path else "?") + urlencode({"timeout": _duration(timeout)})
        result = self._server.request(method, path, body, _seconds(timeout or 0))
        if warning := result.get("warning"):
            warnings.warn(f"pocketmq: {warning}", stacklevel=2)
        return result

    def _post(self, path: str, **fields: object) -> dict[str, Any]:
        return self.request("POST", path, _given(fields))

    def _list(self, path: str, count: int, timeout: Duration | None) -> list[Message]:
        return [_message(m) for m in self.request("GET", f"{path}?atLeast={count}", timeout=timeout)["messages"]]

    def publish(
        self,
        topic: str,
        body: str | bytes,
        delay: Duration | None = None,
        *,
        tag: str | None = None,
        keys: str | Sequence[str] = (),
        sharding_key: str | None = None,
        properties: Mapping[str, str] | None = None,
    ) -> str:
        """Sends a message and returns its ID. It creates a missing topic. A str is sent as UTF-8."""
        sent = self._post(
            f"topics/{_name(topic)}/messages",
            bodyBase64=base64.b64encode(body.encode() if isinstance(body, str) else body).decode(),
            delay=_duration(delay or None),
            tag=tag,
            keys=[keys] if isinstance(keys, str) else list(keys),
            shardingKey=sharding_key,
            properties=dict(properties or {}),
        )
        return str(sent["id"])

    def messages(self, topic: str) -> list[Message]:
        """Returns what a topic holds now, oldest first. It affects no consumer group."""
        return self.wait_messages(topic, 0)

    def wait_messages(self, topic: str, count: int = 1, timeout: Duration | None = None) -> list[Message]:
        """Waits until a topic holds at least count messages, and returns all."""
        return self._list(f"topics/{_name(topic)}/all-messages", count, timeout)

    def wait_consumed(self, group: str, timeout: Duration | None = None) -> None:
        """Waits until a consumer group has finished every message and has no pending retry."""
        self.request("GET", f"groups/{_name(group)}/consumed", timeout=timeout)

    def dead_letters(self, group: str, count: int = 0, timeout: Duration | None = None) -> list[Message]:
        """Returns a consumer group's dead letters, once there are at least count."""
        return self._list(f"groups/{_name(group)}/all-dead-letters", count, timeout)

    def fast_forward(self, duration: Duration) -> None:
        """Lets time pass for delays, retries, transaction checks and invisible times."""
        self._post("fast-forward", duration=_duration(duration))

    def create_topic(
        self, topic: str, queues: int | None = None, *, type: str | None = None, lite_expiration: Duration | None = None
    ) -> None:
        """Creates or updates a topic, with 8 queues by default. A type, such as FIFO, restricts gRPC producers."""
        expiration = None if lite_expiration is None else _duration(lite_expiration)
        self._post(f"topics/{_name(topic)}/create", queues=queues, type=type, liteExpiration=expiration)

    def delete_topic(self, topic: str) -> None:
        """Deletes a topic with its messages and offsets."""
        self._post(f"topics/{_name(topic)}/delete")

    def create_group(
        self,
        group: str,
        *,
        fifo: bool = False,
        max_retries: int | None = None,
        retry_delays: Sequence[Duration] = (),
        lite_parent: str | None = None,
    ) -> None:
        """Creates a consumer group or replaces its settings. Call it before the consumers start."""
        delays = [_duration(d) for d in retry_delays] or None
        lite = None if lite_parent is None else {"parent": lite_parent}
        self._post(f"groups/{_name(group)}/create", fifo=fifo, maxRetries=max_retries, retryDelays=delays, lite=lite)

    def delete_group(self, group: str) -> None:
        """Deletes a consumer group with its offsets and retries."""
        self._post(f"groups/{_name(group)}/delete")

    def inject_fault(
        self,
        request: str,
        *,
        topic: str | None = None,
        group: str | None = None,
        times: int | None = None,
        error: str | None = None,
        error_code: int | None = None,
        drop: bool = False,
        drop_reply: bool = False,
        delay: Duration | None = None,
    ) -> Fault:
        """Fails, drops or delays the matching requests: all of them, or the first times. Clients retry sends.

        The requests are send, pull, pop, ack, send-back, commit-offset, end-transaction, heartbeat and route.
        """
        fault = self._post(
            "faults",
            request=request,
            topic=topic,
            group=group,
            times=times,
            error=error,
            errorCode=error_code,
            drop=drop,
            dropReply=drop_reply,
            delay=_duration(delay),
        )
        return Fault(self, fault["id"])

    def set_chaos(self, setting: int | str = "random") -> str:
        """Injects duplicates and other faults, as with 7 or "7:duplicate", or ends that with "off".

        It returns the setting with its seed. "random" takes the seed of --pocketmq-chaos. A reset keeps the setting.
        """
        seed, colon, kinds = str(setting).partition(":")
        if seed == "random" and (general := self._general_chaos):
            setting = f"{general.partition(':')[0]}:{kinds}" if colon and general != "off" else general
        self._chaos = str(self._post("chaos", setting=str(setting))["setting"])
        if self._chaos != "off":
            self._used_chaos = self._chaos
        return self._chaos

    def chaos_faults(self) -> list[str]:
        """Returns what chaos has done since the reset, oldest first, each as "kind: sentence"."""
        return [f"{fault['kind']}: {fault['text']}" for fault in self.request("GET", "chaos")["faults"]]

    def chaos_report(self) -> str:
        """Explains those faults in lines, first the ones that have reached the application. It is "" without any."""
        return str(self.request("GET", "chaos").get("report", ""))

    def kill_broker(self) -> None:
        """Stops broker 0 of the first group as in a crash. It keeps its messages."""
        self._post(f"brokers/{_name(self._server.broker)}/0/kill")

    def restart_broker(self) -> None:
        """Starts the broker again."""
        self._post(f"brokers/{_name(self._server.broker)}/0/restart")

    def cut_link(self, a: str = "*", b: str | None = None) -> None:
        """Cuts the connections between two nodes. By default it isolates the first broker group."""
        self.request("POST", "links/cut", {"from": a, "to": self._server.broker if b is None else b})

    def heal_links(self) -> None:
        """Removes all link faults."""
        self._post("links/heal-all")


class Fault:
    """An injected request fault. A with block removes it at its end."""

    def __init__(self, server: PocketMQ, id: int) -> None:
        self._server, self._path = server, f"faults/{id}"
        self._final: int | None = None  # the hits, once it is removed

    def __enter__(self) -> Fault:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()

    @property
    def hits(self) -> int:
        """The number of requests that it has acted on."""
        return int(self._server.request("GET", self._path)["hits"]) if self._final is None else self._final

    def wait(self, hits: int = 1, timeout: Duration | None = None) -> None:
        """Waits until it has acted on at least that many requests."""
        self._server.request("GET", f"{self._path}?atLeast={hits}", timeout=timeout)

    def remove(self) -> None:
        """Ends the fault."""
        if self._final is None:
            self._final = self._server.request("POST", self._path + "/remove")["hits"]
