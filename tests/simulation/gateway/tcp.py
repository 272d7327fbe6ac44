"""The kernel's side of a simulated connection. It keeps lost data and resends it, also after a close.

What a gateway sends to a peer is resent with Linux's backoff, so a new connection can overtake an old one.
Other connections are lenient: they resend as soon as the path is open, and an abort discards lost data.
Those are the peers' ends, the connections between members, and those to `Network.lenient_ports`.
"""

from __future__ import annotations

import asyncio
import enum
import errno
import math
from collections import deque
from collections.abc import Callable
from contextvars import Context
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from tests.simulation.gateway.network import Network
    from tests.simulation.gateway.stream import Stream

RTO_S, RTO_MAX_S = 0.204, 120  # the first wait occurs twice, because of the tail loss probe (RFC 8985)
RESENDS_MAX, ORPHAN_RESENDS_MAX = 16, 9  # tcp(7): tcp_retries2 and tcp_orphan_retries, and that probe
IDLE_S, PROBE_S, DEAD_PEER_S = 30, 10, 60  # the options of a device's socket


class Flag(enum.Enum):
    FIN = enum.auto()
    RST = enum.auto()


@dataclass(slots=True, eq=False)
class Segment:
    """One write or flag. Times are those of the network's loop, and infinite while it is lost."""

    item: bytes | Flag
    size: int
    written_ns: int
    arrives_ns: float = math.inf
    acknowledged_ns: float = math.inf


