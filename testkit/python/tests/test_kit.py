"""Tests of the installed wheel."""

import os
import re
import shlex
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


BILLING = """
import pytest
from rocketmq import *

class Billing(MessageListener):
    def __init__(self):
        self.bills, self.by_order = [], {}

    def consume(self, message):
        self.bills.append(int(message.body))  # not idempotent
        self.by_order[min(message.keys)] = int(message.body)
        return ConsumeResult.SUCCESS

@pytest.fixture
def billing(pocketmq):
    pocketmq.create_topic("orders")
    pocketmq.create_group("billing")
    config, billing = ClientConfiguration(pocketmq.grpc, Credentials()), Billing()
    producer = Producer(config, ["orders"])
    consumer = PushConsumer(config, "billing", billing, {"orders": FilterExpression()})
    producer.startup()
    consumer.startup()
    try:
        for n in range(3):
            message = Message()
            message.topic, message.keys, message.body = "orders", f"order-{n}", b"10"
            producer.send(message)
        pocketmq.wait_consumed("billing")
        assert len(pocketmq.messages("orders")) == 3
        yield billing
    finally:
        producer.shutdown()
        consumer.shutdown()

chaos = pytest.mark.pocketmq_chaos(7)

@chaos
def test_faulty_with_chaos(billing):
    assert sum(billing.bills) == 30

def test_faulty(billing):
    assert sum(billing.bills) == 30

@chaos
def test_corrected(billing):
    assert sum(billing.by_order.values()) == 30
"""


@pytest.mark.parametrize("strict", [False, True])
def test_chaos_finds_a_handler_that_is_not_idempotent(tmp_path: Path, strict: bool) -> None:
    output = run_pytest(tmp_path, BILLING, "--show-capture=no", "-o", f"pocketmq_strict={strict}")
    assert "1 failed, 2 passed" in output
    explanation = output.partition("- pocketmq chaos -")[2]
    assert re.search(r'\nThese faults reached the application.*\nduplicate: .*key "order-0"', explanation)
    command = "pytest test_it.py::test_faulty_with_chaos --pocketmq-chaos=7"
    assert f"\nTo repeat this run: {command} --override-ini=pocketmq_strict={strict}\n" in explanation


@pytest.mark.parametrize(
    ("args", "settings"),
    [
        ("", r"0 off \d+ \d+:busy off 1 off 2 off"),
        ("-o 'pocketmq_flags=-chaos 5'", "0 off 5 5:busy 5 1 5 2 5"),
        ("-o 'pocketmq_flags=-chaos 5' -o pocketmq_chaos=6:-busy", "0 off 6:-busy 6:busy 6:-busy 1 6:-busy 2 6:-busy"),
        ("-o pocketmq_chaos=6 --pocketmq-chaos=off", "0 off off off off 1 off 2 off"),
    ],
)
def test_the_closest_chaos_setting_applies_to_one_test(tmp_path: Path, args: str, settings: str) -> None:
    source = """
import os, pytest
chaos = pytest.mark.pocketmq_chaos

def under(*marks):
    return pytest.mark.parametrize("_", [pytest.param(0, marks=m) for m in marks])

def show(server):
    print("setting", server.request("GET", "chaos")["setting"])

@under(chaos(0), chaos(setting="off"), chaos, chaos("random:busy"), ())
def test_it(pocketmq, _):
    show(pocketmq)
    pocketmq.set_chaos(9)

@under(chaos(1), ())
def test_without_reset(pocketmq_server, _):
    show(pocketmq_server)

@under(chaos(2), ())
def test_crash(pocketmq, _):
    os.kill(pocketmq.pid, 9)
    pocketmq.reset()
    show(pocketmq)
    os.kill(pocketmq.pid, 9)
"""
    output = run_pytest(tmp_path, source, "-s", "--strict-markers", *shlex.split(args))
    assert "9 passed in" in output
    assert re.fullmatch(settings, " ".join(re.findall(r"setting (\S+)", output)))


