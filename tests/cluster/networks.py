"""A network namespace for each member, with a switch between them and firewall rules that drop packets."""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from tests.support.peers import in_ci, require
from tests.system.waiting import Background

CLONE_NEWNET: Final = 0x40000000  # sched.h
SUBNET: Final = "10.99.0"


class Network:
    """Private network namespaces in which member N has the address `10.99.0.N`."""

    def __init__(self, numbers: Iterable[int]) -> None:
        self.numbers: Final = tuple(numbers)
        self._hub: Final = f"gwc{os.getpid()}"

    def name(self, number: int) -> str:
        """Return the name of a member's namespace."""
        return f"{self._hub}m{number}"

    def host(self, number: int) -> str:
        """Return a member's IP address."""
        return f"{SUBNET}.{number}"

    def command_prefix(self, number: int) -> tuple[str, ...]:
        """Return the prefix that runs a command in a member's namespace."""
        return ("ip", "netns", "exec", self.name(number))

    def open(self) -> None:
        """Create the namespaces. Raises `OSError` without the necessary privileges."""
        hub = ("ip", "-n", self._hub)
        _run("ip", "netns", "add", self._hub)
        _run(*hub, "link", "add", "switch", "type", "bridge")
        _run(*hub, "addr", "add", f"{SUBNET}.254/24", "dev", "switch")
        for link in ("lo", "switch"):
            _run(*hub, "link", "set", link, "up")
        for number in self.numbers:
            name = self.name(number)
            _run("ip", "netns", "add", name)
            _run(*hub, "link", "add", f"to{number}", "type", "veth", "peer", "name", "net", "netns", name)
            _run(*hub, "link", "set", f"to{number}", "master", "switch", "up")
            _run("ip", "-n", name, "addr", "add", f"{self.host(number)}/24", "dev", "net")
            for link in ("lo", "net"):
                _run("ip", "-n", name, "link", "set", link, "up")

    def enter(self, background: Background) -> None:
        """Move the background loop's thread into the switch's namespace, for all sockets that it opens
        afterwards.
        """
        background.do(self._move_thread)

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Keep this thread in the switch's namespace. The threads and processes that it starts stay there."""
        with Path("/proc/thread-self/ns/net").open("rb") as original:
            self._move_thread()
            try:
                yield
            finally:
                _set_namespace(original.fileno())

    def _move_thread(self) -> None:
        with Path("/run/netns", self._hub).open("rb") as hub:
            _set_namespace(hub.fileno())

    def drop_from(self, number: int, *to: int) -> None:
        """Drop all packets that member `number` receives from the members `to`."""
        for other in to:
            _run(
                *self.command_prefix(number),
                "iptables",
                "-w",
                "-A",
                "INPUT",
                "-s",
                self.host(other),
                "-j",
                "DROP",
            )

    def partition(self, group: Iterable[int]) -> None:
        """Partition the network between these members and the others."""
        group = set(group)
        for member in group:
            for other in set(self.numbers) - group:
                self.drop_from(member, other)
                self.drop_from(other, member)

    def lose(self, number: int, share: float) -> None:
        """Randomly drop this share of a member's incoming packets."""
        rule = ("-m", "statistic", "--mode", "random", "--probability", str(share))
        _run(*self.command_prefix(number), "iptables", "-w", "-A", "INPUT", "-i", "net", *rule, "-j", "DROP")

    def heal(self) -> None:
        """Remove all rules that drop packets."""
        for number in self.numbers:
            _run(*self.command_prefix(number), "iptables", "-w", "-F", "INPUT")

    def close(self) -> None:
        """Delete the namespaces."""
        for name in (*map(self.name, self.numbers), self._hub):
            subprocess.run(["ip", "netns", "del", name], capture_output=True, check=False)


def _set_namespace(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")


@contextmanager
def network(numbers: Iterable[int]) -> Iterator[Network]:
    """Yield a network for one test. Skip the test if namespaces cannot be created."""
    require("ip")
    require("iptables")
    namespaces = Network(numbers)
    try:
        try:
            namespaces.open()
        except OSError as error:
            if in_ci() and os.geteuid() == 0:
                pytest.fail(str(error), pytrace=False)
            pytest.skip(f"no network namespaces here: {error}")
        yield namespaces
    finally:
        namespaces.close()
