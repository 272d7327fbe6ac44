"""The transmit queue of a link, which sends frames in order until their deadline.

A frame cannot be withdrawn from an adapter, which transmits it whenever the bus recovers. So the adapter gets
one frame at a time, and all others wait here, where they can expire.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from drivers.can.bus.interface import Confirmations, UnconfirmedFrameError
from drivers.can.bus.keys import TCP_TIMEOUT_NS
from drivers.can.wire.frame import Frame
from drivers.can.wire.withdrawal import RepeatedFrame, WithdrawableFrame
from gateway.aio.transport.device_socket import Attempt, DeviceSocket
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.contracts.gated_driver import NOT_ACTIVE, OWNS_BUS
from gateway.core.errors import LinkError

# Limit (CAN): Frames queued for transmission.
# Beyond: Commands are rejected, and protocol responses are dropped.
WAITING_MAX: Final = 1000  # frames: a quarter of a second of a full bus at 500 kbit/s
# how long a protocol's frame may wait; also the minimum confirmation timeout
RESPONSE_TIMEOUT_NS: Final = 1_000_000_000
_REPETITIONS_S: Final = 0.1  # the cyclic frames of this time share an attempt
RETRY_S: Final = 0.002  # how soon a full queue is retried; Linux does not signal free space

UNSENT: Final = QueueLimit(
    noun="can_unsent",
    unit="frames",
    what="frames queued for transmission on the CAN bus",
    beyond="commands are rejected, and protocol responses are dropped",
    lost="refused",
    labels=("link",),
    holds=("Transmitter._waiting",),
)
_NOT_CONFIRMED: Final = (
    "the adapter has the frame but has not transmitted it, and may still do so: is another node switched on?"
)
_NOT_RECEIVED: Final = "the adapter's TCP connection did not acknowledge the frame"


class _QueuedFrame:
    """A queued frame. The result of `accepted` is the future of the frame's confirmation."""

    __slots__ = ("accepted", "deadline_ns", "frame", "is_withdrawn")

    def __init__(
        self,
        frame: Frame,
        deadline_ns: int,
        accepted: asyncio.Future[asyncio.Future[str]] | None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> None:
        self.frame: Final = frame
        self.deadline_ns: Final = deadline_ns
        self.accepted: Final = accepted
        self.is_withdrawn: Final = is_withdrawn


class Transmitter:
    """The `Sender` of one link. While the bus is down it rejects frames."""

    def __init__(self, clock: Clock, *, is_silent: bool) -> None:
        """Create the transmitter. `is_silent` means that the link is listen-only."""
        self.frames_sent = 0
        self._clock: Final = clock
        self._owns_bus: Final = OWNS_BUS.get()
        self._is_silent: Final = is_silent
        self._waiting: deque[_QueuedFrame] = deque()
        self._rejected = 0
        self._bus_send: Callable[[Frame], bool] | None = None
        self._confirmations: Confirmations | None = None
        self._device_socket: DeviceSocket | None = None
        self._repetitions_until_ns = 0  # the cyclic frames before this time have an attempt
        self._retry: asyncio.TimerHandle | None = None
        self._reason = "the bus is not open yet"
        self._dropped_ns = -1  # monotonic time when a protocol's frame was last dropped

    def open(
        self,
        give: Callable[[Frame], bool],
        confirmations: Confirmations | None = None,
        device_socket: DeviceSocket | None = None,
    ) -> None:
        """Start sending through `give`, a `Bus.send`.

        Without `confirmations`, an accepted frame counts as sent. `device_socket` leads to an adapter on TCP.
        """
        self._bus_send, self._confirmations = give, confirmations
        self._device_socket, self._repetitions_until_ns = device_socket, 0

    def close(self, reason: str) -> None:
        """Discard all queued frames, because the bus is down."""
        self._bus_send, self._confirmations, self._reason = None, None, reason
        self._device_socket = None
        self._dropped_ns = self._clock.monotonic_ns()
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        waiting, self._waiting = self._waiting, deque()
        for entry in waiting:
            if entry.accepted is not None and not entry.accepted.done():
                entry.accepted.set_exception(LinkError(reason))

    async def attempt(
        self, command: Command, write: Callable[[], Awaitable[CommandResult | None]]
    ) -> CommandResult | None:
        """Run the write of a command, so that the kernel resends none of its frames after it has ended."""
        deadline_ns = command.deadline_monotonic_ns
        with Attempt(self._left_s(deadline_ns)) as attempt:
            attempt.start(self._device_socket)
            result = await write()
            if result is not None and result.outcome is Outcome.UNKNOWN:
                await self._is_received(attempt, deadline_ns)
            else:  # its frames have arrived or were never sent; others may be on their way
                attempt.leave(is_recalled=False)
            return result

    async def send(
        self, frame: Frame, *, deadline_ns: int, is_withdrawn: Callable[[], bool] | None = None
    ) -> None:
        """Queue a frame and wait until its transmission is confirmed. See `Sender.send`."""
        if self._is_silent:
            raise LinkError("the link cannot send: listen_only is set")
        if self._bus_send is None:
            raise LinkError(self._reason)
        if not self._has_space(1):
            raise TimeoutError(f"the transmit queue is full: {WAITING_MAX} frames are already waiting")
        accepted: asyncio.Future[asyncio.Future[str]] = asyncio.get_running_loop().create_future()
        self._add(_QueuedFrame(frame, deadline_ns, accepted, is_withdrawn))
        try:
            await asyncio.wait([accepted], timeout=max(0, deadline_ns - self._clock.monotonic_ns()) / 1e9)
        finally:
            accepted.cancel()  # a frame that is still queued is never sent
        if accepted.cancelled():
            if self._confirmations is not None and self._confirmations.is_busy():
                raise TimeoutError("the adapter has not transmitted an earlier frame yet")
            raise TimeoutError("timed out waiting for the bus to accept the frame")
        await self._confirm(accepted.result(), deadline_ns)

    def send_soon(self, frames: Sequence[Frame]) -> bool:
        """Queue frames without waiting, and return False if they are dropped. See `Sender.send_soon`."""
        now_ns = self._clock.monotonic_ns()
        if self._is_silent or self._bus_send is None or not self._has_space(len(frames)):
            self._dropped_ns = now_ns
            return False
        is_cyclic = any(isinstance(frame, RepeatedFrame) for frame in frames)
        if is_cyclic and self._device_socket is not None and self._device_socket.is_stalled():
            return False  # they would arrive in a burst
        for frame in frames:
            is_withdrawn = frame.is_withdrawn if isinstance(frame, WithdrawableFrame) else None
            self._add(_QueuedFrame(frame, now_ns + RESPONSE_TIMEOUT_NS, None, is_withdrawn))
        return True

    async def flush(self, *, since_ns: int) -> None:
        """Wait until the frames queued since `since_ns` are transmitted. See `Sender.flush`."""
        deadline_ns = self._clock.monotonic_ns() + RESPONSE_TIMEOUT_NS
        last = self._waiting[-1] if self._waiting else None
        while last in self._waiting:  # polling: this is rare, and protocol frames have no future
            if self._clock.monotonic_ns() > deadline_ns:
                raise UnconfirmedFrameError(_NOT_CONFIRMED)
            await asyncio.sleep(RETRY_S)
        if self._dropped_ns >= since_ns:
            raise UnconfirmedFrameError("not all frames of the message were transmitted")
        await self._confirm(self._confirmation(), deadline_ns)

    def level(self) -> QueueLevel:
        """Return the depth of the queue."""
        return UNSENT.at(len(self._waiting), WAITING_MAX, self._rejected)

    async def _confirm(self, confirmation: asyncio.Future[str], deadline_ns: int) -> None:
        with Attempt(self._left_s(deadline_ns)) as attempt:
            attempt.start(self._device_socket)
            if not confirmation.done():
                await asyncio.wait([confirmation], timeout=attempt.timeout_s)
            error = confirmation.result() if confirmation.done() else _NOT_CONFIRMED
            if not await self._is_received(attempt, deadline_ns):
                error = _NOT_RECEIVED
        if error:
            raise UnconfirmedFrameError(error)

    async def _is_received(self, attempt: Attempt, deadline_ns: int) -> bool:
        """Wait until an adapter on TCP has all frames so far, and return False if it does not get them."""
        attempt.mark_written()
        if not attempt.is_acknowledged():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._left_s(deadline_ns)):
                    await attempt.wait_acknowledged()
        return attempt.is_acknowledged()

    def _limit_repetitions(self, now_ns: int) -> None:
        """Let the next cyclic frames expire on their way to an adapter on TCP, as those of a command do."""
        if self._device_socket is None or now_ns < self._repetitions_until_ns:
            return
        self._repetitions_until_ns = now_ns + round(_REPETITIONS_S * 1e9)
        attempt, loop = Attempt(TCP_TIMEOUT_NS / 1e9), asyncio.get_running_loop()
        attempt.start(self._device_socket)
        loop.call_later(2 * _REPETITIONS_S, attempt.mark_written)  # a thread writes the frames
        loop.call_later(attempt.timeout_s, attempt.end)

    def _left_s(self, deadline_ns: int) -> float:
        left_ns = max(RESPONSE_TIMEOUT_NS, deadline_ns - self._clock.monotonic_ns())
        return (left_ns if self._device_socket is None else min(left_ns, TCP_TIMEOUT_NS)) / 1e9

    def _confirmation(self) -> asyncio.Future[str]:
        if self._confirmations is not None:
            return self._confirmations.confirmation()
        confirmed: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        confirmed.set_result("")
        return confirmed

    def _has_space(self, count: int) -> bool:
        if len(self._waiting) + count > WAITING_MAX:
            self._rejected += count
            return False
        return True

    def _add(self, entry: _QueuedFrame) -> None:
        self._waiting.append(entry)
        if self._retry is None:
            self._send()

    def _resume(self) -> None:
        if self._retry is None:
            self._send()

    def _send(self) -> None:
        self._retry = None
        waiting, send, confirmations = self._waiting, self._bus_send, self._confirmations
        while waiting and send is not None:
            if self._owns_bus is not None and not self._owns_bus():
                self.close(NOT_ACTIVE)
                return
            entry, now_ns = waiting[0], self._clock.monotonic_ns()
            if entry.is_withdrawn is not None and entry.is_withdrawn():
                waiting.popleft()
                if entry.accepted is not None:
                    entry.accepted.cancel()
                continue
            if now_ns > entry.deadline_ns or (entry.accepted is not None and entry.accepted.done()):
                waiting.popleft()
                if entry.accepted is None:
                    self._dropped_ns = now_ns
                continue
            if confirmations is not None and confirmations.is_busy():
                confirmations.when_idle(self._resume)
                return
            if isinstance(entry.frame, RepeatedFrame):
                self._limit_repetitions(now_ns)
            try:
                is_accepted = send(entry.frame)
            except LinkError as error:  # affects only this frame; the receiver detects a bus that is down
                waiting.popleft()
                if entry.accepted is None:
                    self._dropped_ns = now_ns
                else:
                    entry.accepted.set_exception(error)
                continue
            if not is_accepted:
                self._retry = asyncio.get_running_loop().call_later(RETRY_S, self._send)
                return
            waiting.popleft()
            self.frames_sent += 1
            if entry.accepted is not None:
                entry.accepted.set_result(self._confirmation())
