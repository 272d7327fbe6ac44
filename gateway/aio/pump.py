"""Moves bytes between one sans-IO session and one transport."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import socket
import ssl
import struct
import termios
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, Protocol

from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.ip_bytes import ip_bytes
from gateway.aio.pacing import SLICE_NS
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Session

_PIECE_BYTES: Final = 8192  # of a larger read that the session gets at once
_WRITE_HIGH_BYTES: Final = 256 * 1024  # above it the session keeps what it has
UNSENT: Final = Bound(
    noun="link_unsent",
    unit="bytes",
    what="data that the operating system has not taken yet",
    beyond="the rest waits",
    lost="",
    labels=("link",),
)
CLOSED_BY_PEER: Final = "closed by peer"
_DRAIN_LOOK_S: Final = 0.002
_DRAIN_LOOK_S_MAX: Final = 0.05  # on a slow line, where something is always left
_UNACKNOWLEDGED_MS: Final = 20_000  # TCP_USER_TIMEOUT, tcp(7): a peer that vanished without a word is noticed
_TAKES_SLOWLY_MS: Final = (
    600_000  # the same for sessions with `moved`: tcp(7) also ends links to slow readers
)
_UNSENT_MAX_BYTES: Final = 16_384  # that the kernel takes and cannot send yet: nothing overtakes them
_TCP_NOTSENT_LOWAT: Final = 25  # linux/tcp.h; Python has no name for it


class Owner(Protocol):
    """Who owns a session: told of the link's fate and of what the session understood."""

    @property
    def session(self) -> Session[Any]:
        """The session to pump. Outlives the link."""
        ...

    def link_up(self) -> None:
        """The link is open; nothing was sent yet."""
        ...

    def link_events(self, events: list[Any]) -> None:
        """What came in, in order. May ask the session for more; what it queued goes out right after."""
        ...

    def link_closing(self) -> None:
        """We are about to close the link: the last chance to queue a farewell."""
        ...

    def link_down(self, reason: str) -> None:
        """The link is gone; the events of `session.lost` follow."""
        ...


class Traffic:
    """Counters of one link, over all its connections."""

    __slots__ = ("bytes_received", "bytes_sent", "connects", "ip_bytes", "losses", "protocol_errors")

    def __init__(self) -> None:
        self.bytes_received = 0
        self.bytes_sent = 0
        self.ip_bytes = 0  # of connections that are over: see `ip_bytes.py`
        self.connects = 0
        self.losses = 0
        self.protocol_errors = 0


def unsent_level(pump: Pump | None) -> Level:
    """Of a link that may be closed."""
    return UNSENT.at(0 if pump is None else pump.unsent_bytes, _WRITE_HIGH_BYTES)


