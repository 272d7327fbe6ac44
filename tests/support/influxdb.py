"""Runs InfluxDB 1 and VictoriaMetrics on loopback, each with its data in a folder of the caller."""

from __future__ import annotations

import base64
import contextlib
import http.client
import itertools
import json
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, PORT_TRIES, READY_S, require
from tests.support.timeouts import Deadline, scaled_timeout

USER = "gateway"
PASSWORD = "pass: wörd"
TAG_VALUES_MAX = 1000  # of one tag in one measurement of InfluxDB


class Server:
    """A server process. It keeps its port and data across restarts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = 0
        self.process: subprocess.Popen[bytes] | None = None
        folder.mkdir(parents=True, exist_ok=True)

    def command(self) -> Sequence[str]:
        """Return the command that starts the server at `port`."""
        raise NotImplementedError

    def start(self) -> None:
        """Start the server, and wait until it responds."""
        port, log = self.port, self.folder / "log"
        for _ in range(1 if port else PORT_TRIES):
            self.port = port or free_port()
            with log.open("ab") as output:
                self.process = subprocess.Popen(
                    self.command(), stdin=subprocess.DEVNULL, stdout=output, stderr=output
                )
            deadline = Deadline(READY_S)
            while self.process.poll() is None and not deadline.has_expired():
                with contextlib.suppress(OSError):
                    self.request("GET", "/ping")
                    return
                time.sleep(0.01)  # pause between checks; readiness is never assumed
            self.kill()
        raise RuntimeError(f"the server did not start\n{log.read_text()}")

    def kill(self) -> None:
        """Send SIGKILL, if the server runs."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def request(self, method: str, target: str, body: bytes = b"") -> tuple[int, bytes]:
        """Send a request as `USER`, and return the status and body of the response."""
        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        connection = http.client.HTTPConnection(LOOPBACK, self.port, timeout=scaled_timeout(30))
        with contextlib.closing(connection):
            connection.request(method, target, body, {"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            return response.status, response.read()


class InfluxDb(Server):
    """InfluxDB 1. With `needs_login`, `USER` is its administrator."""

    def __init__(self, folder: Path, *, needs_login: bool) -> None:
        super().__init__(folder)
        self._needs_login = needs_login
        self._numbers = itertools.count(1)

    def command(self) -> Sequence[str]:
        file = self.folder / "influxdb.conf"
        file.write_text(
            f'reporting-enabled = false\nreporting-disabled = true\nbind-address = "{LOOPBACK}:0"\n'
            f'[meta]\ndir = "{self.folder}/meta"\n'
            f'[data]\ndir = "{self.folder}/data"\nwal-dir = "{self.folder}/wal"\nquery-log-enabled = false\n'
            f"max-values-per-tag = {TAG_VALUES_MAX}\n"
            "[monitor]\nstore-enabled = false\n"
            f'[http]\nbind-address = "{LOOPBACK}:{self.port}"\nlog-enabled = false\n'
            f"auth-enabled = {str(self._needs_login).lower()}\n"
        )
        return [require("influxd"), "-config", str(file)]

    def query(self, query: str, database: str = "") -> list[dict[str, Any]]:
        """Run an InfluxQL statement. Return its rows without null columns, with times in nanoseconds."""
        status, body = self.request(
            "POST", "/query?" + urlencode({"q": query, "db": database, "epoch": "ns"})
        )
        assert status == 200, body
        (result,) = json.loads(body)["results"]
        assert "error" not in result, result
        return [
            {name: value for name, value in zip(series["columns"], row, strict=True) if value is not None}
            for series in result.get("series", ())
            for row in series.get("values", ())
        ]

    def create_database(self, options: str = "") -> str:
        """Create an empty database and return its name. `options` are such as `WITH DURATION 1d`."""
        name = f"plant{next(self._numbers)}"
        self.query(f"CREATE DATABASE {name} {options}")
        return name


class VictoriaMetrics(Server):
    """A single VictoriaMetrics. `flags` apply from the next start."""

    def __init__(self, folder: Path, flags: Sequence[str]) -> None:
        super().__init__(folder)
        self.flags = flags

    def command(self) -> Sequence[str]:
        address, data = f"-httpListenAddr={LOOPBACK}:{self.port}", f"-storageDataPath={self.folder}/data"
        return [require("victoria-metrics"), address, data, "-memory.allowedBytes=64MB", *self.flags]

    def export(self, selector: str) -> list[dict[str, Any]]:
        """Return the series that match a selector, each with `metric`, `values` and `timestamps`."""
        self.request("GET", "/internal/force_flush")
        status, body = self.request("GET", "/api/v1/export?" + urlencode({"match[]": selector, "end": 2**32}))
        assert status == 200, body
        return [json.loads(line) for line in body.splitlines()]


@contextlib.contextmanager
def influxdb(folder: Path, *, needs_login: bool = False) -> Iterator[InfluxDb]:
    """Run InfluxDB."""
    server = InfluxDb(folder, needs_login=needs_login)
    try:
        server.start()
        if needs_login:
            server.query(f"CREATE USER {USER} WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES")
        yield server
    finally:
        server.kill()


@contextlib.contextmanager
def victoria_metrics(folder: Path, *flags: str) -> Iterator[VictoriaMetrics]:
    """Run VictoriaMetrics with further command-line flags."""
    server = VictoriaMetrics(folder, flags)
    try:
        server.start()
        yield server
    finally:
        server.kill()
