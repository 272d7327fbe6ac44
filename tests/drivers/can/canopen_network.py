"""A site's CANopen protocol and simulated nodes on an in-memory bus, where time jumps from event to event."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from drivers.can.canopen.protocol import CanopenParts, compile_protocol
from drivers.can.canopen.simulated_node import SimulatedNode
from drivers.can.database.model import Database
from drivers.can.protocol import ProtocolDevice, ProtocolHost
from drivers.can.wire.frame import Frame
from gateway.config.load import load
from gateway.core.alarms import Fault
from gateway.core.command import Command, CommandResult
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality, describe
from gateway.pipeline.plan.kinds import kinds

SECOND = 10**9
START_NS = 1_000 * SECOND
WALL_NS = 1_700_000_000 * SECOND


class Clock:
    """A clock that advances only when a test moves it."""

    def __init__(self) -> None:
        self.now_ns = START_NS

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return WALL_NS + self.now_ns - START_NS

    def is_synchronised(self) -> bool:
        return True


class RecordedReadings:
    """A `Readings` implementation that records the current value of each tag of a device."""

    def __init__(self, layout: Layout) -> None:
        self._names = [point.tag for point in layout.points]
        self.now: dict[str, tuple[Value, str]] = {}
        self.events: list[dict[str, Value]] = []

    def accept(
        self,
        columns: Sequence[int],
        values: Sequence[Value],
        quality: Sequence[Quality] | Quality,
        time_ns: int,
    ) -> None:
        assert time_ns >= WALL_NS
        qualities = [quality] * len(columns) if isinstance(quality, int) else quality
        assert len(columns) == len(values) == len(qualities)
        for column, value, tag_quality in zip(columns, values, qualities, strict=True):
            self.now[self._names[column]] = value, describe(tag_quality)

    def event(
        self,
        columns: Sequence[int],
        values: Sequence[Value],
        quality: Sequence[Quality] | Quality,
        time_ns: int,
    ) -> None:
        self.accept(columns, values, quality, time_ns)
        self.events.append(
            {self._names[column]: value for column, value in zip(columns, values, strict=True)}
        )

    def mark(self, columns: Collection[int], quality: Quality) -> None:
        for column in columns:
            value = self.now.get(self._names[column], (None, ""))[0]
            if "bad" in describe(quality):
                value = None
            elif value is None:
                continue
            self.now[self._names[column]] = value, describe(quality)


def compile_canopen(folder: Path, text: str) -> tuple[CanopenParts, dict[str, Layout]]:
    """Compile the CANopen part of the link `bus`. `text` holds its devices as YAML."""
    config = folder / "gateway.yaml"
    link = "links: {bus: {driver: can, channel: can0}}\n" if "links:" not in text else ""
    config.write_text(f"version: 1\ngateway: {{name: gw}}\n{link}{text}")
    site = load(config, kinds())
    devices = []
    for device in site.devices_of("bus"):
        layout = Layout(device=device.name, scan="", points=[tag.point for tag in device.tags.values()])
        periods_ns = {name: scan.every_ns for name, scan in site.scans.items()}
        devices.append(ProtocolDevice(device, layout, tuple(range(len(layout))), periods_ns))
    parts = compile_protocol(site.links["bus"], devices, Database())
    return parts, {device.spec.name: device.layout for device in devices}


class Network:
    """A bus that connects the gateway's protocol to simulated nodes."""

    def __init__(self, folder: Path, text: str, *nodes: SimulatedNode) -> None:
        parts, layouts = compile_canopen(folder, text)
        assert not parts.problems, parts.problems
        self.clock = Clock()
        self.nodes = list(nodes)
        self.shown = {name: RecordedReadings(layout) for name, layout in layouts.items()}
        self.reasons: dict[str, str] = {}
        self.faults: dict[str, list[Fault]] = {}
        self.identified: dict[str, tuple[Mapping[str, str], str]] = {}
        self.unreadable: list[tuple[str, str]] = []
        self.log: list[tuple[int, str]] = []  # all frames: identifier and data
        self.is_full = False
        self.drops: Callable[[int, bytes], bool] = lambda _identifier, _data: False
        self._queue: list[Frame] = []
        self._is_open = True
        self.protocol = parts.make(
            ProtocolHost(
                sender=self,
                readings=dict(self.shown),
                clock=self.clock,
                forget_receivers=lambda: None,
                deadline_changed=lambda: None,
                state=self.reasons.__setitem__,
                identified=lambda device, *what: self.identified.__setitem__(device, what),
                unreadable=lambda device, tag, reason: self.unreadable.append((f"{device}/{tag}", reason)),
                faults=lambda device, faults, _part: self.faults.__setitem__(device, list(faults)),
            )
        )
        for node in nodes:
            node.start(self.clock.now_ns)  # the boot-up message is lost: the gateway is not listening yet
        self.protocol.on_open(self.clock.now_ns)

    # Sender

    async def flush(self, *, since_ns: int) -> None:
        pass

    def send_soon(self, frames: Sequence[Frame]) -> bool:
        if not self.is_full:
            self._queue += frames
        return not self.is_full

    async def send(
        self, frame: Frame, *, deadline_ns: int, is_withdrawn: Callable[[], bool] | None = None
    ) -> None:
        if not self.send_soon([frame]):
            raise TimeoutError

    # Time

    def run(self, seconds: float) -> None:
        """Deliver frames while advancing the clock by `seconds`."""
        end_ns = self.clock.now_ns + round(seconds * SECOND)
        while True:
            self._deliver_frames()
            due = [node.deadline_ns() for node in self.nodes]
            own_ns = self.protocol.deadline_ns()
            next_ns = max(min([*due, own_ns or 1 << 62]), self.clock.now_ns)
            if next_ns > end_ns:
                self.clock.now_ns = end_ns
                return
            self.clock.now_ns = next_ns
            for node in self.nodes:
                if node.deadline_ns() <= next_ns:
                    self._queue += node.on_deadline(next_ns)
            if own_ns is not None and own_ns <= next_ns:
                self.protocol.on_deadline(next_ns)
                self.clock.now_ns += 1000  # always advance, or a deadline that stays due would loop forever

    def _deliver_frames(self) -> None:
        while self._queue:
            identifier, data, _ = self._queue.pop(0)
            if self.drops(identifier, data):
                continue
            self.log.append((identifier, data.hex(" ")))
            self.clock.now_ns += 100_000
            for node in self.nodes:
                self._queue += node.receive((identifier, data, 0), self.clock.now_ns)
            receive = self.protocol.receiver(identifier)
            if receive is not None:
                receive((identifier, data, self.clock.wall_ns()))

    def requests(self, node: int) -> int:
        """Return the number of SDO requests sent to a node, and clear the frame log."""
        count = sum(identifier == 0x600 + node for identifier, _ in self.log)
        self.log.clear()
        return count

    def write(self, device: str, tag: str, value: Value, *, within_s: float = 5) -> CommandResult | None:
        """Execute a write command, advancing the clock until it completes."""
        return asyncio.run(self._write(device, tag, value, within_s))

    async def _write(self, device: str, tag: str, value: Value, within_s: float) -> CommandResult | None:
        now_ns = self.clock.now_ns
        command = Command(
            id="1",
            device=device,
            tag=tag,
            value=value,
            issuer="test",
            received_ns=self.clock.wall_ns(),
            deadline_monotonic_ns=now_ns + round(within_s * SECOND),
        )
        task = asyncio.create_task(self.protocol.write(command))
        while not task.done():
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            if not task.done():
                self.run(0.01)
            assert self.clock.now_ns < now_ns + 60 * SECOND
        self.run(0.01)
        return task.result()


def good_values(node: Mapping[str, tuple[Value, str]], *names: str) -> list[Value]:
    """Return the values of the named tags, asserting that their quality is good."""
    assert [node[name][1] for name in names] == ["good"] * len(names), node
    return [node[name][0] for name in names]
