"""The raw CAN signals protocol as a site configures it, without a bus and with a manual clock."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from drivers.can.assemble import compile_link
from drivers.can.protocol import ProtocolHost
from drivers.can.wire.frame import Frame
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.command import Command, CommandResult
from gateway.core.errors import LinkError
from gateway.core.point import Value
from gateway.pipeline.plan.kinds import kinds

START_NS = 1_700_000_000_000_000_000


class Rig:
    """A test rig for one device. It acts as the host's clock, sender and readings."""

    def __init__(self, folder: Path, text: str, database: str = "") -> None:
        (folder / "machine.dbc").write_text(database, encoding="utf-8")
        files = "database: [machine.dbc], " if database else ""
        link = f"links: {{bus: {{driver: can, {files}channel: can0}}}}"
        config = folder / "gateway.yaml"
        config.write_text(f"version: 1\ngateway: {{name: gw}}\n{link}\n{text}")
        site = load(config, kinds())
        self.parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
        self.problems = site.located(self.parts.problems)
        self.now_ns = 0
        self.sent: list[Frame] = []
        self.taken = 0
        self.states: dict[str, str] = {}
        self.reason = ""  # if set, sending fails with this reason
        (self.device,) = site.devices_of("bus")
        self.values: list[tuple[Value, int]] = [(None, q.BAD | q.NOT_YET_READ)] * len(self.device.tags)
        if not self.problems:
            host = ProtocolHost(
                sender=self, readings={self.device.name: self}, clock=self, state=self.states.__setitem__,
                forget_receivers=lambda: None, deadline_changed=lambda: None,
            )  # fmt: skip
            self.protocol = self.parts.protocols["signals"].make(host)
            self.protocol.on_open(0)

    # Clock

    def wall_ns(self) -> int:
        return START_NS + self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True

    def pass_ms(self, duration_ms: int) -> None:
        """Advance the clock, handling each deadline on the way."""
        end_ns = self.now_ns + duration_ms * 1_000_000
        while (deadline_ns := self.protocol.deadline_ns()) is not None and deadline_ns <= end_ns:
            self.now_ns = max(self.now_ns, deadline_ns)
            self.protocol.on_deadline(self.now_ns)
        self.now_ns = end_ns

    # Sender

    async def send(
        self, frame: Frame, *, deadline_ns: int, is_withdrawn: Callable[[], bool] | None = None
    ) -> None:
        if self.reason:
            raise LinkError(self.reason)
        self.sent.append(frame)

    async def flush(self, *, since_ns: int) -> None:
        pass

    def send_soon(self, frames: Sequence[Frame]) -> bool:
        self.sent += frames
        return True

    # Readings

    def accept(
        self, columns: Sequence[int], values: Sequence[Value], quality: Sequence[int] | int, time_ns: int
    ) -> None:
        self.taken += 1
        qualities = [quality] * len(columns) if isinstance(quality, int) else quality
        for column, value, tag_quality in zip(columns, values, qualities, strict=True):
            self.values[column] = value, tag_quality

    event = accept

    def mark(self, columns: Collection[int], quality: int) -> None:
        for column in columns:
            value = None if quality & q.BAD else self.values[column][0]
            if not self.values[column][1] & q.BAD or quality & q.BAD:
                self.values[column] = value, quality

    # For tests

    def receive(self, identifier: int, data: str) -> None:
        """Receive a frame whose `data` is given in hexadecimal digits."""
        receive = self.protocol.receiver(identifier)
        assert receive is not None
        receive((identifier, bytes.fromhex(data), self.wall_ns()))

    def reading(self, tag: str) -> tuple[Value, str]:
        """Return the value and quality of a tag."""
        value, quality = self.values[[*self.device.tags].index(tag)]
        return value, q.describe(quality)

    def write(self, tag: str, value: Value) -> CommandResult | None:
        """Execute a command as the driver does. The write must complete without suspending."""
        command = Command(
            id="1", device=self.device.name, tag=tag, value=value, issuer="test", received_ns=self.wall_ns(),
            deadline_monotonic_ns=self.now_ns + 1_000_000_000,
        )  # fmt: skip
        steps = self.protocol.write(command)
        try:
            steps.send(None)
        except StopIteration as done:
            return done.value
        raise AssertionError("it waited")
