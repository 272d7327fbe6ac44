"""A network namespace of the test's own, in which a cable can be pulled.

A relay that stalls or closes acknowledges what it has read. Here packets are dropped as they arrive, so
the sender's kernel keeps its data and repeats it: after about 0.2, 0.4, 0.8, 1.6, 3.3, 7, 13, 27 and 54 s.
All addresses are those of loopback, so peers and gateways need no other configuration.
"""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final

import pytest

from tests.support.peers import in_ci, require

_CLONE_NEWNET: Final = 0x40000000  # sched.h
_OWN_NAMESPACE: Final = Path("/proc/thread-self/ns/net")


class Cable:
    """Drops the TCP packets of chosen ports. Any thread may use it."""

    def __init__(self, namespace: IO[bytes]) -> None:
        self._namespace: Final = namespace

    def cut(self, *ports: int) -> None:
        """Drop all packets to and from these listening ports, until `heal`."""
        self._filter(*_port_rules("-A", ports))

    def lose(self, port: int, data: bytes) -> None:
        """Drop only the packets to `port` that contain `data`, until `heal`.

        A cut just before a write may hit a poll instead, and then nothing is written.
        """
        self._filter(
            f"-A INPUT -p tcp --dport {port} -m string --algo bm --hex-string |{data.hex()}| -j DROP"
        )

    def heal(self, *ports: int) -> None:
        """End the `cut` of these ports. Without ports, drop no more packets at all."""
        self._filter(*(_port_rules("-D", ports) or ["-F INPUT"]))

    def count_dropped(self) -> int:
        """Return the number of packets dropped since the last `heal`."""
        rules = self._run("iptables", "-w", "-nvxL", "INPUT").splitlines()[2:]
        return sum(int(rule.split()[0]) for rule in rules)

    def count_unacknowledged(self, port: int) -> int:
        """Return the bytes that the kernel may still send to `port`, also for sockets that are closed.

        A SYN or FIN counts as one. Once this has been 0 after `heal`, nothing old can arrive.
        """
        return sum(int(row[4].split(":")[0], 16) for row in self._sockets_to(port))

    def client_ports(self, port: int) -> list[int]:
        """Return the ports of the present connections to `port`. A `cut` of these lets new ones through."""
        return [int(row[1].split(":")[1], 16) for row in self._sockets_to(port)]

    def _sockets_to(self, port: int) -> list[list[str]]:
        with self.entered():
            rows = [line.split() for line in Path("/proc/thread-self/net/tcp").read_text().splitlines()[1:]]
        return [row for row in rows if int(row[2].split(":")[1], 16) == port]

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Keep this thread in the namespace. The threads and processes that it starts stay there."""
        with _OWN_NAMESPACE.open("rb") as original:
            _call("setns", self._namespace.fileno(), _CLONE_NEWNET)
            try:
                yield
            finally:
                _call("setns", original.fileno(), _CLONE_NEWNET)

    def _filter(self, *rules: str) -> None:
        self._run("iptables-restore", "-w", "--noflush", text="\n".join(("*filter", *rules, "COMMIT\n")))

    def _run(self, *command: str, text: str = "") -> str:
        with self.entered():
            return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def _port_rules(verb: str, ports: tuple[int, ...]) -> list[str]:
    return [f"{verb} INPUT -p tcp --{end} {port} -j DROP" for port in ports for end in ("dport", "sport")]


def _call(name: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


@contextmanager
def private_network() -> Iterator[Cable]:
    """Move this thread to a new namespace that has only loopback. Skip the test if that is not allowed.

    Start peers, gateways and background loops inside the block: an older thread stays outside, as does a
    server of a wider fixture. Threads may each have a network at the same time.
    """
    require("ip")
    require("iptables")
    with _OWN_NAMESPACE.open("rb") as original:
        try:
            _call("unshare", _CLONE_NEWNET)
        except OSError as error:
            if in_ci() and os.geteuid() == 0:
                pytest.fail(str(error), pytrace=False)
            pytest.skip(f"no network namespaces here: {error}")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            with _OWN_NAMESPACE.open("rb") as namespace:
                yield Cable(namespace)
        finally:
            _call("setns", original.fileno(), _CLONE_NEWNET)
