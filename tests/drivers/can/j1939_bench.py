"""J1939 of a site without a driver and a bus: frames in by hand, time by hand, readings in a list."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from drivers.can.assemble import compile_link
from drivers.can.j1939.bus import J1939Bus
from drivers.can.j1939.protocol import CompiledJ1939
from drivers.can.protocol import ProtocolHost, Receive
from drivers.can.wire.frame import EXTENDED, MESSAGE_MASK, Frame
from gateway.config.load import load
from gateway.core.alarms import Fault
from gateway.core.command import Command
from gateway.core.point import Value
from gateway.core.quality import describe
from gateway.pipeline.plan.kinds import kinds

MS = 1_000_000
S = 1000 * MS


class Clock:
    """Stands still."""

    now_ns = 0

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True


class Shown:
    """The readings of one device: what each tag shows now, and what was an event."""

    def __init__(self, tags: Sequence[str]) -> None:
        self.tags = tags
        self.now: dict[str, tuple[Value, str]] = {}
        self.events: list[tuple[str, Value]] = []

    def take(
        self,
        columns: Collection[int],
        values: Collection[Value],
        quality: Collection[int] | int,
        time_ns: int,
    ) -> None:
        for tag, value, one in self._rows(columns, values, quality):
            if one != "bad/not-yet-read":
                self.now[tag] = (value, one)

    def event(
        self,
        columns: Collection[int],
        values: Collection[Value],
        quality: Collection[int] | int,
        time_ns: int,
    ) -> None:
        self.take(columns, values, quality, time_ns)
        self.events += [(tag, value) for tag, value, _ in self._rows(columns, values, quality)]

    def mark(self, columns: Collection[int], quality: int) -> None:
        for column in columns:
            value = self.now.get(self.tags[column], (None,))[0]
            self.now[self.tags[column]] = (None if "bad" in describe(quality) else value, describe(quality))

    def _rows(
        self, columns: Collection[int], values: Collection[Value], quality: Collection[int] | int
    ) -> list[tuple[str, Value, str]]:
        each = [quality] * len(columns) if isinstance(quality, int) else quality
        return [
            (self.tags[column], value, describe(one))
            for column, value, one in zip(columns, values, each, strict=True)
        ]


class Bench:
    """A `ProtocolHost` and the protocol on it."""

    def __init__(self, text: str) -> None:
        self.clock = Clock()
        self.sent: list[Frame] = []
        self.states: dict[str, str] = {}
        self.faults: dict[str, list[Fault]] = {}
        self.identity: dict[str, dict[str, str]] = {}
        self.is_full = False
        self.receivers: dict[int, Receive | None] = {}
        with TemporaryDirectory() as folder:
            config = Path(folder) / "gateway.yaml"
            config.write_text(f"version: 1\ngateway: {{name: gw}}\n{text}")
            site = load(config, kinds())
        parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
        self.problems = [str(problem) for problem in parts.problems]
        compiled = parts.protocols["j1939"]
        assert isinstance(compiled, CompiledJ1939)
        self.compiled = compiled
        self.devices = {name: Shown(list(device.tags)) for name, device in site.devices.items()}
        self.host = ProtocolHost(
            sender=self,
            readings=dict(self.devices),
            clock=self.clock,
            forget_receivers=self.receivers.clear,
            deadline_changed=lambda: None,
            state=self.states.__setitem__,
            identified=lambda device, identity, _doubt: self.identity.__setitem__(device, dict(identity)),
            faults=lambda device, faults, _part: self.faults.__setitem__(device, list(faults)),
        )
        self.restart()

    def restart(self) -> None:
        """As after a start of the gateway."""
        self.clock.now_ns = 0
        self.sent.clear()
        self.receivers.clear()
        self.protocol: J1939Bus = self.compiled.make(self.host)
        self.protocol.opened(0)

    # The sender

    async def send(self, frame: Frame, *, deadline_ns: int) -> None:
        if self.is_full:
            raise TimeoutError
        self.sent.append(frame)

    async def flush(self, *, since_ns: int) -> None:
        pass

    def send_soon(self, frames: Sequence[Frame]) -> bool:
        if not self.is_full:
            self.sent += frames
        return not self.is_full

    # The bus

    def receive(self, text: str) -> None:
        """Frames as `18FEEE00 5AFFFFFFFFFFFFFF`, a line each."""
        for line in text.strip().splitlines():
            number, _, data = line.strip().partition(" ")
            self.take((int(number, 16) | EXTENDED, bytes.fromhex(data), self.clock.now_ns))

    def take(self, frame: Frame) -> None:
        """As the driver gives a frame."""
        key = frame[0] & MESSAGE_MASK
        if key not in self.receivers:
            self.receivers[key] = self.protocol.receiver(key)
        receive = self.receivers[key]
        if receive is not None:
            receive(frame)

    def wait(self, until_ns: int) -> None:
        """Let time go on."""
        while (due_ns := self.protocol.deadline_ns()) is not None and due_ns <= until_ns:
            self.clock.now_ns = max(self.clock.now_ns, due_ns)
            self.protocol.on_deadline(self.clock.now_ns)
        self.clock.now_ns = until_ns

    def said(self) -> list[str]:
        """What was sent since the last call."""
        lines = [f"{identifier & 0x1FFFFFFF:08X} {data.hex().upper()}" for identifier, data, _ in self.sent]
        self.sent.clear()
        return lines


def command(device: str, tag: str, value: Value) -> Command:
    """As a user gives one."""
    return Command(
        id="1",
        device=device,
        tag=tag,
        value=value,
        issuer="test",
        received_ns=0,
        deadline_monotonic_ns=10 * S,
    )
