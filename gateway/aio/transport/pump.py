"""Moves bytes between one sans-IO session and one transport."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import socket
import struct
import termios
from collections.abc import Callable
from typing import Any, Final, Protocol

from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.pacing import LONG_READ_NS, SLICE_NS, ReadTurns
from gateway.aio.transport import keepalive
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.closing import wait_flushed
from gateway.aio.transport.device_socket import GIVEN_UP, Attempt, DeviceSocket
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.ip_bytes import ip_bytes
from gateway.aio.transport.read_threshold import ReadThreshold
from gateway.aio.transport.tcp_socket import TcpSocket
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.contracts.gated_driver import NOT_ACTIVE
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Session

_CHUNK_BYTES: Final = 8192  # a larger read is passed to the session in chunks of this size
_GATHERED_CHUNKS: Final = 2  # a read after `gather` is passed whole up to this many
# high-water mark of the write buffer; above it, data stays queued in the session
_WRITE_HIGH_BYTES: Final = 256 * 1024
UNSENT: Final = QueueLimit(
    noun="link_unsent",
    unit="bytes",
    what="data that the operating system has not accepted yet",
    beyond="further data stays queued",
    lost="",
    labels=("link",),
)
CLOSED_BY_PEER: Final = "closed by peer"
_READ_FIRST_NS: Final = 2_000_000
_DEFER_EVERY_NS: Final = 100_000_000  # so that a device that never stops sending still times out
_DRAIN_POLL_S: Final = 0.002
_DRAIN_POLL_S_MAX: Final = 0.05  # longest drain poll interval, for slow links whose buffer is never empty
# TCP_USER_TIMEOUT, tcp(7): detects a peer that disappeared without closing
_UNACKNOWLEDGED_MS: Final = 20_000
# longer for sessions with `on_send_progress`, since TCP_USER_TIMEOUT also disconnects slow readers
_SLOW_READER_TIMEOUT_MS: Final = 600_000
_UNSENT_MAX_BYTES: Final = 16_384  # limit on unsent data in the kernel, which urgent messages cannot overtake
_ACKNOWLEDGE_ONCE: Final = 2  # with an even value, Linux goes back to delaying after this ACK
_TCP_NOTSENT_LOWAT: Final = 25  # linux/tcp.h; Python has no name for it


class Owner(Protocol):
    """The owner of a session. It receives link state changes and the session's events.

    An optional method `link_closing()` queues a final message before the gateway closes the link. An
    optional attribute `chunk_bytes` limits how much of a read the session gets at once.
    """

    @property
    def session(self) -> Session[Any]:
        """The session to pump. Outlives the link."""
        ...

    def link_up(self) -> None:
        """Handle the opening of the link, before anything is sent."""
        ...

    def link_events(self, events: list[Any]) -> None:
        """Handle the session's events, in order.

        Anything queued on the session here is sent right afterwards.
        """
        ...

    def link_down(self, reason: str) -> None:
        """Handle the loss of the link. The events of `session.lost` follow.

        `reason` is for display. To decide what to do, use `close_cause` of the `Endpoint` or `Pump`.
        """
        ...


class Traffic:
    """Counters of one link, over all its connections."""

    __slots__ = ("bytes_received", "bytes_sent", "connects", "ip_bytes", "losses", "protocol_errors")

    def __init__(self) -> None:
        self.bytes_received = 0
        self.bytes_sent = 0
        self.ip_bytes = 0  # total of closed connections: see `ip_bytes.py`
        self.connects = 0
        self.losses = 0
        self.protocol_errors = 0


def unsent_level(pump: Pump | None) -> QueueLevel:
    """Return the send buffer's depth and limit. `pump` is None for a closed link."""
    return UNSENT.at(0 if pump is None else pump.unsent_bytes, _WRITE_HIGH_BYTES)


class Receiver(asyncio.Protocol):
    """The protocol object that an opener connects: a `Pump`, or a framing layer below one."""

    def abandon(self, reason: str) -> None:
        """Abandon a connection attempt: close the connection if it is open, or when it opens."""
        raise NotImplementedError