def test_the_printed_command_repeats_random_chaos(tmp_path: Path) -> None:
    source = """
import pytest

@pytest.mark.pocketmq_chaos("random:duplicate")
@pytest.mark.parametrize("body", ["it's paid"])
def test_it(pocketmq, body):
    pocketmq.publish("t", body)
    assert not pocketmq.chaos_faults()
"""
    pattern = r"production:\n(.*)\nTo repeat this run: pytest (.*)"
    (tmp_path / "pytest.ini").touch()
    (folder := tmp_path / "below_the_root").mkdir()
    [(fault, args)] = re.findall(pattern, run_pytest(folder, source))
    assert re.findall(pattern, run_pytest(folder, source, *shlex.split(args))) == [(fault, args)]


def test_chaos_without_effect_is_reported(tmp_path: Path) -> None:
    source = """
import pytest

def test_bad_setting(pocketmq): pass

@pytest.mark.pocketmq_chaos
def test_no_server(): pass
"""
    output = run_pytest(tmp_path, source, "--pocketmq-chaos=7:typo")
    assert "1 passed, 2 errors" in output
    assert 'unknown kind "typo"' in output
    assert "no effect without the fixture" in output


def test_a_strict_switch_that_comes_too_late_fails(tmp_path: Path) -> None:
    source = """
import pytest

@pytest.fixture(autouse=True)
def strict(monkeypatch): monkeypatch.setenv("POCKETMQ_STRICT", "true")

def test_late(pocketmq): pass
"""
    assert "has changed since the server's start" in run_pytest(tmp_path, source)


SWITCHES = (Path(__file__).parents[2] / "switches.txt").read_text().splitlines()


@pytest.mark.parametrize("row", [" ".join(line.split()) for line in SWITCHES if not line.startswith("#")])
def test_switches_mean_the_same_everywhere(tmp_path: Path, row: str) -> None:
    name, variable, option, own, want = row.split(" ", 4)
    flags = {"dir": ["-dir", "data"], "true": ["-strict"]}.get(own, [])
    setting = None if flags or own == "-" else own
    source = f"""
import pytest
from pocketmq import PocketMQ, PocketMQError

def show(server):
    try:
        server.request("POST", "topics/t/create", dict(type="MIXED"))
        strict = "false"
    except PocketMQError as error:
        strict = str("MIXED message type" in str(error)).lower()
    chaos = server.request("GET", "chaos")["setting"]
    print("found", {name})

{f"@pytest.mark.pocketmq_chaos({setting!r})" if setting else ""}
def test_fixture(pocketmq):
    show(pocketmq)

def test_own_server():
    with PocketMQ(*{flags}) as server:
        {f"server.set_chaos({setting!r})" if setting else ""}
        show(server)
"""
    args = ["-s", "--tb=short", "-rN", "-o", "pocketmq_flags=" + shlex.join(flags)]
    args += [] if option == "-" else [f"--pocketmq-{name}={option}"]
    output = run_pytest(tmp_path, source, *args, **{f"POCKETMQ_{name.upper()}": variable.removeprefix("-")})
    if want.startswith("fails:"):
        assert "1 failed, 1 error" in output
        assert len(re.findall(want.removeprefix("fails:"), output)) == 2
    else:
        assert re.fullmatch(f"{want} {want}", " ".join(re.findall(r"found (\S+)", output))), output


def test_the_variables_override_the_settings_file(tmp_path: Path) -> None:
    source = """
def test_it(pocketmq):
    assert pocketmq.request("GET", "chaos")["setting"] == "7"
    pocketmq.request("POST", "topics/t/create", {"type": "MIXED"})
"""
    (tmp_path / "pytest.ini").write_text("[pytest]\npocketmq_chaos = random\npocketmq_strict = true\n")
    assert "1 passed" in run_pytest(tmp_path, source, POCKETMQ_CHAOS="7", POCKETMQ_STRICT="0")


def test_lite_parent_and_group_are_created(pocketmq: PocketMQ) -> None:
    pocketmq.create_topic("t", type="LITE", lite_expiration=HOUR)
    pocketmq.create_group("g", lite_parent="t")
    assert pocketmq.request("GET", "topics/t/settings")["brokers"][0]["liteExpiration"] == "1h0m0s"
    assert pocketmq.request("GET", "groups")["groups"][0]["lite"]["parent"] == "t"
    assert pocketmq.request("GET", "groups/g/lite-lag")["liteTopics"] == []
