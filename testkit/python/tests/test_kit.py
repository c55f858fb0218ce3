"""Tests of the installed wheel."""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest
from pocketmq import PocketMQ, PocketMQError

HOUR = timedelta(hours=1)


def listens(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as s:
        return s.connect_ex((host, int(port))) == 0


def eventually(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def run_pytest(folder: Path, source: str, *args: str, **env: str) -> str:
    (folder / "test_it.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-q", *args]
    return subprocess.run(command, cwd=folder, env=os.environ | env, capture_output=True, text=True).stdout


def test_the_command_is_the_server() -> None:
    command = Path(sys.executable).with_name("pocketmq")
    assert "protocol" in subprocess.check_output([command, "version"], text=True)
    assert subprocess.run([command, "no-such-command"], capture_output=True).returncode == 2


@pytest.mark.parametrize("body", ["订单", b"\x00\xff", b"x" * 2**20], ids=["text", "binary", "large"])
def test_a_message_keeps_its_content(pocketmq: PocketMQ, body: str | bytes) -> None:
    sent = pocketmq.publish("ns%t", body, tag="a", keys="key", sharding_key="s", properties={"p": "v"})
    [m] = pocketmq.messages("ns%t")
    assert m.body == (body.encode() if isinstance(body, str) else body)
    assert (m.id, m.topic, m.tag, m.keys, m.sharding_key, m.properties) == (sent, "ns%t", "a", ["key"], "s", {"p": "v"})


def test_a_delay_is_fast_forwarded(pocketmq: PocketMQ) -> None:
    pocketmq.publish("t", "later", delay=48 * HOUR)
    pocketmq.publish("t", "now", delay=timedelta(0))
    pocketmq.fast_forward(47 * HOUR)
    assert [m.body for m in pocketmq.messages("t")] == [b"now"]
    pocketmq.fast_forward(3600)
    assert [m.body for m in pocketmq.wait_messages("t", 2)] == [b"now", b"later"]


def test_topics_and_groups_are_created_and_deleted(pocketmq: PocketMQ) -> None:
    pocketmq.create_topic("t", 3, type="FIFO")
    pocketmq.create_group("g", fifo=True, max_retries=2, retry_delays=[1, HOUR])
    assert len(pocketmq.request("GET", "topics/t")["queues"]) == 3
    assert pocketmq.dead_letters("g") == []
    pocketmq.delete_topic("t")
    pocketmq.delete_group("g")
    with pytest.raises(PocketMQError):
        pocketmq.request("GET", "topics/t")
    with pytest.warns(UserWarning, match="group"):
        pocketmq.dead_letters("g")


def test_faults_act_until_they_are_removed(pocketmq: PocketMQ) -> None:
    with pocketmq.inject_fault("send", topic="t", error="no space") as fault:
        with pytest.raises(PocketMQError, match="no space"):
            pocketmq.publish("t", "refused")
        fault.wait()
    assert fault.hits > 0
    for start, end in (pocketmq.cut_link, pocketmq.heal_links), (pocketmq.kill_broker, pocketmq.restart_broker):
        pocketmq.publish("t", "stored")
        start()
        with pytest.raises(PocketMQError):
            pocketmq.publish("t", "refused")
        end()
    assert [m.body for m in pocketmq.messages("t")] == [b"stored"] * 2


def crash(server: PocketMQ) -> None:
    os.kill(server.pid, 9)
    eventually(lambda: not listens(server.grpc))


@pytest.mark.parametrize("damage", [PocketMQ.kill_broker, PocketMQ.cut_link, crash])
def test_a_reset_leaves_nothing(pocketmq: PocketMQ, damage: Callable[[PocketMQ], None]) -> None:
    addresses = pocketmq.namesrv, pocketmq.grpc
    pocketmq.publish("t", "old")
    pocketmq.publish("t", "timer", delay=2 * HOUR)
    pocketmq.fast_forward(HOUR)
    pocketmq.inject_fault("send", error="old fault")
    damage(pocketmq)
    pocketmq.reset()
    assert (pocketmq.namesrv, pocketmq.grpc) == addresses
    pocketmq.publish("t", "new", delay=HOUR)
    assert pocketmq.messages("t") == []
    pocketmq.fast_forward(3 * HOUR)
    assert [m.body for m in pocketmq.messages("t")] == [b"new"]


def test_errors_have_the_explanation_and_the_log(pocketmq: PocketMQ) -> None:
    pocketmq.publish("orders", "one")
    with pytest.raises(PocketMQError, match=r"(?s)topic orders.*server's log.*orders"):
        pocketmq.wait_messages("orders", 2, timeout=0.2)
    with pytest.raises(PocketMQError, match=r"(?s)did not start.*no-such-flag"):
        PocketMQ("-no-such-flag")
    crash(pocketmq)
    with pytest.raises(PocketMQError, match="has exited"):
        pocketmq.messages("orders")


def test_the_server_ends_with_a_killed_parent(tmp_path: Path) -> None:
    source = "import pocketmq; server = pocketmq.PocketMQ(); print(server.grpc, flush=True); input()"
    env = os.environ | {"TMPDIR": str(tmp_path), "TMP": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", source], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env) as p:
        assert p.stdout
        address = p.stdout.readline().decode().strip()
        assert listens(address) and any(tmp_path.iterdir())
        p.kill()
    eventually(lambda: not listens(address) and not any(tmp_path.iterdir()))


def test_each_test_starts_empty_in_each_worker(tmp_path: Path) -> None:
    source = """
import pytest

@pytest.mark.parametrize("n", range(6))
def test_it(pocketmq, n):
    assert len(pocketmq.request("GET", "topics/t")["queues"]) == 2
    pocketmq.publish("t", "x")
    assert len(pocketmq.messages("t")) == 1
    pocketmq.kill_broker()
    assert n > 0
"""
    output = run_pytest(tmp_path, source, "-n2", "-o", "pocketmq_flags=-topic t:2")
    assert "1 failed, 5 passed" in output
    assert "pocketmq log" in output


def test_a_passed_test_shows_warnings_and_strict_mode_refuses(tmp_path: Path) -> None:
    source = """
def test_it(pocketmq):
    pocketmq.request("POST", "topics/t/create", {"type": "MIXED"})
"""
    output = run_pytest(tmp_path, source)
    assert "1 passed, 1 warning" in output
    assert "test_it.py::test_it: topic t: a topic gets the message type MIXED" in output
    assert "MIXED message type is not supported" in run_pytest(tmp_path, source, "-o", "pocketmq_strict=true")


def test_a_reset_inside_a_test_hides_no_warning(tmp_path: Path) -> None:
    source = """
def test_it(pocketmq):
    pocketmq.request("POST", "topics/before/create", {"type": "MIXED"})
    pocketmq.reset()
    pocketmq.request("POST", "topics/after/create", {"type": "MIXED"})
"""
    output = run_pytest(tmp_path, source)
    assert "1 passed, 2 warnings" in output
    assert "test_it.py::test_it: topic before: " in output


def test_the_sdk_stays_on_loopback_whatever_the_environment(tmp_path: Path) -> None:
    source = """
from rocketmq import ClientConfiguration, Credentials, Message, Producer
from rocketmq.v5.util import Misc

def test_it(pocketmq):
    assert Misc._Misc__LOCAL_IP == "127.0.0.1"
    producer = Producer(ClientConfiguration(pocketmq.grpc, Credentials()), ["t"])
    producer.startup()
    message = Message()
    message.topic, message.body = "t", b"x"
    producer.send(message)
    producer.shutdown()
    assert len(pocketmq.messages("t")) == 1
"""
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        proxy = f"http://127.0.0.1:{refusing.getsockname()[1]}"
        env = dict.fromkeys(["HTTP_PROXY", "http_proxy", "https_proxy"], proxy)
        assert "1 passed" in run_pytest(tmp_path, source, **env, no_proxy="", POCKETMQ_HTTP_TOKEN="other")


def test_a_refused_reset_fails(tmp_path: Path) -> None:
    with PocketMQ("-dir", str(tmp_path)) as server:
        pid = server.pid
        with pytest.raises(PocketMQError, match="would delete the data"):
            server.reset()
        assert server.pid == pid


@pytest.mark.parametrize("flags", ["-c {} -local", "--config={} -local", "-group mine@127.0.0.1:0"])
def test_the_flags_may_describe_the_brokers(tmp_path: Path, flags: str) -> None:
    config = tmp_path / "broker.conf"
    config.write_text("brokerName=mine\nlistenPort=0\nbrokerIP1=broker.invalid\nflushDiskType=SYNC_FLUSH\n")
    with PocketMQ(*(word.format(config) for word in flags.split())) as server:
        for damage in PocketMQ.kill_broker, PocketMQ.cut_link:
            server.publish("t", "x")
            assert len(server.messages("t")) == 1
            damage(server)
            with pytest.raises(PocketMQError):
                server.publish("t", "refused")
            server.reset()


def test_a_crashed_server_leaves_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with PocketMQ() as server:
        crash(server)
        server.reset()
        crash(server)
    assert not any(tmp_path.iterdir())


def test_an_oversized_message_is_refused(pocketmq: PocketMQ) -> None:
    with pytest.raises(PocketMQError, match="exceeds 8 MiB"):
        pocketmq.publish("t", b"x" * 20 * 2**20)
