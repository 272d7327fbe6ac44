"""Passes a burst of commands to each driver in order, and only as fast as the driver completes them.

A driver's own queue is short, and a command expires there at a fixed time. Here, it can wait for as long as
its link makes progress. It first waits for its device and then for its link, so that a burst for one device
does not hold up the others. Links are independent. A device's commands keep their order, but a device that
has a switching command goes first on its link.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from itertools import chain
from typing import Final

from gateway.core.clock import Clock
from gateway.core.command import CommandResult, Outcome, RejectionCause

ROUND_MIN: Final = 4  # the last of them is sent in time even if each takes `PROBE_S`
ROUND_MAX: Final = 64  # every driver can queue that many
PROBE_S: Final = 3.0
QUICK_ROUND_S: Final = 2.0


class Turn:
    """A command's place in the queues of its device and link."""

    __slots__ = ("device", "is_urgent", "link", "ready")

    def __init__(self, device: str, link: str) -> None:
        self.device: Final = device
        self.link: Final = link
        self.is_urgent = False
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
        self._promoted: Final[dict[Turn, None]] = {}  # those of them that go first
        self._active: Final[list[Turn]] = []  # oldest first
        self._size = ROUND_MIN
        self._timer: asyncio.TimerHandle | None = None
        self._began_s = self._loop.time()
        self._first_end_s: float | None = None
        self._was_reordered = False

    def __bool__(self) -> bool:
        return bool(self._active or self._waiting)

    def __iter__(self) -> Iterator[Turn]:
        return chain(self._active, self._waiting)

    def enter(self, turn: Turn) -> None:
        self._waiting[turn] = None
        if len(self._waiting) == 1:
            self._admit_next(self._size - len(self._active))

    def promote(self, turn: Turn) -> None:
        if turn in self._waiting:
            self._promoted[turn] = None

    def leave(self, turn: Turn, *, was_answered: bool) -> None:
        if turn not in self._active:
            self._waiting.pop(turn, None)
            self._promoted.pop(turn, None)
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
        for _ in range(min(count, len(self._waiting))):
            turn = next(iter(self._promoted or self._waiting))
            del self._waiting[turn]
            self._promoted.pop(turn, None)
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
        self._moved_ns: Final[dict[str, int]] = {}  # by link
        self._silent: Final[set[str]] = set()  # devices whose last command had no response

    def enter(self, device: str, *, is_urgent: bool) -> Turn:
        """Queue a command. The caller must always call `leave` afterwards."""
        turn = Turn(device, self.links.get(device, device))
        if device not in self._devices:
            self._devices[device] = _Rounds(self._enter_link)
        self._devices[device].enter(turn)
        if is_urgent and not turn.ready.done():
            for earlier in self._devices[device]:  # a start must not overtake its set-point
                earlier.is_urgent = True
                if (link := self._links.get(earlier.link)) is not None:
                    link.promote(earlier)
        return turn

    def _enter_link(self, turn: Turn) -> None:
        if turn.link not in self._links:
            self._links[turn.link] = _Rounds(lambda admitted: admitted.ready.set_result(None))
        self._links[turn.link].enter(turn)
        if turn.is_urgent:
            self._links[turn.link].promote(turn)

    def leave_link(self, turn: Turn) -> None:
        """Let the link go on, because the device has responded."""
        self._moved_ns[turn.link] = self._clock.monotonic_ns()
        self._silent.discard(turn.device)
        _leave(self._links, turn.link, turn, was_answered=True)

    def leave(self, turn: Turn, result: CommandResult | None) -> None:
        """End a command. `result` is None if it has none."""
        was_answered = result is not None and (
            result.outcome.is_confirmed or result.cause is RejectionCause.DEVICE
        )
        if was_answered:
            self.leave_link(turn)
        else:
            if result is not None and result.outcome is Outcome.UNKNOWN and turn.device not in self._silent:
                self._silent.add(turn.device)
                self._moved_ns[turn.link] = self._clock.monotonic_ns()
            _leave(self._links, turn.link, turn, was_answered=False)
        _leave(self._devices, turn.device, turn, was_answered=was_answered)

    def moved_ns(self, device: str) -> int | None:
        """Return when the device's link last had a response, or found a further device silent."""
        return self._moved_ns.get(self.links.get(device, device))


def _leave(queues: dict[str, _Rounds], name: str, turn: Turn, *, was_answered: bool) -> None:
    if (rounds := queues.get(name)) is not None:
        rounds.leave(turn, was_answered=was_answered)
        if not rounds:
            del queues[name]
