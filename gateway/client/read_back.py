"""Whether a point shows what was written to it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.client.watches import Watches
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Value
from gateway.core.quality import Quality

READS: Final = 2  # that a read-back asks for, besides waiting for a report
_SINGLE: Final = 1e-6  # what a float loses on its way through 32 bits, and some


class ReadBack(msgspec.Struct, frozen=True, kw_only=True):
    """Where it shows that a command was carried out, and how to have the device say it."""

    watches: Watches
    column: int
    expected: Value
    within_ns: int
    ask: Callable[[], None]  # for what changed nothing is not reported
    waits_first: bool = False  # for a report, before it asks
    least: float = 0.0  # a difference that means nothing, however small the number


class Verification:
    """Of one command. It listens from `begin` to `end`: a device may report before it confirms."""

    def __init__(self, back: ReadBack) -> None:
        self._back: Final = back
        self._shown: Final[asyncio.Future[Value]] = asyncio.get_running_loop().create_future()

    def begin(self) -> bool:
        """False where too many commands wait for their read-back already."""
        return self._back.watches.watch(self._back.column, self._take)

    def end(self) -> None:
        """It is over, however it went."""
        self._back.watches.unwatch(self._back.column, self._take)

    async def result(self, command: Command, *, peer: str) -> CommandResult:
        """VERIFIED, or UNKNOWN when the point did not show it in time. `peer`: what a device is called."""
        back = self._back
        waits = READS + back.waits_first
        for turn in range(waits):
            if turn or not back.waits_first:
                back.ask()
            done, _ = await asyncio.wait([self._shown], timeout=back.within_ns / waits / 1e9)
            if done:
                return command.result(Outcome.VERIFIED, "", self._shown.result())
        reason = f"confirmed by the {peer}, but it did not show {back.expected!r} in time"
        return command.result(Outcome.UNKNOWN, reason)

    def _take(self, value: Value, quality: Quality) -> None:  # noqa: ARG002 - what is bad has no value
        if not self._shown.done() and self._is_expected(value):
            self._shown.set_result(value)

    def _is_expected(self, found: Value) -> bool:
        written = self._back.expected
        if isinstance(found, float) and isinstance(written, int | float):
            return abs(found - written) <= max(abs(written) * _SINGLE, self._back.least)
        return found == written