class Tcp:
    """The send queue, timers and options of one `Stream`."""

    def __init__(self, network: Network, stream: Stream) -> None:
        self.stream: Final = stream
        self.is_closed = False  # no process has it open, or it was reset
        self.lost_bytes = 0  # written, and not on their way
        self.written_bytes = 0
        self.timeout_s = math.inf  # TCP_USER_TIMEOUT, counted from the first loss
        self.resets_on_close = False  # SO_LINGER of 0
        self._network: Final = network
        self._queue: Final[deque[Segment]] = deque()  # not acknowledged
        self._acknowledged_bytes = 0
        self._has_finished = False
        self._heard_ns = network.loop.now_ns
        self._lost_ns: int | None = None  # when the oldest segment was lost
        self._resends = 0
        self._timer: asyncio.TimerHandle | None = None
        self._probe: asyncio.TimerHandle | None = None

    @property
    def is_lenient(self) -> bool:
        stream = self.stream
        return (
            not stream.is_of_machine
            or stream.peer.is_of_machine
            or stream.port in self._network.lenient_ports
        )

    def acknowledged_bytes(self) -> int:
        queue, now_ns = self._queue, self._network.loop.now_ns
        while queue and queue[0].acknowledged_ns <= now_ns:
            self._acknowledged_bytes += queue.popleft().size
        return self._acknowledged_bytes

    def on_received(self, received: Segment) -> None:
        """Take the acknowledgement that each segment of the peer carries."""
        for segment in self._queue:
            if segment.arrives_ns <= received.written_ns:
                segment.acknowledged_ns = 0
        self.acknowledged_bytes()
        if not self._queue:
            self._stop_resending()

    def send(self, item: bytes | Flag) -> None:
        if self._network.loop.is_closed():
            return
        self.acknowledged_bytes()
        is_behind_a_loss = bool(self._queue) and self._queue[-1].arrives_ns == math.inf
        segment = Segment(item, len(item) if isinstance(item, bytes) else 0, self._network.loop.now_ns)
        self._queue.append(segment)
        self.written_bytes += segment.size
        self.lost_bytes += segment.size
        if segment.size:
            self._network.on_departure(self.stream, item, segment.written_ns)
        if not is_behind_a_loss:
            self._transmit(segment)
        if segment.acknowledged_ns == math.inf:
            self._on_loss()

    def finish(self) -> None:
        if not self._has_finished and not self.is_closed:
            self._has_finished = True
            self.send(Flag.FIN)

    def close(self) -> None:
        """Close the last descriptor. Sent data stays, unless SO_LINGER is 0 or received data is unread."""
        if self.is_closed:
            return
        if not self.resets_on_close:
            self.finish()
        if self.resets_on_close or self.stream.incoming_bytes:
            self.abort()
        self._end()

    def abort(self) -> None:
        """Discard lost data, and send a reset. The peer gets it once the path is open."""
        self.discard()
        self.send(Flag.RST)

    def discard(self) -> None:
        """End without a word to the peer."""
        self.acknowledged_bytes()
        self._queue.clear()
        self.lost_bytes = 0
        self._stop_resending()
        self._end()

    def _end(self) -> None:
        self.is_closed = True
        if self._probe is not None:
            self._probe.cancel()

    def on_path_change(self) -> None:
        """Lose what is on its way through a new cut, or resend after a cut."""
        if not self._is_path_open():
            now_ns = self._network.loop.now_ns
            for segment in reversed(self._queue):
                if now_ns < segment.arrives_ns < math.inf:
                    self.stream.peer.take_back(segment)
                    segment.arrives_ns = segment.acknowledged_ns = math.inf
                    self.lost_bytes += segment.size
                    self._on_loss()
        elif self._lost_ns is not None and not self._backs_off():
            self._resend()

    def _is_path_open(self) -> bool:
        return self._network.is_open(self.stream, self.stream.peer)

    def _backs_off(self) -> bool:
        is_reset = bool(self._queue) and self._queue[0].item is Flag.RST
        return not self.is_lenient and not is_reset

    def _transmit(self, segment: Segment) -> None:
        if not self._is_path_open():
            return
        network, peer = self._network, self.stream.peer
        now_ns, delay_ns = network.loop.now_ns, 0
        if peer.tcp.is_closed and segment.size:
            peer.tcp.abort()
        if segment.arrives_ns == math.inf:
            self.lost_bytes -= segment.size
            segment.arrives_ns = now_ns
            if not peer.tcp.is_closed:
                delay_ns = round(network.delay_s(self.stream.port) * 1e9)
                segment.arrives_ns += delay_ns
                peer.put(segment)
        peer.tcp._heard_ns = now_ns
        if segment.item is Flag.RST or network.is_open(peer, self.stream):
            if not (peer.tcp.is_closed and segment.size):
                segment.acknowledged_ns = max(now_ns, segment.arrives_ns) + delay_ns
            self._heard_ns = now_ns

    def _on_loss(self) -> None:
        if self._lost_ns is None:
            self._lost_ns = self._network.loop.now_ns
            self._wait_to_resend()

    def _wait_to_resend(self) -> None:
        if self._timer is None and self._backs_off():
            wait_s = min(RTO_S * 2 ** max(0, self._resends - 1), RTO_MAX_S)
            if self._resends:  # Linux always resends once
                wait_s = min(wait_s, self._time_left_s())
            self._timer = self._call_later(wait_s, self._on_timer)

    @property
    def lost_s(self) -> float:
        return 0 if self._lost_ns is None else (self._network.loop.now_ns - self._lost_ns) / 1e9

    def _time_left_s(self) -> float:
        return self.timeout_s - self.lost_s

    def _on_timer(self) -> None:
        self._timer = None
        is_expired = self._resends > 0 and self._time_left_s() < 1e-6
        if is_expired or self._resends >= (ORPHAN_RESENDS_MAX if self.is_closed else RESENDS_MAX):
            self.fail(errno.ETIMEDOUT)
            return
        self._resends += 1
        self._resend()
        if self._lost_ns is not None:
            self._wait_to_resend()

    def _resend(self) -> None:
        unconfirmed = [segment for segment in self._queue if segment.acknowledged_ns == math.inf]
        for segment in unconfirmed:
            if segment.size and segment.arrives_ns == math.inf:
                self._network.on_departure(self.stream, segment.item, segment.written_ns)
            self._transmit(segment)
        if all(segment.acknowledged_ns < math.inf for segment in unconfirmed):
            self._stop_resending()

    def _stop_resending(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._lost_ns, self._resends = None, None, 0

    def fail(self, number: int) -> None:
        """Reset the connection, and give its process this error."""
        self.abort()
        self.stream.fail(number)

    def start_probing(self) -> None:
        """Probe the connection while it is idle, and end it if the peer is gone."""
        idle_s, peer = (self._network.loop.now_ns - self._heard_ns) / 1e9, self.stream.peer
        if idle_s >= IDLE_S and self._lost_ns is None:
            if self._is_path_open() and self._network.is_open(peer, self.stream):
                if peer.tcp.is_closed:
                    peer.tcp.abort()
                self._heard_ns, idle_s = self._network.loop.now_ns, 0
            elif idle_s >= DEAD_PEER_S:
                self.fail(errno.ETIMEDOUT)
                return
        self._probe = self._call_later(max(IDLE_S - idle_s, PROBE_S), self.start_probing)

    def _call_later(self, wait_s: float, callback: Callable[[], None]) -> asyncio.TimerHandle:
        return self._network.loop.call_later(wait_s, callback, context=Context())


class SocketHandle:
    """A second descriptor of a connection, as the gateway's `KernelConnection`.

    A kill closes it. Later calls come from the unwinding of the dead process, and change nothing.
    """

    def __init__(self, network: Network, tcp: Tcp) -> None:
        self.tcp: Final = tcp
        self._network: Final = network
        self._earlier_loss_s = math.inf  # before the present limit began
        network.handles[self] = None
        self.limit(None)
        tcp.start_probing()

    @property
    def is_open(self) -> bool:
        return self in self._network.handles

    def limit(self, timeout_s: float | None) -> None:
        if self.is_open:
            self._earlier_loss_s = (
                math.inf if timeout_s is None else min(self._earlier_loss_s, self.tcp.lost_s)
            )
            self.tcp.timeout_s = DEAD_PEER_S if timeout_s is None else self._earlier_loss_s + timeout_s
            self.tcp.resets_on_close = timeout_s is not None

    def is_stalled(self) -> bool:
        return self.tcp.lost_s > 0

    def unacknowledged_bytes(self) -> int:
        return self.tcp.written_bytes - self.tcp.acknowledged_bytes()

    def acknowledged_bytes(self) -> int:
        return self.tcp.acknowledged_bytes()

    def reset(self) -> None:
        if self.is_open:
            self.tcp.fail(errno.ECONNRESET)

    def close(self) -> None:
        if self.is_open:
            del self._network.handles[self]
            if self.tcp.stream.is_closing():
                self.tcp.close()
