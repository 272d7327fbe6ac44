"""Keeps commands apart whose targets must not be operated at the same time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import reject_if_inhibited

TargetT = TypeVar("TargetT")


class Conflicts(Generic[TargetT]):
    """The targets in progress on one link. Every successful `enter` must be followed by `leave`."""

    def __init__(self, conflict: Callable[[TargetT, TargetT], str | None], *, clock: Clock) -> None:
        """`conflict(target, running)` returns why `target` cannot start during a command to `running`."""
        self.rejected = 0
        self._conflict: Final = conflict
        self._clock: Final = clock
        self._running: Final[list[TargetT]] = []
        self._waiting: Final[dict[asyncio.Future[None], TargetT]] = {}  # oldest first

    async def enter(self, command: Command, target: TargetT, *, waits: bool) -> CommandResult | None:
        """Return None once the command may start, or else its result. `waits` is as in `CommandSlots`."""
        reason = self._reason(target)
        if reason is None:
            self._running.append(target)
            return None
        if not waits:
            self.rejected += 1
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.BUSY)
        if await self._wait(target, command.deadline_monotonic_ns - self._clock.monotonic_ns()):
            inhibited = reject_if_inhibited(command)
            if inhibited is None and self._clock.monotonic_ns() <= command.deadline_monotonic_ns:
                return None
            self.leave(target)
            if inhibited is not None:
                return inhibited
        return command.result(Outcome.EXPIRED, f"expired while waiting: {reason}", cause=RejectionCause.BUSY)

    def leave(self, target: TargetT) -> None:
        """End a command, and start those that waited only for it."""
        self._running.remove(target)
        for turn, waiting in list(self._waiting.items()):
            if self._reason(waiting) is None:
                self._running.append(self._waiting.pop(turn))
                turn.set_result(None)

    def _reason(self, target: TargetT) -> str | None:
        return next(filter(None, (self._conflict(target, running) for running in self._running)), None)

    async def _wait(self, target: TargetT, within_ns: int) -> bool:
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting[turn] = target
        try:
            await asyncio.wait([turn], timeout=max(within_ns, 0) / 1e9)
        except asyncio.CancelledError:
            if turn.done():
                self.leave(target)
            raise
        finally:
            self._waiting.pop(turn, None)
        return turn.done()
