"""The production gateway in virtual time: the real runtime, journal, driver and MQTT session, with no
network.

Devices and broker are peers on in-memory links, and can be taken offline. Two things differ from the shipped
process: the journal's writer and the worker threads run in the event loop, because a thread cannot follow
virtual time, and the HTTP service accepts no connections.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, Final, TypeVar
from unittest.mock import patch

import msgspec

from examples.deduplicate import Deduplicator
from gateway.aio.threads import Worker
from gateway.config.load import load
from gateway.disk.filesystem import File, RealFileSystem
from gateway.disk.writer import Group
from gateway.pipeline.journal.journal import Journal, Recovery, WriteMode
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import LoopClock, Network, Wire
from tests.drivers.modbus.rig import Plc

T = TypeVar("T")
PLANT_PORT: Final = 502
BROKER_PORT: Final = 1883
GATEWAY: Final = "gw"


class SteppingClock(LoopClock):
    """A wall clock whose time and synchronisation state the test can set."""

    def __init__(self) -> None:
        super().__init__()
        self.synchronised = True

    def is_synchronised(self) -> bool:
        return self.synchronised

    def set_wall_ns(self, wall_ns: int) -> None:
        """Step the wall clock, like `date --set`."""
        self.step_ns += wall_ns - self.wall_ns()


class SmallDisk(RealFileSystem):
    """The real file system, which the test can make full. Syncs are skipped, as there are no power cuts."""

    def __init__(self) -> None:
        self.is_full = False

    def create(self, path: Path) -> File:
        return _FillableFile(super().create(path), self)

    def open(self, path: Path) -> File:
        return _FillableFile(super().open(path), self)

    def sync_directory(self, directory: Path) -> None:
        """Do nothing: there are no power cuts."""


class _FillableFile:
    def __init__(self, inner: File, disk: SmallDisk) -> None:
        self._inner, self._disk = inner, disk

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def append(self, data: bytes) -> None:
        if self._disk.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self._inner.append(data)

    def fdatasync(self) -> None:
        """Do nothing: there are no power cuts."""


class LoopJournal(Journal):
    """A journal that writes in the event loop, one commit interval after an append."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options, writing=WriteMode.CALLER)
        self._commit_s = options["settings"].commit_interval_ms / 1000
        self._retry_s = options["settings"].full_retry_ms / 1000
        self._commit_timer: asyncio.TimerHandle | None = None

    def open(self) -> Recovery:
        recovery = super().open()
        self.commit()  # commit the new epoch before any reader queries it
        return recovery

    def append(self, *args: Any, **options: Any) -> Group:
        self._commit_soon(self._commit_s)
        return super().append(*args, **options)

    def append_all(self, *args: Any, **options: Any) -> Group:
        self._commit_soon(self._commit_s)
        return super().append_all(*args, **options)

    def maintain(self) -> None:
        super().maintain()
        if any(lane.log.waiting_bytes() for lane in self._each_lane):
            self._commit_soon(self._commit_s)

    def ping(self) -> None:
        """Do nothing: the loop that would send the request is also the writer."""

    def close(self) -> None:
        if self._commit_timer is not None:
            self._commit_timer.cancel()
        super().close()

    def _commit_soon(self, wait_s: float) -> None:
        if self._commit_timer is None:
            self._commit_timer = asyncio.get_running_loop().call_later(wait_s, self._commit)

    def _commit(self) -> None:
        self._commit_timer = None
        if not self.commit() and self.failure is None:
            self._commit_soon(self._retry_s)


class LoopWorker(Worker):
    """A worker that runs jobs in the event loop instead of a thread."""

    async def run(self, work: Callable[[], T]) -> T:
        await asyncio.sleep(0)
        return work()

    def submit(
        self, work: Callable[[], T], *, done: Callable[[T], None], failed: Callable[[BaseException], None]
    ) -> None:
        loop = asyncio.get_running_loop()
        try:
            result = work()
        except Exception as error:  # noqa: BLE001 - forwarded, as the thread does
            loop.call_soon(failed, error)
        else:
            loop.call_soon(done, result)


