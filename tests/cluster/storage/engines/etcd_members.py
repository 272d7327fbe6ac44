"""Real etcd members on loopback that tests can kill, suspend and restart."""

from __future__ import annotations

import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any, Final, Self

from gateway.api.management.wire import EtcdSettings
from gateway.features.demo.ports import free_port
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

HOST: Final = "127.0.0.1"


class EtcdMembers:
    """A context manager for an etcd cluster.

    With `authority`, it uses TLS and requires client certificates.
    """

    def __init__(
        self,
        folder: Path,
        count: int = 1,
        *,
        authority: Authority | None = None,
        before: tuple[str, ...] = (),
        peer: str = "etcd",
        **options: Any,
    ) -> None:
        self._program: Final = require(peer)
        self._before: Final = before  # command prefix
        self._folder: Final = folder
        self._authority: Final = authority
        self._options: Final = options
        self._ports: Final = [(free_port(), free_port()) for _ in range(count)]
        self._processes: Final[dict[int, subprocess.Popen[bytes]]] = {}
        self._files: Final = None if authority is None else authority.issue("etcd")

    def __enter__(self) -> Self:
        for number in range(len(self._ports)):
            self.start(number)
        return self

    def __exit__(self, *_: object) -> None:
        for number in list(self._processes):
            self.kill(number)

    def start(self, number: int) -> None:
        """Start one member with its existing data."""
        client, peer = self._ports[number]
        scheme = "http" if self._authority is None else "https"
        options = {
            "name": f"m{number}",
            "data-dir": self._folder / f"etcd{number}",
            "log-level": "error",
            "initial-cluster": ",".join(
                f"m{other}=http://{HOST}:{ports[1]}" for other, ports in enumerate(self._ports)
            ),
            "listen-peer-urls": f"http://{HOST}:{peer}",
            "initial-advertise-peer-urls": f"http://{HOST}:{peer}",
            "listen-client-urls": f"{scheme}://{HOST}:{client}",
            "advertise-client-urls": f"{scheme}://{HOST}:{client}",
            **{name.replace("_", "-"): value for name, value in self._options.items()},
        }
        if self._authority is not None and self._files is not None:
            cert, key = self._files
            options |= {"cert-file": cert, "key-file": key, "client-cert-auth": "true"}
            options["trusted-ca-file"] = self._authority.file
        command = [*self._before, self._program, *(f"--{name}={value}" for name, value in options.items())]
        with (self._folder / f"etcd{number}.log").open("ab") as log:
            self._processes[number] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, number: int) -> None:
        """Kill a member with SIGKILL."""
        process = self._processes.pop(number)
        process.kill()
        process.wait(scaled_timeout(10))

    def pid(self, number: int) -> int:
        """Return the ID of a server's process."""
        return self._processes[number].pid

    def data(self, number: int) -> Path:
        """Return a member's data directory."""
        return self._folder / f"etcd{number}"

    def control(self, *arguments: str) -> None:
        """Run `etcdctl` against the first member, without TLS."""
        client, peer = self._ports[0]
        if arguments[:2] == ("snapshot", "restore"):  # with the same identity, so the cluster ID stays
            url = f"http://{HOST}:{peer}"
            arguments += ("--name=m0", f"--initial-cluster=m0={url}", f"--initial-advertise-peer-urls={url}")
        command = [shutil.which("etcdctl") or "etcdctl", f"--endpoints={HOST}:{client}", *arguments]
        subprocess.run(command, check=True, capture_output=True, timeout=scaled_timeout(30))

    def stand_still(self, number: int) -> None:
        """Suspend a member, like a hung machine whose connections stay open."""
        self._processes[number].send_signal(signal.SIGSTOP)

    def go_on(self, number: int) -> None:
        """Resume a member after `stand_still`."""
        self._processes[number].send_signal(signal.SIGCONT)

    def settings(self, **more: Any) -> EtcdSettings:
        """Return the settings for an engine that uses these members."""
        addresses = tuple(f"{HOST}:{client}" for client, _ in self._ports)
        if self._authority is not None:
            cert, key = self._authority.issue("gateway")
            more["ca"] = self._authority.file.read_bytes()
            more |= {"certificate": cert.read_bytes(), "certificate_key": key.read_bytes()}
        return EtcdSettings(addresses, **more)
