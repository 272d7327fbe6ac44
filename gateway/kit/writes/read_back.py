"""Verifies a command by reading back the written value."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.values.written_values import is_same_value
from gateway.kit.watches import Watches

READS: Final = 2  # read requests per read-back, in addition to waiting for a report


class ReadBack(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a read-back: the tag to watch, the expected value, and how to request
    it from the device.
    """

    watches: Watches
    column: int
    expected: Value
    within_ns: int
    ask: Callable[[], None]  # requests a read, since an unchanged value is not reported
    waits_first: bool = False  # wait for a report before the first read request
    least: float = 0.0  # absolute tolerance for the comparison
    is_exact: bool = False  # `expected` is rounded as the device stores it, even if it is a 32-bit float


class Verification:
    """The read-back of one command.

    It watches from `start` to `end`, as a device may report before it confirms.
    """

    def __init__(self, back: ReadBack) -> None:
        self._read_back: Final = back
        self._verified: Final[asyncio.Future[Value]] = asyncio.get_running_loop().create_future()

    def start(self) -> bool:
        """Start watching the tag. Return False if too many read-backs are already pending."""
        return self._read_back.watches.watch(self._read_back.column, self._on_value)

    def end(self) -> None:
        """Stop watching the tag."""
        self._read_back.watches.unwatch(self._read_back.column, self._on_value)

    async def result(self, command: Command, *, peer: str) -> CommandResult:
        """Return VERIFIED, or UNKNOWN if the value is not read back in time.

        `peer` is the term for the device.
        """
        back = self._read_back
        waits = READS + back.waits_first
        for attempt in range(waits):
            if attempt or not back.waits_first:
                back.ask()
            done, _ = await asyncio.wait([self._verified], timeout=back.within_ns / waits / 1e9)
            if done:
                return command.result(Outcome.VERIFIED, "", self._verified.result())
        reason = f"confirmed by the {peer}, but {back.expected!r} was not read back in time"
        return command.result(Outcome.UNKNOWN, reason)

    def _on_value(self, value: Value, quality: Quality) -> None:  # noqa: ARG002 - a bad sample has no value
        back = self._read_back
        if not self._verified.done() and is_same_value(
            value, back.expected, is_exact=back.is_exact, tolerance=back.least
        ):
            self._verified.set_result(value)