class Subscriber:
    """A broker and its subscriber in one: it accepts every message and verifies the values."""

    def __init__(self, plant: CountingPlc) -> None:
        self.network = Network(self._on_data)
        self.deduplicator = Deduplicator(one_message=True)
        self.connects = 0
        self.values = 0
        self.statuses: list[dict[str, Any]] = []  # the most recent ones
        self.rows: list[dict[str, Any]] = []  # filled only if `is_keeping`
        self.is_keeping = False
        self._plant = plant
        self._early: dict[Wire, bytes] = {}

    def _on_data(self, wire: Wire, data: bytes) -> None:
        wire.sent.clear()
        data = self._early.pop(wire, b"") + data
        while (size := packet_size(data)) is not None and size <= len(data):
            self._packet(wire, data[:size])
            data = data[size:]
        if data:
            self._early[wire] = data

    def _packet(self, wire: Wire, packet: bytes) -> None:
        """Handle a packet. Its type is the upper half of the first byte (MQTT 3.1.1 §2.2.1)."""
        kind, flags = packet[0] >> 4, packet[0] & 0xF
        if kind == 1:  # CONNECT → CONNACK, §3.2
            self.connects += 1
            wire.feed(b"\x20\x02\x00\x00")
        elif kind == 3:  # PUBLISH, §3.3
            body = packet[1 + varint_size(packet) :]
            (length,) = struct.unpack_from(">H", body)
            topic, rest = body[2 : 2 + length].decode(), body[2 + length :]
            if flags >> 1 & 3:  # PUBACK, §3.4
                wire.feed(b"\x40\x02" + rest[:2])
                rest = rest[2:]
            self._message(topic, msgspec.json.decode(rest), is_retained=False)
        elif kind == 12:  # PINGREQ → PINGRESP, §3.13
            wire.feed(b"\xd0\x00")

    def _message(self, topic: str, payload: dict[str, Any], *, is_retained: bool) -> None:
        if not topic.startswith("plant/"):
            self.deduplicator.status(GATEWAY, payload, is_retained=is_retained)
            self.statuses[:] = [*self.statuses[-3:], payload]
            return
        if not self.deduplicator.accept(GATEWAY, topic, payload["e"], payload["n"], payload.get("p", 0)):
            return
        self.values += 1
        if "count" in payload["v"] and payload["v"]["count"] is not None:
            unit = int(topic.rpartition("/d")[2])
            assert payload["v"]["double"] == 2 * payload["v"]["count"] % 65536, payload
            assert payload["v"]["count"] <= self._plant.counts[unit], payload
        if self.is_keeping:
            self.rows.append(payload)


class CountingPlc(Plc):
    """Register 0 counts the reads, register 1 is twice that."""

    def __init__(self, *units: int) -> None:
        super().__init__(*units)
        self.counts = dict.fromkeys(units, 0)
        self.scans_ns: list[int] = []  # filled only if `is_keeping`
        self.is_keeping = False

    def respond(self, unit: int, pdu: bytes) -> bytes:
        self.asked.clear()
        self.network.wire.sent.clear()
        if pdu[:3] == b"\x03\x00\x00":
            self.counts[unit] += 1
            if self.is_keeping:
                self.scans_ns.append(asyncio.get_running_loop().now_ns)  # type: ignore[attr-defined]  # virtual
            count = self.counts[unit]
            self.registers[unit] |= {0: count >> 16, 1: count & 0xFFFF, 2: 2 * count % 65536}
        return super().respond(unit, pdu)


def varint_size(data: bytes) -> int:
    return next((n for n in range(1, 5) if n < len(data) and not data[n] & 0x80), 0)


def packet_size(data: bytes) -> int | None:
    """Return the size of the packet, or None if its length is incomplete.

    The length has seven bits per byte, least significant first (MQTT 3.1.1 §2.2.3).
    """
    size = varint_size(data)
    if not size:
        return None
    return 1 + size + sum((data[1 + n] & 0x7F) << 7 * n for n in range(size))


