"""Checks a device's `expect`: words with fixed contents, which show that its addresses have not moved."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.quality import Quality
from gateway.kit.reading import OnReading, Reading

MISMATCH: Final = q.BAD | q.CONFIG_FAULT
_CHECK_EVERY_S: Final = 0.25  # during a long scan, whose responses wait for the next check


class ExpectedWords(msgspec.Struct, frozen=True):
    """An entry of `expect`. Its fields are stored with the end of a pulse."""

    name: str
    at: str
    allowed: tuple[tuple[int, ...], ...]  # for each big-endian word

    @property
    def size(self) -> int:
        """The number of bytes to read."""
        return 2 * len(self.allowed)

    def example(self) -> bytes:
        """Return matching contents, for a simulator."""
        return b"".join(allowed[-1].to_bytes(2) for allowed in self.allowed)

    def mismatch(self, data: bytes, *, missing: str = "no such address") -> str:
        """Describe how `data` differs from the expected words, or return "". Empty data never match."""
        words = struct.unpack(f">{len(data) // 2}H", data)
        if words and all(word in allowed for word, allowed in zip(words, self.allowed, strict=True)):
            return ""
        found = ", ".join(map(str, words)) or missing
        expected = ", ".join(" or ".join(map(str, allowed)) for allowed in self.allowed)
        return (
            f"the map does not fit the device ({self.name}): found {found} at {self.at}, expected {expected}"
        )


class FailedCheck(NamedTuple):
    """Why an entry is not met."""

    reason: str
    quality: Quality = MISMATCH  # of the tags that it covers
    is_mismatch: bool = True  # False if it is only unknown whether the addresses have moved


class UnreadableError(Exception):
    """The device rejected the read of an entry for a reason that implies nothing about its addresses."""

    def __init__(self, reason: str, quality: Quality) -> None:
        super().__init__(reason)
        self.quality: Final = quality


ReadWords: TypeAlias = Callable[[ExpectedWords], Awaitable[bytes]]
"""Reads an entry, and returns b"" if the address does not exist. Raises `UnreadableError` or `LinkError`."""

Coverage: TypeAlias = Mapping[ExpectedWords, frozenset[int]]
"""The columns of a layout that each entry covers."""


class Expectations:
    """The results of the checks on one link. Methods raise the `LinkError` of a read."""

    def __init__(self, clock: Clock, on_change: Callable[[], None]) -> None:
        """`on_change` is called when an entry begins or ceases to show another layout."""
        self._clock: Final = clock
        self._on_change: Final = on_change
        self._met: Final[set[ExpectedWords]] = set()  # at their last check on this connection
        self._mismatches: Final[dict[ExpectedWords, str]] = {}  # the last result of each that was readable

    def on_connected(self) -> None:
        """Require a new check before the next read."""
        self._met.clear()

    def is_met(self, entry: ExpectedWords) -> bool:
        """Return whether the last check on this connection has passed."""
        return entry in self._met

    def last_mismatch(self, entries: Iterable[ExpectedWords]) -> str:
        """Return the first of `entries` whose last check has shown another layout, or ""."""
        return next(filter(None, map(self._mismatches.get, entries)), "")

    async def first_failure(self, read: ReadWords, entries: Iterable[ExpectedWords]) -> FailedCheck | None:
        """Check `entries` now, as a write requires."""
        for entry in entries:
            if failure := await self._check(read, entry):
                return failure
        return None

    async def first_mismatch(self, read: ReadWords, entries: Iterable[ExpectedWords]) -> str:
        """Check `entries` now, and return the first that shows another layout. Mere doubt returns ""."""
        for entry in entries:
            if (failure := await self._check(read, entry)) and failure.is_mismatch:
                return failure.reason
        return ""

    async def scan(
        self,
        read: ReadWords,
        coverage: Coverage,
        scan: Callable[[OnReading], Awaitable[None]],
        take: OnReading,
    ) -> None:
        """Run `scan`, and pass its readings to `take`. A value counts only between two checks that pass."""
        held: list[Reading] = []

        def hold(reading: Reading) -> None:
            if reading.monotonic_ns is None:
                reading = msgspec.structs.replace(reading, monotonic_ns=self._clock.monotonic_ns())
            held.append(reading)

        failures = await self._failures(read, [entry for entry in coverage if entry not in self._met])
        task = asyncio.ensure_future(scan(hold))
        try:
            is_complete = False
            while not is_complete:
                await asyncio.wait([task], timeout=_CHECK_EVERY_S)
                if is_complete := task.done():
                    task.result()
                if readings := held.copy():
                    held.clear()
                    failures |= await self._failures(read, coverage)
                    for reading in readings:
                        take(_with_failures(reading, failures, coverage) if failures else reading)
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)  # another exception is already propagating

    async def _failures(
        self, read: ReadWords, entries: Iterable[ExpectedWords]
    ) -> dict[ExpectedWords, FailedCheck]:
        return {entry: failure for entry in entries if (failure := await self._check(read, entry))}

    async def _check(self, read: ReadWords, entry: ExpectedWords) -> FailedCheck | None:
        try:
            reason = entry.mismatch(await read(entry))
        except UnreadableError as error:
            self._met.discard(entry)
            if previous := self._mismatches.get(entry):
                return FailedCheck(previous)
            reason = f"cannot read {entry.at} to check that the map fits the device ({entry.name}): {error}"
            return FailedCheck(reason, error.quality, is_mismatch=False)
        previous, self._mismatches[entry] = self._mismatches.get(entry), reason
        (self._met.discard if reason else self._met.add)(entry)
        if previous is not None and bool(previous) != bool(reason):
            self._on_change()
        return FailedCheck(reason) if reason else None


def _with_failures(
    reading: Reading, failures: Mapping[ExpectedWords, FailedCheck], coverage: Coverage
) -> Reading:
    if reading.values:
        cells = {
            column: (None, failure.quality, None)
            for entry, failure in failures.items()
            for column in coverage[entry].intersection(reading.column_numbers())
        }
        reading = reading.with_cells(cells)
    return msgspec.structs.replace(reading, reason=next(iter(failures.values())).reason)
