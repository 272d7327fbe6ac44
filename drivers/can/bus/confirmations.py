"""Tracks whether an adapter has sent a frame. See `Confirmations` in `interface.py`.

A network interface echoes a frame once another node has acknowledged it. Other adapters report less: that
their driver accepted the frame and, on a serial line, perhaps that the adapter accepted or rejected it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from drivers.can.bus.network_interface import TransmitState

CHECK_S: Final = 0.5  # how often the interface is inspected while an echo is missing
STUCK_S: Final = 1.0  # after this time the status reports a frame that was not transmitted
REPLY_S: Final = 1.0  # reply timeout for a serial adapter that acknowledges frames
REJECTION_S: Final = 0.05  # how long any other serial adapter has to reject a frame
POLL_S: Final = 0.005
CLOSED: Final = "the bus went down before the frame was confirmed"
_LOST: Final = "the interface dropped the frame or its confirmation"


class _PendingFrame:
    """The frame that an adapter holds, and the callers that wait for it."""

    def __init__(self) -> None:
        self._loop: Final = asyncio.get_running_loop()
        self._is_busy = False
        self._unconfirmed_reason = ""  # why the last frame is unconfirmed, once the adapter is idle
        self._result: asyncio.Future[str] | None = None
        self._on_idle: Callable[[], None] | None = None

    def is_busy(self) -> bool:
        """Return whether the adapter still holds the frame."""
        return self._is_busy

    def when_idle(self, callback: Callable[[], None]) -> None:
        """Call `callback` once the adapter is no longer busy."""
        if self._is_busy:
            self._on_idle = callback
            self._watch()
        else:
            self._loop.call_soon(callback)

    def confirmation(self) -> asyncio.Future[str]:
        """Return a future of the frame's result. See `Confirmations.confirmation`."""
        result = self._result or self._loop.create_future()
        if self._is_busy:
            self._result = result
            self._watch()
        else:
            result.set_result(self._unconfirmed_reason)
        return result

    def close(self) -> None:
        """Resolve a pending confirmation as unconfirmed."""
        self._on_idle = None
        if self._is_busy:
            self._finish(CLOSED)

    def _watch(self) -> None:
        """Start any monitoring that is needed only while a caller waits. Subclasses override this."""

    def _finish(self, error: str) -> None:
        self._is_busy, self._unconfirmed_reason = False, error
        result, on_idle = self._result, self._on_idle
        self._result = self._on_idle = None
        if result is not None:
            result.set_result(error)
        if on_idle is not None:
            self._loop.call_soon(on_idle)


class EchoConfirmations(_PendingFrame):
    """Confirmations for a network interface, based on the echo of each frame.

    An echo may never arrive: Linux or the controller can drop a frame, and a full receive buffer can drop its
    echo. A frame counts as lost only on evidence that it is no longer queued, never after a mere timeout.
    """

    def __init__(
        self,
        *,
        inspect: Callable[[], TransmitState | None],
        dropped: Callable[[], int],
        hurry: Callable[[bool], None],
    ) -> None:
        """Create the tracker.

        `dropped` returns the receive drop count. `hurry` turns immediate reading on or off.
        """
        super().__init__()
        self._inspect: Final = inspect
        self._dropped: Final = dropped
        self._hurry: Final = hurry
        self._frame = (0, b"")
        self._sent_s = 0.0
        self._dropped_before = 0
        self._state: TransmitState | None = None  # the state at the last check for this frame
        self._timer: asyncio.TimerHandle | None = None

    def sent(self, identifier: int, data: bytes) -> None:
        """Record a frame that the socket accepted."""
        self._is_busy, self._frame, self._state = True, (identifier, data), None
        self._sent_s, self._dropped_before = self._loop.time(), self._dropped()

    def on_echo(self, identifier: int, data: bytes) -> None:
        """Handle the echo of a frame, which may be an older one."""
        if self._is_busy and (identifier, data) == self._frame:
            self._finish("")

    def is_stuck(self) -> bool:
        """Return whether the echo is overdue."""
        return self._is_busy and self._loop.time() - self._sent_s > STUCK_S

    def _watch(self) -> None:
        if self._timer is None:
            self._timer = self._loop.call_later(CHECK_S, self._check)
            self._hurry(True)

    def _check(self) -> None:
        before, state = self._state, self._inspect()
        self._state = state
        if before is not None and state is not None and self._is_lost(before, state):
            self._finish(_LOST)
        else:
            self._timer = self._loop.call_later(CHECK_S, self._check)

    def _is_lost(self, before: TransmitState, state: TransmitState) -> bool:
        if state.queued:
            return False
        # If the bus carries other traffic, a controller that still held the frame would have sent it.
        return state != before or state.is_one_shot or self._dropped() != self._dropped_before

    def _finish(self, error: str) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._hurry(False)
        super()._finish(error)


class Replies(Protocol):
    """The counts of a serial adapter's replies, which another thread increments."""

    accepted: int
    rejected: int


class WriteConfirmations(_PendingFrame):
    """Confirmations for python-can adapters: the driver accepted the frame, and the adapter did not reject
    it.
    """

    def __init__(self, replies: Replies | None) -> None:
        """Create the tracker.

        `replies` holds a serial adapter's reply counts, or is None for other adapters.
        """
        super().__init__()
        self._replies: Final = replies
        self._unwritten = 0
        self._replies_due = 0  # the reply count once all frames so far are acknowledged
        self._rejected_before = 0
        self._is_closed = False

    def sent(self) -> None:
        """Record a frame that was queued for the writing thread."""
        self._is_busy = True
        self._unwritten += 1
        if (replies := self._replies) is not None:
            self._replies_due = max(self._replies_due, replies.accepted + replies.rejected) + 1
            self._rejected_before = replies.rejected

    def written(self) -> None:
        """Record that the adapter's driver accepted a frame."""
        self._unwritten -= 1
        if self._is_busy and not self._unwritten:
            self._finish("")

    def confirmation(self) -> asyncio.Future[str]:
        """Return a future of the frame's result. Later frames do not wait for a serial adapter's reply."""
        written, replies = super().confirmation(), self._replies
        if replies is None:
            return written
        result: asyncio.Future[str] = self._loop.create_future()
        due, rejected = self._replies_due, self._rejected_before

        def poll(polls: int) -> None:
            count = replies.accepted + replies.rejected
            if written.result() or self._is_closed:
                result.set_result(CLOSED)
            elif replies.rejected != rejected:  # a reply does not identify its frame, so this is not certain
                result.set_result(
                    "the adapter rejected a frame: is its buffer full, or is it in listen-only mode?"
                )
            elif count >= due:
                result.set_result("")
            elif polls * POLL_S < (REPLY_S if replies.accepted else REJECTION_S):
                self._loop.call_later(POLL_S, poll, polls + 1)
            else:
                self._replies_due = count
                result.set_result("the adapter did not acknowledge the frame" if replies.accepted else "")

        written.add_done_callback(lambda _written: poll(0))
        return result

    def close(self) -> None:
        """Resolve pending confirmations as unconfirmed."""
        self._is_closed = True
        super().close()