class Pump(Receiver):
    """Drives a session over one connection, from `connection_made` to `connection_lost`.

    An exception from the owner or the session, other than `RemoteProtocolError`, closes the link and is
    stored in `error`. The task that awaits `lost` re-raises it, so that a bug is visible and leaves no
    half-working link.
    """

    # For speed: CPython is slower with 30 or more attributes in `__dict__`.
    __slots__ = (
        "_acknowledged_bytes",
        "_attempts",
        "_backlog",
        "_chunk_bytes",
        "_clock",
        "_device_socket",
        "_drain_poll_s",
        "_drain_wait_s",
        "_is_closed",
        "_is_datagram",
        "_is_device",
        "_is_drain_due",
        "_is_gathering",
        "_is_paused",
        "_is_probing",
        "_is_reading_paused",
        "_is_tcp",
        "_is_wake_due",
        "_loop",
        "_may_defer_ns",
        "_may_send",
        "_on_ending",
        "_on_first_data",
        "_on_made",
        "_on_send_progress",
        "_owner",
        "_read_ns",
        "_reason",
        "_received_before",
        "_reports_drain",
        "_session",
        "_socket",
        "_spent_ns",
        "_threshold",
        "_timer",
        "_traffic",
        "_transport",
        "_turns",
        "_whole_bytes",
        "close_cause",
        "error",
        "lost",
    )  # fmt: skip

    def __init__(
        self,
        owner: Owner,
        *,
        clock: Clock,
        loop: asyncio.AbstractEventLoop,
        traffic: Traffic,
        made: Callable[[Pump], None] = lambda _pump: None,
        on_first_data: Callable[[], None] | None = None,
        ending: Callable[[str], None] = lambda _reason: None,
        may_send: Callable[[], bool] | None = None,
        is_device: bool = False,
    ) -> None:
        """Create a pump.

        `made` is called before the owner's `link_up`, and `on_first_data` when the first bytes arrive.

        `ending` is called with the reason before the owner's `link_down`. If `may_send()` is false, the
        connection is dropped instead of written to. With `is_device`, a `DeviceSocket` sets TCP's options.
        """
        self.lost: asyncio.Future[str] = loop.create_future()
        self.close_cause = CloseCause.OTHER  # set before `ending` and `link_down` are called
        self.error: Exception | None = None
        self._owner = owner
        self._session = owner.session
        ignores_sent = getattr(owner.session, "ignores_sent", False)
        self._reports_drain = hasattr(owner.session, "sent") and not ignores_sent
        # Optional `on_send_progress(now_ns)`: notifies a session with its own liveness check that its data is
        # still being delivered.
        self._on_send_progress: Callable[[int], None] | None = getattr(
            owner.session, "on_send_progress", None
        )
        self._acknowledged_bytes = 0  # bytes acknowledged by the peer at the last check
        self._clock = clock
        self._loop = loop
        self._traffic = traffic
        self._received_before = traffic.bytes_received
        self._timer = DeadlineTimer(loop=loop, clock=clock, fire=self._on_deadline)
        self._on_made = made
        self._on_first_data = on_first_data
        self._on_ending = ending
        self._may_send = may_send
        self._transport: asyncio.Transport | None = None
        self._is_datagram = False
        self._drain_wait_s: Callable[[], float] = self._buffer_wait_s
        self._socket: socket.socket | None = None  # a duplicate of the transport's socket, for socket options
        self._is_tcp = False
        self._is_device = is_device
        self._device_socket: DeviceSocket | None = None
        self._attempts: list[Attempt] = []  # whose bytes the session has not released yet
        self._threshold: ReadThreshold | None = None
        self._is_closed = False
        self._is_paused = False
        self._is_probing = is_device
        self._is_wake_due = False
        self._is_drain_due = False
        self._drain_poll_s = _DRAIN_POLL_S
        self._is_gathering = False
        self._chunk_bytes: Final[int] = getattr(owner, "chunk_bytes", None) or _CHUNK_BYTES
        self._whole_bytes = self._chunk_bytes  # the largest next read that is not divided
        self._is_reading_paused = False  # set by `pause_reading`
        self._backlog = b""  # received data deferred to the next event loop iteration
        self._spent_ns = 0  # time spent on large reads since the last yield to the event loop
        self._turns = ReadTurns.of(loop)
        self._read_ns = 0
        self._may_defer_ns = 0
        self._reason = ""

    # Methods for the owner

    def wake(self) -> None:
        """Schedule one flush of the session's queued data, however often this is called before it runs."""
        if not self._is_wake_due:
            self._is_wake_due = True
            self._loop.call_soon(self._on_wake)

    def flush(self) -> None:
        """Send the session's queued data immediately, unlike `wake`."""
        self._flush()

    def as_device(self) -> DeviceSocket | None:
        """Treat an open connection as with `is_device`, and return its `DeviceSocket` if it uses TCP."""
        if not self._is_device and self._transport is not None and not self._transport.is_closing():
            self._is_device = True
            self._device_socket = DeviceSocket.of_transport(self._transport, self._on_reset)
        return self._device_socket

    def start_attempt(self, attempt: Attempt, *, is_one_piece: bool = True) -> None:
        """As `Endpoint.start_attempt`."""
        attempt.start(self._device_socket)
        if self._device_socket is not None and is_one_piece:
            self._attempts.append(attempt)

    def _mark_written(self, attempts: list[Attempt]) -> None:
        if not self.unsent_bytes:
            for attempt in attempts:
                attempt.mark_written()

    def _on_reset(self) -> None:
        self.drop(GIVEN_UP)

    def expect(self, size_bytes: int, timeout_s: float) -> None:
        """Defer the next read of a TCP connection until `size_bytes` have arrived, or until the timeout."""
        if self._socket is not None and self._is_tcp and self._threshold is None:
            self._threshold = ReadThreshold(self._socket, size_bytes, timeout_s=timeout_s, loop=self._loop)

    def _end_threshold(self) -> None:
        if self._threshold is not None:
            self._threshold.end()
            self._threshold = None

    def gather(self, for_s: float) -> None:
        """Pause reading for `for_s` seconds, so that many small chunks are processed together.

        After `expect`, this does nothing until the next read.
        """
        transport = self._transport
        if transport is not None and not self._is_gathering and not self._reason and self._threshold is None:
            self._is_gathering, self._whole_bytes = True, _GATHERED_CHUNKS * self._chunk_bytes
            if not self._is_reading_paused and not self._backlog:
                transport.pause_reading()
            self._loop.call_later(for_s, self._continue_reading)

    def end_turn(self) -> None:
        """Leave the further chunks of a read to the next event loop iteration.

        This is for events that cause most of their work later, which the time slice cannot measure.
        """
        self._spent_ns = SLICE_NS

    def acknowledge_now(self) -> None:
        """Send TCP's delayed ACK, for which a peer with Nagle's algorithm holds back small packets."""
        if self._socket is not None and self._is_tcp:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, _ACKNOWLEDGE_ONCE)

    def pause_reading(self) -> None:
        """Stop reading until `resume_reading`, to apply backpressure to the peer."""
        if self._transport is not None and not self._is_reading_paused and not self._reason:
            self._is_reading_paused = True
            if not self._is_gathering and not self._backlog:
                self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading after `pause_reading`."""
        if self._is_reading_paused:
            self._is_reading_paused = False
            if not self._is_gathering:
                self._continue_reading()

    def set_probing(self, *, is_enabled: bool) -> None:
        """Switch TCP keep-alive probes on or off, before or after the connection is made."""
        was_enabled, self._is_probing = self._is_probing, is_enabled
        if is_enabled != was_enabled:
            self._detect_dead_peer(was_probing=was_enabled)

    def _detect_dead_peer(self, *, was_probing: bool = False) -> None:
        if self._socket is None or not self._is_tcp:
            return
        if self._is_device:  # its `DeviceSocket` owns the timeouts
            keepalive.set_idle_time(self._socket, is_short=self._is_probing)
            return
        timeout_ms = _UNACKNOWLEDGED_MS if self._on_send_progress is None else _SLOW_READER_TIMEOUT_MS
        if self._is_probing:
            keepalive.start_probing(self._socket)
        elif was_probing:
            keepalive.stop_probing(self._socket, timeout_ms)
        else:
            keepalive.limit_unacknowledged(self._socket, timeout_ms)

    def drop(self, reason: str, cause: CloseCause = CloseCause.OTHER) -> None:
        """Close the link at once because of `reason`."""
        self._set_reason(reason, cause)
        if self._transport is not None:
            self._transport.abort()

    def abandon(self, reason: str) -> None:
        """Abandon a connection attempt: close the connection if it is open, and reject
        it if it opens later.
        """
        self.drop(reason)
        self.connection_lost(None)  # uvloop does not call this for a connection that was only just made

    async def close(
        self, reason: str, *, timeout_s: float, promptly: bool = False, cause: CloseCause = CloseCause.OTHER
    ) -> None:
        """Flush the session's queued data and close. Abort if that takes longer than `timeout_s`.

        With `promptly`, do not wait for a peer that has stopped reading, or for its part of the TLS shutdown.
        """
        if self._transport is None:
            return
        if link_closing := getattr(self._owner, "link_closing", None):
            link_closing()
        self._flush()
        self._set_reason(reason, cause)
        transport = self._transport
        if transport is not None:
            # A second call, or one after the peer's close_notify, would detach asyncio's TLS transport.
            is_stream_socket = self._socket is not None and not self._is_datagram
            if not self._is_closed and not (is_stream_socket and transport.is_closing()):
                self._is_closed = True
                transport.close()
            try:
                if promptly and self._socket is not None and not self._is_datagram:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(timeout_s):
                            await wait_flushed(transport, self._socket, self.lost)
                else:
                    await asyncio.wait([self.lost], timeout=timeout_s)
            finally:
                transport.abort()
            # so that the owner is notified before this returns
            await asyncio.wait([self.lost], timeout=timeout_s)

    def tcp_socket(self) -> TcpSocket | None:
        """Return a new handle of an open TCP connection, which the caller must close, or else None."""
        try:
            return TcpSocket(self._socket.fileno()) if self._socket is not None and self._is_tcp else None
        except OSError:  # no descriptor is free
            return None

    @property
    def has_valid_input(self) -> bool:
        """Whether bytes have arrived, and the owner's optional `link_is_valid()` accepts them."""
        is_valid: Callable[[], bool] = getattr(self._owner, "link_is_valid", lambda: True)
        return self._traffic.bytes_received > self._received_before and is_valid()

    @property
    def peer_address(self) -> str:
        """The IP address of the other end; empty if there is none."""
        peer = None if self._transport is None else self._transport.get_extra_info("peername")
        return str(peer[0]) if isinstance(peer, tuple) else ""

    @property
    def local_address(self) -> str:
        """The IP address of this end; empty if there is none."""
        local = None if self._transport is None else self._transport.get_extra_info("sockname")
        return str(local[0]) if isinstance(local, tuple) else ""

    @property
    def unsent_bytes(self) -> int:
        """The number of bytes in the transport's write buffer."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    @property
    def ip_bytes(self) -> int:
        """The size of all IP packets of this connection so far."""
        return 0 if self._socket is None else ip_bytes(self._socket)

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Set up the new connection, notify the owner and send any queued data."""
        assert isinstance(transport, asyncio.Transport) or hasattr(transport, "write")
        if self._reason:  # dropped while it was being made
            transport.abort()  # type: ignore[attr-defined]  # uvloop's transports only duck-type
            return
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports only duck-type
        self._transport.set_write_buffer_limits(high=_WRITE_HIGH_BYTES, low=_WRITE_HIGH_BYTES // 4)  # type: ignore[union-attr]  # uvloop's transports only duck-type
        if self._on_send_progress is not None:
            _limit_unsent(transport)
        transport_socket = transport.get_extra_info("socket")
        if transport_socket is not None:
            self._socket = socket.socket(fileno=os.dup(transport_socket.fileno()))
            self._is_tcp = keepalive.is_tcp(self._socket)
        if self._is_device:
            self._device_socket = DeviceSocket.of_transport(transport, self._on_reset)
        self._detect_dead_peer()
        self._is_datagram = bool(transport.get_extra_info("is_datagram"))
        self._drain_wait_s = transport.get_extra_info("drain_wait_s") or self._buffer_wait_s
        self._traffic.connects += 1
        try:
            self._on_made(self)
            self._owner.link_up()
            # see `RenewableContext`
            if track := getattr(transport.get_extra_info("sslcontext"), "track_connection", None):
                track(self, transport.get_extra_info("ssl_object").context)
            self._flush()
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)

    def data_received(self, data: bytes) -> None:
        """Pass received bytes to the session, in chunks if there are many."""
        self._traffic.bytes_received += len(data)
        self._end_threshold()
        whole_bytes, self._whole_bytes = self._whole_bytes, self._chunk_bytes
        if self._backlog:  # TLS may deliver what it has decrypted although reading is paused
            self._backlog += data
        elif self._turns.is_over and self._turn_priority() is not None:
            self._postpone(data)
            self._receive_in_turn()
        elif len(data) <= whole_bytes or self._is_datagram:
            self._receive(data)
        else:
            self._receive_in_chunks(data)

    def _turn_priority(self) -> int | None:
        """Return the priority of a read in `ReadTurns`, or None if it never waits.

        Devices that were read recently go first, because they have the shortest scans.
        """
        return None if self._device_socket is None else self._read_ns

    def _receive_in_chunks(self, data: bytes) -> None:
        """Process a large read in chunks for one time slice.

        It may contain tens of thousands of small messages.
        """
        last_ns = self._clock.monotonic_ns()
        for start in range(0, len(data), self._chunk_bytes):
            if self._transport is None or self._reason:
                return
            if self._spent_ns >= SLICE_NS:
                self._postpone(data[start:])
                self._loop.call_soon(self._receive_in_turn)
                return
            self._receive(data[start : start + self._chunk_bytes])
            now_ns = self._clock.monotonic_ns()
            self._spent_ns, last_ns = self._spent_ns + now_ns - last_ns, now_ns

    def _postpone(self, data: bytes) -> None:
        self._backlog = data
        if self._transport is not None and not (
            self._is_reading_paused or self._is_gathering or self._reason
        ):
            self._transport.pause_reading()

    def _receive_in_turn(self) -> None:
        if self._turns.is_over and (priority := self._turn_priority()) is not None:
            self._turns.defer(self._receive_backlog, priority)
        else:
            self._receive_backlog()

    def _receive_backlog(self) -> None:
        if self._backlog:
            data, self._backlog, self._spent_ns = self._backlog, b"", 0
            self._receive_in_chunks(data)
            if not self._is_gathering:
                self._continue_reading()

    def _receive(self, data: bytes) -> None:
        try:
            if self._on_first_data is not None:
                self._on_first_data()
                self._on_first_data = None
            now_ns = self._read_ns = self._clock.monotonic_ns()
            events = self._session.receive(data, now_ns)
            if events:
                self._owner.link_events(events)
                if (took_ns := self._clock.monotonic_ns() - now_ns) >= LONG_READ_NS:
                    self._turns.add(took_ns)
            self._flush()
        except RemoteProtocolError as error:
            self._traffic.protocol_errors += 1
            self.drop(str(error))
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)

    def eof_received(self, reason: str = CLOSED_BY_PEER) -> bool:
        """Close the connection after the peer's half-close, unless the owner still has responses to send."""
        backlog, self._backlog = self._backlog, b""
        if backlog and not self._reason:  # TLS reports the end although reading is paused
            self._receive(backlog)
        on_half_closed: Callable[[], bool] | None = getattr(self._owner, "link_half_closed", None)
        transport = self._transport
        if on_half_closed is not None and transport is not None and not self._reason:
            # TLS does not support half-close here
            is_tls = transport.get_extra_info("ssl_object") is not None
            if on_half_closed() and not is_tls:
                return True
        self._set_reason(reason, CloseCause.PEER_CLOSED)
        return False

    def pause_writing(self) -> None:
        """Stop taking data from the session while the write buffer is full."""
        self._is_paused = True

    def resume_writing(self) -> None:
        """Resume sending after the write buffer has drained."""
        self._is_paused = False
        self._on_wake()

    def connection_lost(self, exc: Exception | None) -> None:
        """Clean up, notify the owner and resolve `lost` with the reason."""
        self._backlog = b""
        self._timer.cancel()
        self._end_threshold()
        if self._device_socket is not None:
            self._device_socket.close()
        if self._socket is not None:
            self._traffic.ip_bytes += ip_bytes(self._socket)
            self._socket.close()
            self._socket = None
        if not self._reason and not self.lost.done():
            self.close_cause = CloseCause.from_error(exc)
        reason = self._reason or (explain(exc) if exc else "closed")
        if self._transport is not None:  # otherwise the owner was never notified of this connection
            self._transport = None
            self._traffic.losses += 1
            self._on_ending(reason)
            self._notify_lost(reason)
        if not self.lost.done():
            self.lost.set_result(reason)

    # Internal methods

    def _set_reason(self, reason: str, cause: CloseCause) -> None:
        """Record why the connection ends. The first reason is kept."""
        if not self._reason:
            self._reason = reason
            if self._transport is not None:  # otherwise the cause of the loss is already recorded
                self.close_cause = cause

    def _continue_reading(self) -> None:
        self._is_gathering = False
        transport = self._transport
        if transport is not None and not self._is_reading_paused and not self._backlog and not self._reason:
            transport.resume_reading()

    def _notify_lost(self, reason: str) -> None:
        try:
            try:
                self._owner.link_down(reason)
            finally:
                events = self._session.lost(self._clock.monotonic_ns())
                if events:
                    self._owner.link_events(events)
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)

    def _crash(self, error: Exception) -> None:
        """Record an internal error and close the link, since the owner's state may be inconsistent."""
        self.error = self.error or error
        self.drop(f"internal error: {type(error).__name__}: {error}")

    def _on_wake(self) -> None:
        try:
            self._flush()
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)

    def _flush(self) -> None:
        self._is_wake_due = False
        transport = self._transport
        if transport is None or self._reason:  # the connection is closing, so nothing sent now would arrive
            return
        if self._may_send is not None and not self._may_send():
            self.drop(NOT_ACTIVE)
            return
        if not self._is_paused and not self._reason:  # once it is closing, nothing counts as sent any more
            chunks = self._session.to_send(self._clock.monotonic_ns())
            if chunks:
                if self._is_datagram:
                    for chunk in chunks:
                        self._traffic.bytes_sent += len(chunk)
                        transport.write(chunk)
                else:
                    data = chunks[0] if len(chunks) == 1 else b"".join(chunks)
                    self._traffic.bytes_sent += len(data)
                    transport.write(data)
                    if self._attempts:  # uvloop passes the data to the kernel after this callback
                        self._loop.call_soon(self._mark_written, self._attempts)
                        self._attempts = []
                if self._reports_drain and not self._is_drain_due:
                    self._is_drain_due = True
                    self._loop.call_soon(self._check_drained)
        # also while writing is paused, so that a stalled peer times out
        self._timer.set(self._session.deadline_ns())

    def _check_drained(self) -> None:
        transport = self._transport
        if transport is None:
            self._is_drain_due = False
            return
        if wait_s := self._drain_wait_s():
            self._loop.call_later(wait_s, self._check_drained)
            return
        self._is_drain_due = False
        try:
            events = self._session.sent(self._clock.monotonic_ns())  # type: ignore[attr-defined]  # optional
            if events:
                self._owner.link_events(events)
                self._flush()
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)

    def _buffer_wait_s(self) -> float:
        if self._transport is None or not self._transport.get_write_buffer_size():
            self._drain_poll_s = _DRAIN_POLL_S
            return 0
        wait_s, self._drain_poll_s = self._drain_poll_s, min(_DRAIN_POLL_S_MAX, 2 * self._drain_poll_s)
        return wait_s

    def _has_moved(self) -> bool:
        """Return whether the peer has acknowledged data since the last call and more is outstanding."""
        left_bytes = self.unsent_bytes
        if self._socket is not None:  # SIOCOUTQ, tcp(7): what the peer has not acknowledged
            queued = fcntl.ioctl(self._socket, termios.TIOCOUTQ, b"\0\0\0\0")
            left_bytes += int(struct.unpack("i", queued)[0])
        before, self._acknowledged_bytes = self._acknowledged_bytes, self._traffic.bytes_sent - left_bytes
        return bool(left_bytes) and self._acknowledged_bytes > before

    def _has_unread_bytes(self) -> bool:
        if self._socket is None or self._device_socket is None:
            return False
        return any(fcntl.ioctl(self._socket, termios.FIONREAD, b"\0\0\0\0"))

    def _on_deadline(self, now_ns: int) -> None:
        self._receive_backlog()  # it may have the response that is awaited
        if self._transport is None:
            return
        # After a stall of this process, timers run before the loop reads the responses that came in time.
        if now_ns >= self._may_defer_ns and self._has_unread_bytes():
            self._may_defer_ns = now_ns + _DEFER_EVERY_NS
            self._timer.set(now_ns + _READ_FIRST_NS)
            return
        try:
            if self._on_send_progress is not None and self._has_moved():
                self._on_send_progress(now_ns)
            events = self._session.on_deadline(now_ns)
            if events:
                self._owner.link_events(events)
            self._flush()
        except RemoteProtocolError as error:
            self._traffic.protocol_errors += 1
            self.drop(str(error))
        except Exception as error:  # noqa: BLE001 - re-raised by the task that awaits `lost`
            self._crash(error)


def _limit_unsent(transport: asyncio.BaseTransport) -> None:
    """Limit unsent data in the kernel, so that on a slow link the owner sees the backlog and can
    reprioritise.
    """
    peer = transport.get_extra_info("socket")
    if peer is not None and peer.family in {socket.AF_INET, socket.AF_INET6}:
        peer.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _UNSENT_MAX_BYTES)
