"""Buses that python-can opens: any adapter that is not a Linux network interface.

One thread waits for frames, which the event loop takes in blocks; multicast does not need it. A second
thread, started on demand, sends frames, because some adapters block the sender.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import threading
import time
import traceback
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from queue import Empty, Full, Queue
from typing import TYPE_CHECKING, Any, Final

from drivers.can.bus.adapter_readers import MULTICAST, DatagramReader, SerialReader, select_reader
from drivers.can.bus.blocks import FrameBlocks, socket_blocks
from drivers.can.bus.confirmations import WriteConfirmations
from drivers.can.bus.interface import GATHER_S, BusReport, FramesCallback
from drivers.can.wire.frame import (
    BIT_RATE_SWITCH,
    EXTENDED,
    EXTENDED_MASK,
    FD,
    REMOTE,
    STANDARD_MASK,
    Frame,
)
from gateway.aio.transport.device_socket import GIVEN_UP, Attempt, DeviceSocket
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.errors import LinkError

if TYPE_CHECKING:  # python-can is imported only if a link needs it
    import can

READ_TIMEOUT_S: Final = 0.5  # read timeout, after which the thread checks whether it should exit
IDLE_TIMEOUT_S: Final = 10.0  # an adapter is reopened after this long without a frame, as it may have hung
UNSENT_MAX: Final = 64  # frames queued for the adapter
RECEIVED_MAX: Final = 50_000  # frames queued for the event loop: over ten seconds of a full bus
SEND_TIMEOUT_S: Final = 1.0
ECHO_S: Final = 1.0  # how long the echo of a sent frame may take to arrive
SOFTWARE: Final = frozenset({"socketcand", MULTICAST, "virtual"})

RECEIVED: Final = QueueLimit(
    noun="can_received",
    unit="frames",
    what="frames received from a CAN adapter that are queued for the event loop",
    beyond="the oldest are dropped",
    labels=("link",),
    holds=("LibraryBus._arrived",),
)
GIVEN: Final = QueueLimit(
    noun="can_given",
    unit="frames",
    what="frames that a CAN adapter has not sent yet",
    beyond="further frames wait in the transmit queue",
    lost="",
    labels=("link",),
    holds=("LibraryBus._unsent",),
)

_log = logging.getLogger("gateway.link")


@asynccontextmanager
async def open_library_bus(
    interface: str, channel: str, settings: Mapping[str, object], *, gather_s: float = GATHER_S
) -> AsyncIterator[LibraryBus]:
    """Open a bus with python-can. `settings` are arguments for `can.Bus`. Raises `LinkError`."""
    opening = asyncio.ensure_future(asyncio.to_thread(_open, interface, channel, settings))
    try:
        bus = await asyncio.shield(opening)
    except asyncio.CancelledError:
        opening.add_done_callback(_close_late)
        raise
    except Exception as error:
        raise LinkError(_describe_error(error)) from error
    opened = LibraryBus(bus, interface, gather_s)
    try:
        yield opened
    finally:
        await opened.close()


def _open(interface: str, channel: str, settings: Mapping[str, object]) -> can.BusABC:
    import can

    arguments: dict[str, Any] = dict(settings)
    name = int(channel) if channel.isdecimal() else channel
    try:
        return can.Bus(interface=interface, channel=name, **arguments)
    except Exception as error:
        for frame, _ in traceback.walk_tb(error.__traceback__):  # a failed constructor leaves its port open
            if isinstance(bus := frame.f_locals.get("self"), can.BusABC):
                _close_port(bus, _tcp_socket(bus))
        raise


def _tcp_socket(bus: can.BusABC) -> socket.socket | None:
    """Return the connection to a `socket://` or socketcand adapter. The libraries have no API for it."""
    port = getattr(bus, "serialPortOrig", None) or getattr(bus, "_ser", None)
    of_port = getattr(port, "_socket", None)
    connection: socket.socket | None = of_port or getattr(bus, "_SocketCanDaemonBus__socket", None)
    return connection


def _close_port(bus: can.BusABC, connection: socket.socket | None) -> None:
    if (port := getattr(bus, "serialPortOrig", None)) is not None:  # slcan leaves it open after an error
        port.close()
    if connection is not None:  # pyserial does not close a socket that the peer has reset
        connection.close()


def _release(bus: can.BusABC) -> None:
    """Shut an adapter down, and close its port even if it is unplugged."""
    connection = _tcp_socket(bus)
    try:
        bus.shutdown()
    except Exception as error:  # noqa: BLE001 - the adapter may be unplugged
        _log.debug("adapter did not close cleanly", extra={"reason": _describe_error(error)})
    _close_port(bus, connection)


def _close_late(opening: asyncio.Future[can.BusABC]) -> None:
    """Close an adapter that finished opening after the attempt was cancelled, so that the next attempt can
    use it.
    """
    if not opening.cancelled() and opening.exception() is None:
        threading.Thread(target=_release, args=(opening.result(),), name="can shutdown", daemon=True).start()


class LibraryBus:
    """The `Bus` implementation for adapters that python-can opens."""

    def __init__(self, bus: can.BusABC, interface: str, gather_s: float) -> None:
        self._gather_s: Final = gather_s
        self._bus: Final = bus
        self._interface: Final = interface
        self._loop: Final = asyncio.get_running_loop()
        self._connection: Final = _tcp_socket(bus)
        if self._connection is not None:  # otherwise the frames of a round trip leave together
            self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.device_socket: Final = (
            None if self._connection is None else DeviceSocket.of(self._connection, self._on_reset)
        )
        self._adapter: Final = select_reader(interface, bus)
        replies = self._adapter if isinstance(self._adapter, SerialReader) else None
        self.confirmations: Final = WriteConfirmations(replies)
        self._datagrams: Final = DatagramReader(bus.fileno()) if interface == MULTICAST else None
        self._blocks: Final = (
            FrameBlocks(self._read_all, self._wait, gather_s=0)
            if self._datagrams is None
            else socket_blocks(self._datagrams.socket, self._read_datagrams, gather_s=gather_s)
        )
        self._arrived: deque[Frame] = deque(maxlen=RECEIVED_MAX)
        self._arrivals = 0  # total frames, counted by the reader thread
        self._taken = 0  # total frames, counted by the event loop
        self._is_awaited = False  # the event loop must be woken for the next frame
        self._is_closed = False
        self._unsent: Queue[can.Message | None] = Queue(UNSENT_MAX)
        self._echoes: dict[tuple[int, bytes], list[float]] = {}  # at most UNSENT_MAX entries
        self._reader: threading.Thread | None = None
        self._writer: threading.Thread | None = None

    async def receive(self, on_frames: FramesCallback) -> None:
        """Deliver received frames until cancelled."""
        if self._datagrams is None:
            self._reader = self._start(self._read, "reads")
        try:
            await self._blocks.run(on_frames)
        except LinkError:
            # Old cyclic frames that the kernel still holds must not follow those of the next connection.
            with Attempt(SEND_TIMEOUT_S) as unsent:
                unsent.start(self.device_socket)
            raise

    def send(self, frame: Frame) -> bool:
        """Queue a frame for the writer thread, or return False if the queue is full."""
        if self._writer is None:
            self._writer = self._start(self._write, "sends")
        try:
            self._unsent.put_nowait(_message(frame))
        except Full:
            return False
        self.confirmations.sent()
        if self._datagrams is not None:  # multicast loops our own frames back
            if len(self._echoes) >= UNSENT_MAX:
                self._echoes.clear()
            awaited = self._echoes.setdefault(frame[:2], [])
            awaited[UNSENT_MAX:] = []
            awaited.append(time.monotonic() + ECHO_S)
        return True

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths of the receive and send queues."""
        return (
            RECEIVED.at(len(self._arrived), RECEIVED_MAX, self._dropped_count()),
            GIVEN.at(self._unsent.qsize(), UNSENT_MAX),
        )

    def report(self) -> BusReport:
        """Return the counters of dropped and corrupt frames."""
        counters = {
            "frames dropped by the gateway": self._dropped_count(),
            "damaged frames": (self._datagrams or self._adapter).unreadable,
        }
        if self._datagrams is not None:
            counters["frames dropped by Linux"] = self._datagrams.receiver.dropped
        return BusReport(counters=counters)

    async def close(self) -> None:
        """Close the bus. The adapter is released when this returns, unless it hangs."""
        self._is_closed = True
        self.confirmations.close()
        if self._datagrams is not None:
            self._loop.remove_reader(self._datagrams.socket)
            self._datagrams.socket.close()
        if self._writer is not None:
            while True:  # discard unsent frames, so that they are not sent later
                try:
                    self._unsent.get_nowait()
                except Empty:
                    break
            self._unsent.put_nowait(None)
        await asyncio.to_thread(self._shut_down)

    def _shut_down(self) -> None:
        for thread in (self._writer, self._reader):
            if thread is not None:
                thread.join(2 * READ_TIMEOUT_S)
        _release(self._bus)
        if self.device_socket is not None:
            self.device_socket.close()

    # In the worker threads

    def _start(self, work: Callable[[], None], activity: str) -> threading.Thread:
        name = f"can {activity} {self._bus.channel_info}"
        thread = threading.Thread(target=self._run_guarded, args=(work,), name=name, daemon=True)
        thread.start()
        return thread

    def _run_guarded(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - adapters raise any type; this ends the link
            if not self._is_closed:
                self._call(self._blocks.fail, LinkError(_describe_error(error)))

    def _read(self) -> None:
        silent_since: float | None = None
        while not self._is_closed:
            frames = self._adapter.read(READ_TIMEOUT_S)
            if not frames:
                self._check_socketcand()
                now = time.monotonic()
                silent_since = silent_since or now
                if self._arrivals and self._interface not in SOFTWARE and now - silent_since > IDLE_TIMEOUT_S:
                    raise LinkError(f"no frame received for {IDLE_TIMEOUT_S:g} s: reopening the adapter")
                continue
            silent_since = None
            self._arrivals += len(frames)
            self._arrived.extend(frames)
            if self._is_awaited:
                self._is_awaited = False
                self._call(self._blocks.poll)
            time.sleep(self._gather_s)  # the adapter buffers frames, and waking for each one costs more

    def _check_socketcand(self) -> None:
        """Raise `LinkError` if socketcand has closed the connection, which python-can takes for silence."""
        if self._connection is not None and self._interface == "socketcand":
            with suppress(BlockingIOError):  # open and idle
                if not self._connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
                    raise LinkError("socketcand closed the connection")

    def _write(self) -> None:
        while (message := self._unsent.get()) is not None:
            self._bus.send(message, timeout=SEND_TIMEOUT_S)
            self._call(self.confirmations.written)

    def _call(self, function: Callable[..., None], *arguments: object) -> None:
        try:
            self._loop.call_soon_threadsafe(function, *arguments)
        except RuntimeError:
            pass  # the loop is closed, so the frames are no longer needed

    # In the event loop

    def _on_reset(self) -> None:
        self._call(self._blocks.fail, LinkError(GIVEN_UP))

    def _dropped_count(self) -> int:
        return max(0, self._arrivals - self._taken - len(self._arrived))

    def _wait(self) -> None:
        self._is_awaited = True
        if self._arrived:  # frames arrived since the last read
            self._is_awaited = False
            self._loop.call_soon(self._blocks.poll)

    def _read_all(self) -> list[Frame]:
        arrived = self._arrived
        frames = [arrived.popleft() for _ in range(len(arrived))]
        self._taken += len(frames)
        return frames

    def _read_datagrams(self) -> list[Frame]:
        assert self._datagrams is not None  # called only for multicast
        try:
            frames = self._datagrams.read()
        except OSError as error:
            raise LinkError(_describe_error(error)) from error
        return self._without_echoes(frames) if self._echoes else frames

    def _without_echoes(self, frames: list[Frame]) -> list[Frame]:
        echoes, now, from_others = self._echoes, time.monotonic(), []
        for frame in frames:
            awaited = echoes.get(frame[:2])
            if not awaited or awaited.pop(0) < now:
                from_others.append(frame)
        return from_others


def _describe_error(error: BaseException) -> str:
    """Return a message for an error, preferring the underlying OS error: `/dev/ttyACM0:
    Permission denied`.
    """
    first = error
    while (inner := first.__cause__ or first.__context__) is not None:
        first = inner
    if isinstance(first, OSError) and first.strerror and first.filename:
        return f"{first.filename}: {first.strerror}"
    return str(error) or type(error).__name__


def _message(frame: Frame) -> can.Message:
    import can

    identifier, data, _ = frame
    is_extended = bool(identifier & EXTENDED)
    return can.Message(
        arbitration_id=identifier & (EXTENDED_MASK if is_extended else STANDARD_MASK),
        is_extended_id=is_extended,
        is_remote_frame=bool(identifier & REMOTE),
        is_fd=bool(identifier & FD),
        bitrate_switch=bool(identifier & BIT_RATE_SWITCH),
        data=data,
    )
