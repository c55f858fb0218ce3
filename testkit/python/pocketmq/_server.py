"""The server's process and its HTTP API."""

import contextlib
import http.client
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import Any

BINARY = Path(__file__).parent / "bin" / ("pocketmq.exe" if sys.platform == "win32" else "pocketmq")
PATIENCE = 60.0  # seconds for a start, and for a request beyond its own wait
MAX_REQUEST = 8 * 2**20  # bytes; the server closes the connection of a longer request

# The values of the switches "strict" and "chaos" in pytest's command line, and in its settings.
options: dict[str, str] = {}
settings: dict[str, str] = {}


def switch(name: str) -> str:
    """Returns the setting for all tests, or "". The server checks it."""
    return options.get(name) or os.environ.get(f"POCKETMQ_{name.upper()}", "").strip() or settings.get(name, "")


class PocketMQError(Exception):
    """A failed start, request or wait. The text has the server's explanation and the end of its log."""


class NoResponseError(PocketMQError):
    """The server has crashed or hangs."""


class Server:
    """One process. It ends when its standard input closes, and so with this process."""

    def __init__(self, flags: tuple[str, ...], addresses: Mapping[str, str]) -> None:
        """Starts at the given addresses, by the first word of their ready lines, or else at free ports."""
        self.addresses: dict[str, str] = {}
        self.broker = ""  # the name of the first group
        self.log: deque[str] = deque(maxlen=1000)
        at = dict.fromkeys(["namesrv", "broker", "grpc", "http"], "127.0.0.1:0") | dict(addresses)
        command = [str(BINARY), "serve", "-exit-with-stdin", "-http-write", "-log", "info", "-vip=false"]
        command += ["-namesrv", at["namesrv"], "-grpc", at["grpc"]]
        if not any(re.match(r"--?(c|config|group)(=|$)", flag) for flag in flags):
            command += ["-group", "broker-a@" + at["broker"]]
        self._temp = tempfile.mkdtemp(prefix="pocketmq-kit-")  # a server that exits normally removes it
        env = {k: v for k, v in os.environ.items() if not k.startswith("POCKETMQ_")}
        env |= {"POCKETMQ_STRICT": switch("strict"), "POCKETMQ_CHAOS": switch("chaos")}
        try:
            self.process = subprocess.Popen(
                [*command, "-http", at["http"], *flags],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env=env | {"TMPDIR": self._temp, "TMP": self._temp},
            )
        except OSError as error:
            shutil.rmtree(self._temp, ignore_errors=True)
            raise PocketMQError(f"start {BINARY}: {error}; install a wheel that testkit/build wrote") from None
        self._started = threading.Event()
        self._reader = threading.Thread(target=self._read, name="pocketmq-log", daemon=True)
        self._reader.start()
        self._started.wait(PATIENCE)
        if "http" not in self.addresses:
            self.close()
            raise self.error("the server did not start")

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as output:
            for raw in output:
                line = raw.decode(errors="replace").rstrip()
                match line.split():
                    case ["namesrv" | "broker" | "grpc" | "http" as kind, *names, address, "ready"]:
                        if names and not self.broker:
                            self.broker = names[0]
                        self.addresses.setdefault(kind, address)
                        if kind == "http":  # the last ready line
                            self._started.set()
                    case _:
                        self.log.append(line)
        self._started.set()

    def error(self, text: str, kind: type[PocketMQError] = PocketMQError) -> PocketMQError:
        if (status := self.process.poll()) is not None:
            text += f"; the server has exited with status {status}"
        return kind("\n".join([text, "", "The end of the server's log:", *list(self.log)[-20:]]))

    def request(self, method: str, path: str, body: Mapping[str, object] | None, wait: float) -> dict[str, Any]:
        data = None if body is None else json.dumps(body).encode()
        if data and len(data) > MAX_REQUEST:
            raise PocketMQError(f"{method} {path}: the request of {len(data)} bytes exceeds 8 MiB; send a smaller body")
        # http.client ignores proxy variables, unlike urllib.
        connection = http.client.HTTPConnection(self.addresses["http"], timeout=PATIENCE + max(wait, 0))
        try:
            connection.request(method, "/api/" + path, data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            self._reader.join(0.5)  # a server that has crashed may still be writing the cause
            if not self._reader.is_alive():  # its output closes before it has an exit status
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self.process.wait(PATIENCE)
            raise self.error(f"{method} {path}: {error}", NoResponseError) from None
        finally:
            connection.close()
        result: dict[str, Any] = json.loads(text) if text.startswith("{") else {}
        if response.status != 200:
            raise self.error(f"{method} {path}: {result.get('error', text)}")
        return result

    def close(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        try:
            self.process.wait(1)
        except subprocess.TimeoutExpired:  # a forked child may hold the pipe open
            self.process.terminate()
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        self._reader.join()
        shutil.rmtree(self._temp, ignore_errors=True)
