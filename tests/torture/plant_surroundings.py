"""The plant's environment in virtual time: a broker, a failing network, and stand-ins for threads.

Gateway, simulators and broker share one loop, and communicate over real sockets on 127.0.0.1. The DICOM
processes and the simulated S7 controller are real too: while one of them is working, the clock runs in real
time.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
import struct
import sys
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final
from unittest.mock import patch
from urllib.parse import urlsplit

from drivers.can.bus.adapter_readers import parse_line
from drivers.can.bus.interface import BusReport, FramesCallback
from drivers.can.models import CanLink
from drivers.dicom.process import DicomProcess
from drivers.s7.client import S7Client
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from tests.disk.small import SmallDisk
from tests.runtime.virtual_site import packet_size, varint_size
from tests.simulation.gateway.threads import SocketEnvironment
from tests.support.virtual_time import START_NS

HOUSEKEEPING_S: Final = 120.0
HOUSEKEEPING: Final = frozenset({
    "drivers.dnp3.serving.server._check_clock",
    "drivers.hl7.receiver._watch",
    "drivers.mqtt.driver._mark_stale_tags",
    "drivers.opcua.client.receiving.monitoring._poll",
    "drivers.opcua.client.receiving.monitoring._retry_missing",
    "drivers.opcua.client.receiving.monitoring.wait_for_storage",
    "drivers.opcua.client.backfill.unread_history.run",
    "gateway.kit.polled_controller.wait_for_keep_alive",
    "gateway.features.documents.delivery.router.run",
    "gateway.pipeline.bridges.target_writer._run",
    "gateway.features.documents.transfer_audit.run",
    "gateway.runtime.systemd.run",
})  # fmt: skip
"""Loops that poll about once a second. At that rate they would take nine tenths of the run time."""
HOUSEKEEPING_TIMERS: Final = (
    "drivers.can.j1939.bus.RENEW_INTERVAL_NS",
    "drivers.iec104.serving.server.SELECTION_CHECK_NS",
    "drivers.sparkplug.driver.SUPERVISE_INTERVAL_NS",
    "gateway.pipeline.flow.calculated.engine.STALE_CHECK_NS",
    "gateway.runtime.runtime.MAINTAIN_EVERY_NS",
    "gateway.uplink.mqtt.uplink.CHECK_INTERVAL_NS",
    "gateway.pipeline.windows.engine.CLOCK_CHECK_NS",
)
IS_SPARED: Final = ContextVar("is_spared", default=False)
"""Set in a task whose connections `FailingNetwork` does not affect."""
_sleep: Final = asyncio.sleep


class VirtualClock:
    """A clock with the time of `loop`, usable from other threads.

    It starts at the real time, which libraries see.
    """

    def __init__(self) -> None:
        self.loop: Any = None
        self.offset_ns = time.time_ns() - START_NS

    def monotonic_ns(self) -> int:
        return self.loop.now_ns

    def wall_ns(self) -> int:
        return self.loop.now_ns + self.offset_ns

    def is_synchronised(self) -> bool:
        return True


class Broker(asyncio.Protocol):
    """One connection of a minimal MQTT 5 broker that passes every message to `take`."""

    def __init__(self, take: Callable[[str, bytes], None]) -> None:
        self._take = take
        self._early = b""

    def connection_made(self, transport: Any) -> None:
        self._write = transport.write

    def data_received(self, data: bytes) -> None:
        data, responses = self._early + data, []
        while (size := packet_size(data[:5])) is not None and size <= len(data):
            responses.append(self._response(data[0], data[1 + varint_size(data) : size]))
            data = data[size:]
        self._early = data
        self._write(b"".join(responses))

    def _response(self, first: int, body: bytes) -> bytes:
        """Return the response to CONNECT, SUBSCRIBE, PINGREQ or PUBLISH (MQTT 5.0 §2.1.2)."""
        if first >> 4 != 3:
            return {1: b"\x20\x03\0\0\0", 8: b"\x90\x04" + body[:2] + b"\0\x01", 12: b"\xd0\0"}.get(
                first >> 4, b""
            )
        end = 2 + struct.unpack_from(">H", body)[0]
        topic, packet_id = body[2:end].decode(), body[end : end + 2] if first & 6 else b""
        rest = b"\0" + body[end + len(packet_id) :]  # the property length is encoded like a packet's
        if topic.startswith(("plant/", "alarms/")):
            self._take(topic, rest[packet_size(rest[:5]) :])
        return b"\x40\x02" + packet_id if packet_id else b""


class FailingNetwork:
    """Injects failures, by destination port, into the TCP connections opened in the running loop."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self._connect: Final = loop.create_connection
        self._open: Final[weakref.WeakKeyDictionary[Any, int]] = weakref.WeakKeyDictionary()
        self._refusing: Final[set[int]] = set()
        self._silent: Final[set[int]] = set()
        loop.create_connection = self._create_connection
        self._accept: Final = loop.connect_accepted_socket
        loop.connect_accepted_socket = self._connect_accepted_socket

    async def _connect_accepted_socket(self, factory: Any, sock: socket.socket, **more: Any) -> Any:
        """Set TCP_NODELAY, as uvloop does. A 40 ms delayed ACK would take minutes of virtual time."""
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return await self._accept(factory, sock, **more)

    async def _create_connection(self, factory: Any, host: str, port: int, **more: Any) -> Any:
        if IS_SPARED.get():
            return await self._connect(factory, host, port, **more)
        if port in self._silent:
            await asyncio.sleep(127)  # tcp(7), tcp_syn_retries
            raise TimeoutError(110, "Connection timed out")
        if port in self._refusing:
            raise ConnectionRefusedError(111, "Connect call failed")
        transport, protocol = await self._connect(factory, host, port, **more)
        self._open[transport] = port
        return transport, protocol

    async def refuse(self, port: int, for_s: float) -> None:
        """Reset the connections to a port, and refuse new ones for `for_s` seconds."""
        self._refusing.add(port)
        self._cut(port)
        await asyncio.sleep(for_s)
        self._refusing.discard(port)

    async def block_responses(self, port: int, for_s: float) -> None:
        """Block responses and new connections for `for_s` seconds. Sent data still arrives."""
        self._silent.add(port)
        for transport in self._connections_to(port):
            transport.pause_reading()
        await asyncio.sleep(for_s)
        self._silent.discard(port)
        self._cut(port)

    def _cut(self, port: int) -> None:
        for transport in self._connections_to(port):
            transport.abort()

    def _connections_to(self, port: int) -> list[Any]:
        return [
            transport
            for transport, its_port in self._open.items()
            if its_port == port and not transport.is_closing()
        ]


