"""Count reads and writes by rule.

Each member keeps its own counts, and the agent sums them for the policies.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.keyvalue.paused_rules import READS, Counts
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

PUBLISH_INTERVAL_S: Final = 10.0
_encode: Final = msgspec.msgpack.Encoder().encode
_counts: Final = msgspec.msgpack.Decoder(Counts).decode


class UseCounter:
    """One member's usage counter.

    Call `read` and `write` for each key, and start `run` to publish the counts.
    """

    def __init__(
        self, matches: Sequence[str], engine: Engine, *, member: str, run: str, on_demand: Sequence[str] = ()
    ) -> None:
        """Create the counter.

        `matches` are the rules' key patterns. `run` is an ID that no earlier process of this member has used.
        `on_demand` are the patterns of the rules whose copy may be paused or evicted while it is unused.
        """
        self._on_demand: Final = {match: _range_of(match) for match in on_demand}
        self._matches: Final = tuple(matches)
        self._rules: Final = RuleFinder(matches)
        self._engine: Final = engine
        self._key: Final = READS + member.encode()
        self._run: Final = run
        self._bytes: Final[dict[str, int]] = {}
        self._writes: Final[dict[str, int]] = {}
        self._is_dirty = False

    def read(self, key: bytes, size: int) -> None:
        """Count a read of a key, even if the key does not exist."""
        self._count(self._bytes, key, max(size, 1))

    def write(self, key: bytes) -> None:
        """Count an attempt to write or delete a key."""
        self._count(self._writes, key, 1)

    def count_access(self, first: bytes, end: bytes) -> None:
        """Count any access to the keys from `first` up to `end`, or to `first` alone, as use of their copy.

        This covers lists, queries, watches and downloads, also of keys that have not arrived yet.
        """
        for match, (start, stop) in self._on_demand.items():
            if start <= first < stop or first < start < end:
                self._bytes[match] = self._bytes.get(match, 0) + 1
                self._is_dirty = True

    def _count(self, counts: dict[str, int], key: bytes, count: int) -> None:
        at = self._rules.find(key)
        if at is not None:
            counts[self._matches[at]] = counts.get(self._matches[at], 0) + count
            self._is_dirty = True

    async def run(self) -> None:
        """Publish the counts to the store periodically, until cancelled."""
        while True:
            await asyncio.sleep(PUBLISH_INTERVAL_S)
            if self._is_dirty:
                self._is_dirty = False
                try:
                    await self._engine.change(
                        Put(self._key, _encode(Counts(self._run, self._bytes, self._writes)))
                    )
                except GatewayError as error:
                    self._is_dirty = True
                    _log.debug("cannot publish the usage counts, will retry", extra={"reason": str(error)})


class UseSums:
    """Sums the usage that all members have counted since the last call of `pop_totals`."""

    def __init__(self, copy: StoreCopy) -> None:
        self._copy: Final = copy
        self._before: Final = {key: _counts(item.value) for key, item in copy.range(READS, end_of(READS))}

    def pop_totals(self) -> tuple[dict[str, int], dict[str, int]]:
        """Return the bytes read and the number of writes since the last call, each by rule."""
        read, written = dict[str, int](), dict[str, int]()
        for key, item in self._copy.range(READS, end_of(READS)):
            new, before = _counts(item.value), self._before.get(key)
            baseline = before if before is not None and before.run == new.run else Counts(new.run, {})
            _add(read, new.bytes, baseline.bytes)
            _add(written, new.writes, baseline.writes)
            self._before[key] = new
        return read, written


def _range_of(match: str) -> tuple[bytes, bytes]:
    first = match.removesuffix("*").encode()
    return first, end_of(first) if match.endswith("*") else first + b"\x00"


def _add(sums: dict[str, int], new: Mapping[str, int], previous: Mapping[str, int]) -> None:
    for match, count in new.items():
        if count > previous.get(match, 0):
            sums[match] = sums.get(match, 0) + count - previous.get(match, 0)
