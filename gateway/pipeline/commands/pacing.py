"""Passes a burst of commands to each driver in order, and only as fast as the driver completes them.

A driver's own queue is short, and a command expires there at a fixed time. Here, it can wait for as long as
its link makes progress. It first waits for its device and then for its link, so that a burst for one device
does not hold up the others. Links are independent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from gateway.core.clock import Clock

ROUND_MIN: Final = 4  # the last of them is sent in time even if each takes `PROBE_S`
ROUND_MAX: Final = 64  # every driver can queue that many
PROBE_S: Final = 3.0
QUICK_ROUND_S: Final = 2.0


class Turn:
    """A command's place in the queues of its device and link."""

    __slots__ = ("device", "link", "ready")

    def __init__(self, device: str, link: str) -> None:
        self.device: Final = device
        self.link: Final = link
        self.ready: Final[asyncio.Future[None]] = asyncio.get_running_loop().create_future()


class _Rounds:
    """Admits turns in rounds. The pause between two rounds lets the driver send a read.

    A round that was quick and ran side by side doubles the size of the next one, and any other halves it.
    If nothing ends for `PROBE_S`, one more turn is admitted, as the others may only wait for dead devices.
    """

    def __init__(self, admit: Callable[[Turn], None]) -> None:
        self._admit: Final = admit
        self._loop: Final = asyncio.get_running_loop()
        self._waiting: Final[dict[Turn, None]] = {}  # oldest first
        self._active: Final[list[Turn]] = []  # likewise
        self._size = ROUND_MIN
        self._timer: asyncio.TimerHandle | None = None
        self._began_s = self._loop.time()
        self._first_end_s: float | None = None
        self._was_reordered = False

    def __bool__(self) -> bool:
        return bool(self._active or self._waiting)

    def enter(self, turn: Turn) -> None:
        self._waiting[turn] = None
        if len(self._waiting) == 1:
            self._admit_next(self._size - len(self._active))

    def leave(self, turn: Turn, *, was_answered: bool) -> None:
        if turn not in self._active:
            self._waiting.pop(turn, None)
            return
        index, now_s = self._active.index(turn), self._loop.time()
        del self._active[0 if was_answered else index : index + 1]  # those that it overtook hold up nothing
        self._was_reordered |= was_answered and index > 0
        if self._first_end_s is None:
            self._first_end_s = now_s
        if self._active:
            self._admit_next(0)
            return
        took_s = now_s - self._began_s
        was_parallel = self._was_reordered or self._first_end_s - self._began_s > took_s / 2
        size = self._size * 2 if was_parallel and took_s < QUICK_ROUND_S else self._size // 2
        self._size = min(max(size, ROUND_MIN), ROUND_MAX)
        self._began_s, self._first_end_s, self._was_reordered = now_s, None, False
        self._admit_next(self._size)

    def _admit_next(self, count: int) -> None:
        """Admit up to `count` turns, and restart the timer for the rest."""
        for turn in list(islice(self._waiting, max(count, 0))):
            del self._waiting[turn]
            self._active.append(turn)
            self._admit(turn)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(PROBE_S, self._admit_next, 1) if self._waiting else None


class Pacing:
    """The queues of all devices and links. Used only from the event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self.links: Mapping[str, str] = {}  # the link of each device
        self._devices: Final[dict[str, _Rounds]] = {}
        self._links: Final[dict[str, _Rounds]] = {}
        self._answered_ns: Final[dict[str, int]] = {}  # by link

    def enter(self, device: str) -> Turn:
        """Queue a command. The caller must always call `leave` afterwards."""
        turn = Turn(device, self.links.get(device, device))
        if device not in self._devices:
            self._devices[device] = _Rounds(self._enter_link)
        self._devices[device].enter(turn)
        return turn

    def _enter_link(self, turn: Turn) -> None:
        if turn.link not in self._links:
            self._links[turn.link] = _Rounds(lambda admitted: admitted.ready.set_result(None))
        self._links[turn.link].enter(turn)

    def leave_link(self, turn: Turn, *, was_answered: bool) -> None:
        """Let the link go on, because the command at most waits for its device to show or finish it."""
        if was_answered:
            self._answered_ns[turn.link] = self._clock.monotonic_ns()
        _leave(self._links, turn.link, turn, was_answered=was_answered)

    def leave(self, turn: Turn, *, was_answered: bool) -> None:
        """End a command. `was_answered` means that the device has confirmed or rejected it."""
        self.leave_link(turn, was_answered=was_answered)
        _leave(self._devices, turn.device, turn, was_answered=was_answered)

    def answered_ns(self, device: str) -> int | None:
        """Return the monotonic time at which a command on the device's link was last answered."""
        return self._answered_ns.get(self.links.get(device, device))


def _leave(queues: dict[str, _Rounds], name: str, turn: Turn, *, was_answered: bool) -> None:
    if (rounds := queues.get(name)) is not None:
        rounds.leave(turn, was_answered=was_answered)
        if not rounds:
            del queues[name]