class Pump(asyncio.Protocol):
    """One connection's life: from `connection_made` to `connection_lost`.

    What the owner or the session raises, other than `RemoteProtocolError`, ends the link and is left in
    `error`: whoever awaits `lost` raises it, so that a fault shows and does not leave a link half alive.
    """

    def __init__(
        self,
        owner: Owner,
        *,
        clock: Clock,
        loop: asyncio.AbstractEventLoop,
        traffic: Traffic,
        made: Callable[[Pump], None] = lambda _pump: None,
        heard: Callable[[], None] | None = None,
        ending: Callable[[str], None] = lambda _reason: None,
    ) -> None:
        """`made` is called before the owner hears of the open link, `heard` with the first bytes.

        `ending` is called with the reason before the owner hears of the loss.
        """
        self.lost: asyncio.Future[str] = loop.create_future()
        self.error: Exception | None = None
        self._owner = owner
        self._session = owner.session
        self._is_drain_looked_for = not getattr(owner.session, "ignores_sent", False)
        # `moved(now_ns)` of a session that watches over its peer itself: what it sent is still on its way
        self._moved: Callable[[int], None] | None = getattr(owner.session, "moved", None)
        self._taken_bytes = 0  # by the peer, when last looked at
        self._clock = clock
        self._loop = loop
        self._traffic = traffic
        self._received_before = traffic.bytes_received
        self._alarm = DeadlineTimer(loop=loop, clock=clock, fire=self._on_deadline)
        self._made = made
        self._heard = heard
        self._ending = ending
        self._transport: asyncio.Transport | None = None
        self._is_datagram = False
        self._drain_wait_s: Callable[[], float] = self._buffer_wait_s
        self._socket: socket.socket | None = None  # the same one as the transport's, for its options
        self._is_paused = False
        self._is_wake_due = False
        self._is_drain_due = False
        self._drain_look_s = _DRAIN_LOOK_S
        self._is_gathering = False
        self._is_held = False  # by `pause_reading`
        self._backlog = b""  # read, and left for the next turn of the loop
        self._spent_ns = 0  # on large reads, since other callbacks last had their turn
        self._reason = ""

    # What the owner calls

    def wake(self) -> None:
        """The session has something to send: do so in this turn of the loop, once for all callers."""
        if not self._is_wake_due:
            self._is_wake_due = True
            self._loop.call_soon(self._on_wake)

    def flush(self) -> None:
        """As `wake`, at once: for what cannot wait for the other work of this turn."""
        self._flush()

    def gather(self, for_s: float) -> None:
        """Read nothing for so long: what comes in many small pieces is then understood as one."""
        transport = self._transport
        if transport is not None and not self._is_gathering and not self._reason:
            self._is_gathering = True
            if not self._is_held and not self._backlog:
                transport.pause_reading()
            self._loop.call_later(for_s, self._read_on)

    def pause_reading(self) -> None:
        """Read nothing until `resume_reading`: the peer sends more than its owner can take now."""
        if self._transport is not None and not self._is_held and not self._reason:
            self._is_held = True
            if not self._is_gathering and not self._backlog:
                self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Read on."""
        if self._is_held:
            self._is_held = False
            if not self._is_gathering:
                self._read_on()

    def drop(self, reason: str) -> None:
        """Close the link at once because of `reason`."""
        self._reason = self._reason or reason
        if self._transport is not None:
            self._transport.abort()

    def abandon(self, reason: str) -> None:
        """The attempt to connect was given up: what is open is closed, what is not never will be."""
        self.drop(reason)
        self.connection_lost(None)  # uvloop does not say so where the link was made just now

    async def close(self, reason: str, *, timeout_s: float) -> None:
        """Send what the session still queued, then close; abort when the peer takes it too slowly."""
        if self._transport is None:
            return
        self._owner.link_closing()
        self._flush()
        self._reason = self._reason or reason
        transport = self._transport
        if transport is not None:
            transport.close()
            try:
                await asyncio.wait([self.lost], timeout=timeout_s)
            finally:
                transport.abort()
            await asyncio.wait([self.lost], timeout=timeout_s)  # the owner is told before this returns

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
    def unsent_bytes(self) -> int:
        """Given to the transport and not taken yet."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    @property
    def ip_bytes(self) -> int:
        """Of this connection so far."""
        return 0 if self._socket is None else ip_bytes(self._socket)

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The link is open."""
        assert isinstance(transport, asyncio.Transport) or hasattr(transport, "write")
        if self._reason:  # dropped while it was being made
            transport.abort()  # type: ignore[attr-defined]  # uvloop's transports only duck-type
            return
        self._transport = transport  # type: ignore[assignment]  # as above
        self._transport.set_write_buffer_limits(high=_WRITE_HIGH_BYTES, low=_WRITE_HIGH_BYTES // 4)  # type: ignore[union-attr]  # as above
        _notice_silence(transport, _UNACKNOWLEDGED_MS if self._moved is None else _TAKES_SLOWLY_MS)
        if self._moved is not None:
            _limit_unsent(transport)
        plain = transport.get_extra_info("socket")
        if plain is not None:
            self._socket = socket.socket(fileno=os.dup(plain.fileno()))
        self._is_datagram = bool(transport.get_extra_info("is_datagram"))
        self._drain_wait_s = transport.get_extra_info("drain_wait_s") or self._buffer_wait_s
        self._traffic.connects += 1
        try:
            self._made(self)
            self._owner.link_up()
            self._flush()
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)

    def data_received(self, data: bytes) -> None:
        """Bytes came in."""
        self._traffic.bytes_received += len(data)
        if self._backlog:  # TLS may deliver what it has decrypted although reading is paused
            self._backlog += data
        elif len(data) <= _PIECE_BYTES or self._is_datagram:
            self._receive(data)
        else:
            self._receive_in_pieces(data)

    def _receive_in_pieces(self, data: bytes) -> None:
        """Pass a large read on for one time slice: it may hold tens of thousands of small messages."""
        last_ns = self._clock.monotonic_ns()
        for start in range(0, len(data), _PIECE_BYTES):
            if self._transport is None or self._reason:
                return
            if self._spent_ns >= SLICE_NS:
                self._backlog = data[start:]
                if not self._is_held and not self._is_gathering:
                    self._transport.pause_reading()
                self._loop.call_soon(self._receive_backlog)
                return
            self._receive(data[start : start + _PIECE_BYTES])
            now_ns = self._clock.monotonic_ns()
            self._spent_ns, last_ns = self._spent_ns + now_ns - last_ns, now_ns

    def _receive_backlog(self) -> None:
        if self._backlog:
            data, self._backlog, self._spent_ns = self._backlog, b"", 0
            self._receive_in_pieces(data)
            if not self._is_gathering:
                self._read_on()

    def _receive(self, data: bytes) -> None:
        try:
            if self._heard is not None:
                self._heard()
                self._heard = None
            events = self._session.receive(data, self._clock.monotonic_ns())
            if events:
                self._owner.link_events(events)
            self._flush()
        except RemoteProtocolError as error:
            self._traffic.protocol_errors += 1
            self.drop(str(error))
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)

    def eof_received(self) -> bool:
        """The peer closed its side: so do we, unless the owner still has answers for it."""
        backlog, self._backlog = self._backlog, b""
        if backlog and not self._reason:  # TLS reports the end although reading is paused
            self._receive(backlog)
        answers_last: Callable[[], bool] | None = getattr(self._owner, "link_half_closed", None)
        transport = self._transport
        if answers_last is not None and transport is not None and not self._reason:
            is_tls = transport.get_extra_info("ssl_object") is not None  # which ends on both sides at once
            if answers_last() and not is_tls:
                return True
        self._reason = self._reason or CLOSED_BY_PEER
        return False

    def pause_writing(self) -> None:
        """The peer takes less than we send."""
        self._is_paused = True

    def resume_writing(self) -> None:
        """The peer caught up."""
        self._is_paused = False
        self._on_wake()

    def connection_lost(self, exc: Exception | None) -> None:
        """The link is gone."""
        self._backlog = b""
        self._alarm.cancel()
        if self._socket is not None:
            self._traffic.ip_bytes += ip_bytes(self._socket)
            self._socket.close()
            self._socket = None
        reason = self._reason or (explain(exc) if exc else "closed")
        if self._transport is not None:  # else the owner never heard of it
            self._transport = None
            self._traffic.losses += 1
            self._ending(reason)
            self._tell_lost(reason)
        if not self.lost.done():
            self.lost.set_result(reason)

    # Inside

    def _read_on(self) -> None:
        self._is_gathering = False
        transport = self._transport
        if transport is not None and not self._is_held and not self._backlog and not self._reason:
            transport.resume_reading()

    def _tell_lost(self, reason: str) -> None:
        try:
            try:
                self._owner.link_down(reason)
            finally:
                events = self._session.lost(self._clock.monotonic_ns())
                if events:
                    self._owner.link_events(events)
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)

    def _crash(self, error: Exception) -> None:
        """A fault of ours: end the link, for what the owner knows of it is no longer sure."""
        self.error = self.error or error
        self.drop(f"a fault of the gateway itself: {type(error).__name__}: {error}")

    def _on_wake(self) -> None:
        try:
            self._flush()
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)

    def _flush(self) -> None:
        self._is_wake_due = False
        transport = self._transport
        if transport is None or self._reason:  # it ends: nothing that goes out now would arrive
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
                if self._is_drain_looked_for and not self._is_drain_due:
                    self._is_drain_due = True
                    self._loop.call_soon(self._look_drained)
        self._alarm.set(self._session.deadline_ns())  # also of a peer that takes nothing

    def _look_drained(self) -> None:
        transport = self._transport
        if transport is None:
            self._is_drain_due = False
            return
        if wait_s := self._drain_wait_s():
            self._loop.call_later(wait_s, self._look_drained)
            return
        self._is_drain_due = False
        try:
            events = self._session.sent(self._clock.monotonic_ns())
            if events:
                self._owner.link_events(events)
                self._flush()
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)

    def _buffer_wait_s(self) -> float:
        if self._transport is None or not self._transport.get_write_buffer_size():
            self._drain_look_s = _DRAIN_LOOK_S
            return 0
        wait_s, self._drain_look_s = self._drain_look_s, min(_DRAIN_LOOK_S_MAX, 2 * self._drain_look_s)
        return wait_s

    def _has_moved(self) -> bool:
        """Whether the peer took something since this was asked last, and has more to take."""
        left_bytes = self.unsent_bytes
        if self._socket is not None:  # SIOCOUTQ, tcp(7): what the peer has not acknowledged
            queued = fcntl.ioctl(self._socket, termios.TIOCOUTQ, b"\0\0\0\0")
            left_bytes += int(struct.unpack("i", queued)[0])
        before, self._taken_bytes = self._taken_bytes, self._traffic.bytes_sent - left_bytes
        return bool(left_bytes) and self._taken_bytes > before

    def _on_deadline(self, now_ns: int) -> None:
        if self._transport is None:
            return
        try:
            if self._moved is not None and self._has_moved():
                self._moved(now_ns)
            events = self._session.on_deadline(now_ns)
            if events:
                self._owner.link_events(events)
            self._flush()
        except RemoteProtocolError as error:
            self._traffic.protocol_errors += 1
            self.drop(str(error))
        except Exception as error:  # noqa: BLE001 - raised where the link is kept
            self._crash(error)


def _notice_silence(transport: asyncio.BaseTransport, unacknowledged_ms: int) -> None:
    peer = transport.get_extra_info("socket")
    if peer is not None and peer.family in {socket.AF_INET, socket.AF_INET6}:
        peer.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, unacknowledged_ms)


def _limit_unsent(transport: asyncio.BaseTransport) -> None:
    """What a slow line does not take yet stays here, where its owner sees it and may send something else."""
    peer = transport.get_extra_info("socket")
    if peer is not None and peer.family in {socket.AF_INET, socket.AF_INET6}:
        peer.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _UNSENT_MAX_BYTES)


_PLAIN_WORDS: Final[dict[int, str]] = {
    errno.ECONNREFUSED: "connection refused: nothing listens there",
    errno.EHOSTUNREACH: "host unreachable",
    errno.ENETUNREACH: "network unreachable",
    errno.ECONNRESET: "connection reset by peer",
    errno.EPIPE: "connection closed by peer",
    errno.ETIMEDOUT: "the peer vanished: nothing sent was acknowledged in time",
}


CLOSED_WHERE_TLS_BEGINS: Final = "the other end closes where TLS begins: it is a plain port, or refuses us"
_NO_TLS: Final = "the other end speaks no TLS: it is a plain port, or another service"
_TLS_WORDS: Final[Mapping[str | None, str]] = MappingProxyType(
    {
        "WRONG_VERSION_NUMBER": _NO_TLS,
        "RECORD_LAYER_FAILURE": _NO_TLS,
        "UNEXPECTED_EOF_WHILE_READING": CLOSED_WHERE_TLS_BEGINS,
        "TLSV1_ALERT_PROTOCOL_VERSION": "the other end speaks only versions of TLS before 1.2",
        "UNSUPPORTED_PROTOCOL": "the other end speaks only versions of TLS before 1.2",
        "TLSV1_ALERT_UNKNOWN_CA": "the other end does not know who signed our certificate",
        "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the other end wants a certificate of ours: cert and key_file",
        "SSLV3_ALERT_CERTIFICATE_EXPIRED": "our certificate has run out, says the other end",
    }
)


def explain(error: BaseException) -> str:
    """An operating system error in one line for people."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"TLS certificate refused: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"TLS failed: {_TLS_WORDS.get(error.reason, error.reason or str(error))}"
    if isinstance(error, socket.gaierror):
        return f"the host's name cannot be looked up: {error.strerror}"
    if isinstance(error, OSError) and error.errno in _PLAIN_WORDS:
        return _PLAIN_WORDS[error.errno]
    return str(error) or type(error).__name__
