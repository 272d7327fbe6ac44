"""What programs read and write, by rule: each member counts, and the agent adds it up for the policies."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

READS: Final = SITES + b"reads/"  # and the member
TELL_S: Final = 10.0
_encode: Final = msgspec.msgpack.Encoder().encode


class Counts(msgspec.Struct, frozen=True, array_like=True):
    """Of one member since its process started."""

    run: str
    bytes: dict[str, int]  # read, by rule; a key that is missing counts as one byte
    writes: dict[str, int] = {}  # also those that were refused


_counts: Final = msgspec.msgpack.Decoder(Counts).decode


class UseCounter:
    """Of one member. `read` and `write` are called for each key, `run` runs beside them."""

    def __init__(
        self, matches: Sequence[str], engine: Engine, *, member: str, run: str, on_demand: Sequence[str] = ()
    ) -> None:
        """`matches`: of the rules. `run`: a name that no process of this member ever had.

        `on_demand`: matches of the rules whose copy may be paused or given up while it is not used.
        """
        self._on_demand: Final = {match: _range_of(match) for match in on_demand}
        self._matches: Final = tuple(matches)
        self._rules: Final = RuleFinder(matches)
        self._engine: Final = engine
        self._key: Final = READS + member.encode()
        self._run: Final = run
        self._bytes: Final[dict[str, int]] = {}
        self._writes: Final[dict[str, int]] = {}
        self._is_new = False

    def read(self, key: bytes, size: int) -> None:
        """Somebody has read a key, or would have."""
        self._count(self._bytes, key, max(size, 1))

    def write(self, key: bytes) -> None:
        """Somebody writes or deletes a key, or wants to."""
        self._count(self._writes, key, 1)

    def need(self, first: bytes, end: bytes) -> None:
        """Count any access to the keys from `first` up to `end`, or to `first` alone, as use of their copy.

        This covers lists, queries, watches and downloads, also of keys that have not arrived yet.
        """
        for match, (begin, stop) in self._on_demand.items():
            if begin <= first < stop or first < begin < end:
                self._bytes[match] = self._bytes.get(match, 0) + 1
                self._is_new = True

    def _count(self, counts: dict[str, int], key: bytes, count: int) -> None:
        at = self._rules.find(key)
        if at is not None:
            counts[self._matches[at]] = counts.get(self._matches[at], 0) + count
            self._is_new = True

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await asyncio.sleep(TELL_S)
            if self._is_new:
                self._is_new = False
                try:
                    await self._engine.change(
                        Put(self._key, _encode(Counts(self._run, self._bytes, self._writes)))
                    )
                except GatewayError as error:
                    self._is_new = True
                    _log.debug("reads are told later", extra={"reason": str(error)})


class UseSums:
    """What all members have counted since the last call of `take`."""

    def __init__(self, copy: StoreCopy) -> None:
        self._copy: Final = copy
        self._before: Final = {key: _counts(item.value) for key, item in copy.range(READS, end_of(READS))}

    def take(self) -> tuple[dict[str, int], dict[str, int]]:
        """Bytes read, and writes: by rule."""
        read, written = dict[str, int](), dict[str, int]()
        for key, item in self._copy.range(READS, end_of(READS)):
            new, before = _counts(item.value), self._before.get(key)
            known = before if before is not None and before.run == new.run else Counts(new.run, {})
            _add(read, new.bytes, known.bytes)
            _add(written, new.writes, known.writes)
            self._before[key] = new
        return read, written


def _range_of(match: str) -> tuple[bytes, bytes]:
    first = match.removesuffix("*").encode()
    return first, end_of(first) if match.endswith("*") else first + b"\x00"


def _add(sums: dict[str, int], new: Mapping[str, int], known: Mapping[str, int]) -> None:
    for match, count in new.items():
        if count > known.get(match, 0):
            sums[match] = sums.get(match, 0) + count - known.get(match, 0)