class _LoopBus:
    """A CAN adapter over TCP, read without python-can and its thread."""

    def __init__(self, reader: asyncio.StreamReader, clock: Clock) -> None:
        self._reader, self._clock = reader, clock

    async def receive(self, on_frames: FramesCallback) -> None:
        try:
            while True:
                line = await self._reader.readuntil(b"\r")
                on_frames([parse_line(line[:-1], self._clock.wall_ns())])
        except (EOFError, OSError) as error:
            raise LinkError("the adapter is gone") from error

    def levels(self) -> tuple[()]:
        return ()

    def report(self) -> BusReport:
        return BusReport()


@contextlib.asynccontextmanager
async def _open_bus(clock: Clock, model: CanLink, *_: object, **__: object) -> AsyncIterator[_LoopBus]:
    address = urlsplit(model.channel)
    try:
        reader, writer = await asyncio.open_connection(address.hostname, address.port)
    except OSError as error:
        raise LinkError(str(error)) from error
    with contextlib.closing(writer):
        yield _LoopBus(reader, clock)


def _in_real_time(method: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
    async def paced(*args: Any, **options: Any) -> Any:
        loop: Any = asyncio.get_running_loop()
        loop.jobs_in_threads += 1
        try:
            return await method(*args, **options)
        finally:
            loop.jobs_in_threads -= 1

    return paced


def _sleep_longer(delay_s: float, *result: object) -> Awaitable[object]:
    caller = sys._getframe(1)
    is_housekeeping = f"{caller.f_globals['__name__']}.{caller.f_code.co_name}" in HOUSEKEEPING
    return _sleep(max(delay_s, HOUSEKEEPING_S) if is_housekeeping else delay_s, *result)


@contextlib.contextmanager
def stand_ins(disk: SmallDisk, clock: Clock) -> Iterator[None]:
    """Make journals and workers do their work in the event loop, on this disk."""
    real = ((DicomProcess, "start"), (DicomProcess, "request"), (S7Client, "open"), (S7Client, "_request"))
    with contextlib.ExitStack() as stack:
        for change in (
            SocketEnvironment(clock=clock, filesystem=disk).as_current(),
            patch("drivers.can.driver.open_bus", functools.partial(_open_bus, clock)),
            patch("asyncio.sleep", _sleep_longer),
            *(patch(name, round(HOUSEKEEPING_S * 1e9)) for name in HOUSEKEEPING_TIMERS),
            patch(
                "drivers.opcua.client.connection.session.SESSION_TIMEOUT_MS", 240_000
            ),  # shorter than a scan
            *(patch.object(owner, name, _in_real_time(getattr(owner, name))) for owner, name in real),
        ):
            stack.enter_context(change)
        yield