class _NullServer:
    """A stand-in for the result of `create_server` that never accepts a connection."""

    def __init__(self) -> None:
        self.sockets = [self]

    def getsockname(self) -> tuple[str, int]:
        return ("127.0.0.1", 8080)

    def close(self) -> None: ...

    async def wait_closed(self) -> None: ...


SITE: Final = """\
version: 1
gateway: {{name: {name}}}
http: {{listen: "127.0.0.1:8080"}}
journal: {{commit: 20ms, unsynchronised: {unsynchronised}}}
links:
  plc: {{driver: modbus, host: "127.0.0.1:{plant}"}}
scan: {{slow: {scan}}}
templates:
  meter:
    defaults: {{scan: slow}}
    tags:
      count: {{at: "hr:0", type: uint32, atomic: row}}
      double: {{at: "hr:2", type: uint16, atomic: row}}
devices:
{devices}
uplinks:
  broker: {{kind: mqtt, url: "mqtt://127.0.0.1:{broker}", version: "3.1.1"}}
publish:
  - uplink: broker
    topic: "plant/{{device}}"
    report: {{on: scan}}
    buffer: {{keep: {keep}}}
    fields: {{v: value, q: quality, t: time, ts: time_origin, tq: time_quality, e: epoch, n: seq}}
"""


class VirtualSite:
    """A gateway between a simulated PLC with several units and a subscriber."""

    def __init__(
        self,
        folder: Path,
        *,
        units: int = 2,
        scan: str = "1s",
        keep: str = "1h",
        unsynchronised: str = "mark",
    ) -> None:
        self.state = folder / "state"
        self.config = folder / "config"
        self.config.mkdir(parents=True)
        devices = "\n".join(
            f"  d{unit}: {{link: plc, unit: {unit}, use: meter}}" for unit in range(1, units + 1)
        )
        text = SITE.format(
            name=GATEWAY,
            plant=PLANT_PORT,
            broker=BROKER_PORT,
            scan=scan,
            devices=devices,
            keep=keep,
            unsynchronised=unsynchronised,
        )
        (self.config / "gateway.yaml").write_text(text)
        self.plant = CountingPlc(*range(1, units + 1))
        self.subscriber = Subscriber(self.plant)
        self.clock = SteppingClock()
        self.disk = SmallDisk()
        self.networks = {PLANT_PORT: self.plant.network, BROKER_PORT: self.subscriber.network}
        self.gateway: Gateway

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Gateway]:
        """Run the gateway for the duration of the block, then stop it cleanly."""
        loop = asyncio.get_running_loop()

        async def connect(factory: Any, host: str, port: int, **more: object) -> Any:
            network = self.networks[port]
            network.wires[:] = [wire for wire in network.wires if wire.is_open]
            network.attempts_ns.clear()
            return await network._connect(factory, host, port, **more)

        async def create_null_server(
            *_args: object, sock: socket.socket | None = None, **_more: object
        ) -> _NullServer:
            if sock is not None:
                sock.close()
            return _NullServer()

        stand_ins: dict[str, Any] = {
            "create_connection": connect,
            "create_server": create_null_server,
            "create_unix_server": create_null_server,
            "add_signal_handler": lambda *_args: None,
        }
        for name, stand_in in stand_ins.items():
            setattr(loop, name, stand_in)
        with in_the_loop(self.disk):
            self.gateway = Gateway(self.config, state=self.state, clock=self.clock)
            task = asyncio.create_task(self.gateway.run(load(self.config, kinds())))
            try:
                yield self.gateway
            finally:
                self.gateway._stop.set()
                code = await task
            assert code == 0

    def journal_bytes(self) -> int:
        """Return the size of the journal on disk."""
        return sum(path.stat().st_size for path in (self.state / "journal").rglob("*.log"))


@contextmanager
def in_the_loop(disk: SmallDisk) -> Iterator[None]:
    with (
        patch("gateway.runtime.store.RealFileSystem", lambda: disk),
        patch("gateway.runtime.store.Journal", LoopJournal),
        patch("gateway.runtime.runtime.Worker", LoopWorker),
    ):
        yield
