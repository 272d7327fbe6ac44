"""A site's CAN link without a gateway. The driver's output is collected in a list."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from drivers.can.assemble import compile_link
from drivers.can.driver import CanDriver
from drivers.can.protocol import ProtocolDevice
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.command import Command
from gateway.core.point import Value
from gateway.core.quality import describe
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.scripted_protocol import ScriptedProtocol
from tests.support.timeouts import Deadline


class SystemClock:
    """The real system clock."""

    def wall_ns(self) -> int:
        return time.time_ns()

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()

    def is_synchronised(self) -> bool:
        return True


class Received:
    """A `Sink` that collects batches in a list."""

    def __init__(self) -> None:
        self.batches: list[Batch] = []
        self.is_full = False

    def put(self, batch: Batch) -> Received:
        assert not self.is_full
        self.batches.append(batch)
        return self

    def put_all(self, batches: list[Batch]) -> Received:
        for batch in batches:
            self.put(batch)
        return self

    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: Callable[[], None]) -> None:
        callback()

    def is_blocked(self) -> bool:
        return self.is_full

    def is_hurried(self) -> bool:
        return False

    def commit_soon(self) -> None:
        pass

    def pause_ns(self) -> int:
        return 0

    def history(self, tag: str) -> list[tuple[Value, str]]:
        """Return the values and qualities reported for a tag, without consecutive duplicates."""
        changes: list[tuple[Value, str]] = []
        for batch in self.batches:
            for point, value, quality, _ in batch.rows():
                if point.tag == tag and changes[-1:] != [(value, describe(quality))]:
                    changes.append((value, describe(quality)))
        return changes

    def last(self, tag: str) -> tuple[Value, str] | None:
        """Return the last value and quality reported for a tag."""
        return (self.history(tag) or [None])[-1]


def make(text: str, sink: Received, *, clock: object = None) -> tuple[CanDriver, ScriptedProtocol]:
    """Return the driver of the link `bus` in this configuration, and its `ScriptedProtocol`."""
    with TemporaryDirectory() as folder:
        config = Path(folder) / "gateway.yaml"
        config.write_text(f"version: 1\ngateway: {{name: gw}}\n{text}")
        site = load(config, kinds())
    protocols: list[ScriptedProtocol] = []

    def compile_protocol(
        _link: object, devices: Sequence[ProtocolDevice], _database: object
    ) -> ScriptedProtocol:
        protocols.append(ScriptedProtocol(devices))
        return protocols[-1]

    parts = compile_link(
        site.links["bus"], site.devices_of("bus"), site.scans, find=lambda _: compile_protocol
    )
    assert not parts.problems
    return parts.make_driver(sink=sink, clock=clock or SystemClock()), protocols[0]


def command(device: str, tag: str, value: Value, *, within_s: float = 5.0) -> Command:
    """Return a command as a user would issue it."""
    now_ns = time.monotonic_ns()
    return Command(
        id="1", device=device, tag=tag, value=value, issuer="test", received_ns=time.time_ns(),
        deadline_monotonic_ns=now_ns + int(within_s * 1e9),
    )  # fmt: skip


async def until(condition: Callable[[], object]) -> None:
    """Poll until the condition is true, to wait for another thread or process."""
    limit = Deadline(10)
    while not condition():
        assert not limit.has_expired()
        await asyncio.sleep(0.005)
