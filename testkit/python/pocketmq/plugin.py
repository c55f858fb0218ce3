"""The pytest fixtures. Installing the wheel registers them."""

from __future__ import annotations  # pytest 6 does not export some of the types

import contextlib
import os
import shlex
import sys
import warnings
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from . import PocketMQ, PocketMQError, _server


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("pocketmq_flags", "more flags for pocketmq serve, such as -topic orders:4", type="args")
    strict = "behave like a default Apache RocketMQ"
    parser.addini("pocketmq_strict", strict, type="bool", default=False)
    parser.addoption("--pocketmq-strict", metavar="true|false", help=strict)
    chaos = "inject duplicates and other faults into all tests: random, a seed, SEED:KINDS or off"
    parser.addini("pocketmq_chaos", chaos)
    parser.addoption("--pocketmq-chaos", metavar="SETTING", help=chaos)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "pocketmq_chaos(setting='random'): inject duplicates and other faults")
    for name in "strict", "chaos":
        _server.options[name] = config.getoption(f"pocketmq_{name}") or ""
        _server.settings[name] = str(config.getini(f"pocketmq_{name}") or "")


def _keep_sdk_local() -> None:
    """The official SDK finds its own address by connecting a UDP socket to a public one."""
    if misc := getattr(sys.modules.get("rocketmq.v5.util"), "Misc", None):
        misc._Misc__LOCAL_IP = "127.0.0.1"


def _show_warnings(server: PocketMQ, of: str) -> None:
    """Adds the server's new warnings to pytest's summary."""
    for text in server._take_warnings():
        warnings.warn(f"pocketmq: in {of}: {text}", stacklevel=1)


def _how_to_repeat(server: PocketMQ, item: pytest.Item) -> str:
    config = item.config
    path = getattr(item, "path", None) or item.fspath  # pytest 6
    with contextlib.suppress(ValueError):  # on another drive
        path = os.path.relpath(path, config.invocation_params.dir)
    words = ["pytest", f"{path}::{item.nodeid.partition('::')[2]}", f"--pocketmq-chaos={server._used_chaos}"]
    if (strict := _server.switch("strict")) != _server.settings["strict"]:
        words.append(f"--pocketmq-strict={strict}")
    words += ["-c", config.option.inifilename] if config.option.inifilename else []
    words += [f"--override-ini={setting}" for setting in config.option.override_ini or ()]
    return f"To repeat this run: {shlex.join(words)}"


@contextlib.contextmanager
def _chaos(server: PocketMQ, item: pytest.Item) -> Iterator[None]:
    """Applies a test's setting, and then restores the server's own."""
    if _server.switch("strict") != server._strict:
        text = "POCKETMQ_STRICT has changed since the server's start: set it before pytest starts, or in conftest.py"
        pytest.fail(f"pocketmq: {text}", pytrace=False)
    before, server._used_chaos = server._chaos, ""
    server._general_chaos = _server.switch("chaos") or ("" if before == "off" else before)
    if marker := item.get_closest_marker("pocketmq_chaos"):
        server.set_chaos(*marker.args, **marker.kwargs)
    elif server._general_chaos:
        server.set_chaos(server._general_chaos)
    if server._used_chaos:
        print(f"pocketmq: chaos is on. {_how_to_repeat(server, item)}")
    yield
    server._chaos = before
    with contextlib.suppress(PocketMQError):  # after a crash, the next reset applies it
        server._post("chaos", setting=before)


@pytest.fixture(scope="session")
def pocketmq_server(pytestconfig: pytest.Config) -> Iterator[PocketMQ]:
    """The server of this pytest process, without a reset. For fixtures that outlive a test."""
    _keep_sdk_local()
    with pytest.MonkeyPatch.context() as patch, PocketMQ(*pytestconfig.getini("pocketmq_flags")) as server:
        # gRPC would use a configured proxy even for loopback.
        direct = os.environ.get("no_grpc_proxy", os.environ.get("no_proxy", ""))  # noqa: SIM112
        patch.setenv("no_grpc_proxy", f"{direct},127.0.0.1".lstrip(","))
        yield server
        _show_warnings(server, "the session")


@pytest.fixture
def pocketmq(pocketmq_server: PocketMQ, request: pytest.FixtureRequest) -> Iterator[PocketMQ]:
    """An empty RocketMQ-compatible server. Give clients pocketmq.grpc or pocketmq.namesrv."""
    _keep_sdk_local()
    pocketmq_server.reset()
    _show_warnings(pocketmq_server, "an earlier test or fixture")
    with _chaos(pocketmq_server, request.node):
        yield pocketmq_server
    _show_warnings(pocketmq_server, request.node.nodeid)


@pytest.fixture(autouse=True)
def _pocketmq_chaos(request: pytest.FixtureRequest) -> Iterator[None]:
    """Covers the tests without the fixture pocketmq."""
    shared = "pocketmq_server" in request.fixturenames and "pocketmq" not in request.fixturenames
    with _chaos(request.getfixturevalue("pocketmq_server"), request.node) if shared else contextlib.nullcontext():
        yield
    marker = request.node.get_closest_marker("pocketmq_chaos")
    unused = not shared and "pocketmq" not in request.fixturenames
    if marker and unused and "off" not in (*marker.args, *marker.kwargs.values()):
        pytest.fail("pocketmq: the marker pocketmq_chaos has no effect without the fixture pocketmq", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    report = (yield).get_result()
    server = getattr(item, "funcargs", {}).get("pocketmq_server")
    if report.failed and isinstance(server, PocketMQ):
        report.sections.append(("pocketmq log", server.log))
        if server._used_chaos:
            faults = ""
            with contextlib.suppress(PocketMQError):  # the test may have ended the server
                faults = server.chaos_report()
            section = "pocketmq chaos", f"{faults}\n{_how_to_repeat(server, item)}".lstrip()
            if hasattr(report.longrepr, "addsection"):  # directly below the traceback, ahead of the SDK's long log
                report.longrepr.addsection(*section)
            else:
                report.sections.append(section)
