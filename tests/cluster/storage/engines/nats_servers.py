"""Real NATS servers on loopback that tests can kill, suspend and restart."""

from __future__ import annotations

import signal
import subprocess
import time
from pathlib import Path
from typing import Any, Final, Self

from gateway.api.management.wire import NatsSettings
from gateway.features.demo.ports import free_port
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.support.timeouts import Deadline, scaled_timeout

HOST: Final = "127.0.0.1"


class NatsServers:
    """A context manager for NATS servers.

    With `authority`, they use TLS and require client certificates. `more` is added to their configuration.
    """

    def __init__(
        self,
        folder: Path,
        count: int = 1,
        *,
        sync: str = "sync_interval: always",
        authority: Authority | None = None,
        more: str = "",
    ) -> None:
        self._program: Final = require("nats-server")
        self._folder: Final = folder
        self.sync = sync
        self._authority: Final = authority
        self._more: Final = more
        self._ports: Final = [(free_port(), free_port(), free_port()) for _ in range(count)]
        self._processes: Final[dict[int, subprocess.Popen[bytes]]] = {}

    def __enter__(self) -> Self:
        for number in range(len(self._ports)):
            self.start(number)
        limit = Deadline(20)
        for log in self._folder.glob("nats?.log"):
            while b"Server is ready" not in log.read_bytes() and not limit.has_expired():
                time.sleep(0.02)
        return self

    def __exit__(self, *_: object) -> None:
        for number in list(self._processes):
            self.kill(number)

    def start(self, number: int) -> None:
        """Start one server with its existing data."""
        file = self._folder / f"nats{number}.conf"
        file.write_text(self._configuration(number))
        with (self._folder / f"nats{number}.log").open("ab") as log:
            self._processes[number] = subprocess.Popen([self._program, "-c", file], stdout=log, stderr=log)

    def _configuration(self, number: int) -> str:
        client, monitor, route = self._ports[number]
        lines = [
            f"server_name: n{number}",
            f"listen: {HOST}:{client}",
            f"http: {HOST}:{monitor}",
            f"jetstream {{ store_dir: {self._folder / f'nats{number}'}, {self.sync} }}",
            self._more,
        ]
        if len(self._ports) > 1:
            routes = ", ".join(f"nats://{HOST}:{ports[2]}" for ports in self._ports)
            lines.append(f"cluster {{ name: plant, listen: {HOST}:{route}, routes: [{routes}] }}")
        if self._authority is not None:
            cert, key = self._authority.issue("nats")
            files = f"cert_file: {cert}, key_file: {key}, ca_file: {self._authority.file}"
            lines.append(f"tls {{ {files}, verify: true }}")
        return "\n".join(lines)

    def kill(self, number: int) -> None:
        """Kill a server with SIGKILL."""
        process = self._processes.pop(number)
        process.kill()
        process.wait(scaled_timeout(10))

    def pid(self, number: int) -> int:
        """Return the ID of a server's process."""
        return self._processes[number].pid

    def stand_still(self, number: int) -> None:
        """Suspend a server, like a hung machine whose connections stay open."""
        self._processes[number].send_signal(signal.SIGSTOP)

    def go_on(self, number: int) -> None:
        """Resume a server after `stand_still`."""
        self._processes[number].send_signal(signal.SIGCONT)

    def settings(self, **more: Any) -> NatsSettings:
        """Return the settings for an engine that uses these servers."""
        addresses = tuple(f"{HOST}:{ports[0]}" for ports in self._ports)
        monitoring = tuple(f"http://{HOST}:{ports[1]}" for ports in self._ports)
        if self._authority is not None:
            cert, key = self._authority.issue("gateway")
            more["ca"] = self._authority.file.read_bytes()
            more |= {"certificate": cert.read_bytes(), "certificate_key": key.read_bytes()}
        return NatsSettings(addresses, monitoring, **more)
