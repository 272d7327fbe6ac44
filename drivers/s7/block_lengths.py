"""Notices a program download by the lengths of the data blocks, if the CPU reports them.

A tag is in doubt while its block has another length than the one in `TagLengths`. The last reported length is
stored too, so that a doubt needs no new response after a restart.
"""

from __future__ import annotations

import asyncio
import hashlib
import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from drivers.s7.address import variable_at
from drivers.s7.client import NoResponseError, S7Client
from drivers.s7.errors import ControllerError
from drivers.s7.link_plan import LinkPlan
from drivers.s7.tag_lengths import TagKey, TagLengths
from gateway.core import quality as q
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.contracts.address_doubts import AddressDoubt
from gateway.core.contracts.resume import SHARED_KEY, ResumePositions
from gateway.core.point import Layout
from gateway.kit.reading import Reading

_PERIOD_NS: Final = NS_PER_S * 9 // 10  # between checks while their cost is unknown
_RECENT_NS: Final = NS_PER_S // 10  # a read-back relies on the check before its write
_REFUSED_NS: Final = 600 * NS_PER_S
_LINE_SHARE: Final = 20  # the checks of scans take at most 1/20 of the connection's time


@dataclass
class _BlockTags:
    """The tags that one device has in one data block."""

    device: str
    db: int
    columns: dict[Layout, dict[int, TagKey]] = field(default_factory=dict)
    key: str = ""  # of the last confirmation that this gateway has applied; with `SHARED_KEY`, of the newest
    doubtful: dict[Layout, set[int]] = field(default_factory=dict)
    reason: str = ""  # why those are in doubt
    compared: int | None = None  # the length from which both follow
    since_ns: int = 0

    def members(self) -> Iterator[TagKey]:
        return (tag for columns in self.columns.values() for tag in columns.values())


class BlockLengths:
    """The lengths of the data blocks that no entry of `expect` covers."""

    def __init__(
        self, plan: LinkPlan, positions: ResumePositions, clock: Clock, scan_again: Callable[[Layout], None]
    ) -> None:
        self._periods_ns: Final = plan.periods_ns
        self._positions: Final = positions
        self._clock: Final = clock
        self._scan_again: Final = scan_again
        self._by_db: Final[dict[int, list[_BlockTags]]] = {}
        self._by_layout: Final[dict[Layout, list[_BlockTags]]] = {layout: [] for layout in plan.layouts}
        for tags in _block_tags(plan):
            self._by_db.setdefault(tags.db, []).append(tags)
            for layout in tags.columns:
                self._by_layout[layout].append(tags)
        self._accepted: Final = {
            db: TagLengths(positions, db, (tag for tags in block for tag in tags.members()))
            for db, block in self._by_db.items()
        }
        self._lengths: Final[dict[int, int]] = {}  # the last that the CPU has reported
        self._checked_ns: Final[dict[int, int]] = {}  # on this connection
        self._taken: Final[set[int]] = set()  # the blocks whose new tags have got their length
        self._present: Final[set[int]] = set()  # the blocks with a length on this connection
        self._refused_until_ns: Final[dict[int, int]] = {}  # of the blocks without a stored length
        self._first_request: Final = asyncio.Lock()
        self._request_ns = 0  # of the fastest request on this connection; 0 before the first response
        self._drops = 0  # consecutive requests that broke the connection
        self._paused_until_ns: float = 0
        for db in self._by_db:
            if reported := positions.get(f"DB{db}"):
                self._lengths[db] = int.from_bytes(reported)
                self._compare(db)

    def on_connect(self) -> None:
        """Require a check of each block before it is read again."""
        self._checked_ns.clear()
        self._present.clear()
        self._request_ns = 0

    def due(self, layout: Layout, columns: Collection[int] | None) -> list[int]:
        """Return the blocks that the caller must check before a scan, or before a read of `columns`."""
        now_ns, checked, cost_ns = (
            self._clock.monotonic_ns(),
            self._checked_ns,
            _LINE_SHARE * self._request_ns,
        )
        age_ns = (cost_ns * len(self._by_db) or _PERIOD_NS) if columns is None else _RECENT_NS
        blocks = [db for db in self.blocks_of(layout, columns) if now_ns - checked.get(db, -age_ns) >= age_ns]
        if columns is not None or not all(db in checked for db in blocks):
            return blocks
        blocks = sorted(blocks, key=checked.__getitem__)[: self._periods_ns[layout] // (cost_ns or 1) or 1]
        checked.update(dict.fromkeys(blocks, now_ns))  # other scans of these blocks need not ask too
        return blocks

    def blocks_of(self, layout: Layout, columns: Collection[int] | None) -> list[int]:
        """Return the blocks of some or all columns, except those whose length the CPU refuses."""
        now_ns = self._clock.monotonic_ns()
        return [
            tags.db
            for tags in self._by_layout[layout]
            if now_ns >= max(self._paused_until_ns, self._refused_until_ns.get(tags.db, 0))
            if columns is None or not tags.columns[layout].keys().isdisjoint(columns)
        ]

    async def check(self, client: S7Client, db: int) -> None:
        """Request the length of a block. A refusal changes nothing. Raises `LinkError`."""
        async with self._first_request:  # it may break the connection, so others wait for its response
            if not self._request_ns:
                await self._request(client, db)
                return
        await self._request(client, db)

    async def _request(self, client: S7Client, db: int) -> None:
        started_ns = self._clock.monotonic_ns()
        if started_ns < max(self._paused_until_ns, self._refused_until_ns.get(db, 0)):
            return
        try:
            # Snap7's server gives a malformed response about a block that it lacks
            is_missing = bool(self._lengths) and db not in self._present and await _is_missing(client, db)
            length = None if is_missing else await client.block_length(db, reconnects=not self._request_ns)
        except NoResponseError as error:
            self._drops += 1
            has_reported = bool(self._lengths)
            self._paused_until_ns = started_ns + NS_PER_S * 10**self._drops if has_reported else math.inf
            if error.reconnect_error is not None:
                raise error.reconnect_error from None
            return
        now_ns = self._clock.monotonic_ns()
        if not is_missing:
            self._request_ns, self._drops = min(self._request_ns or now_ns, now_ns - started_ns) or 1, 0
        if length is not None:
            self._present.add(db)
            self._take(db, length)
        elif db not in self._lengths:
            self._refused_until_ns[db] = now_ns + _REFUSED_NS
        self._checked_ns[db] = now_ns

    def _take(self, db: int, length: int) -> None:
        if self._lengths.get(db) != length or db not in self._taken:
            if self._lengths.get(db, length) != length:  # the download may have changed other blocks
                self._checked_ns.clear()
            accepted = self._accepted[db]
            new = [tag for tags in self._by_db[db] for tag in tags.members() if accepted.get(tag) is None]
            accepted.accept(dict.fromkeys(new, length), {f"DB{db}": length.to_bytes(2)})
            self._lengths[db] = length
            self._taken.add(db)
        self._compare(db)

    def reason(self, layout: Layout, column: int) -> str:
        """Return why a tag's address is in doubt, or ""."""
        blocks = self._by_layout[layout]
        return next((tags.reason for tags in blocks if column in tags.doubtful.get(layout, ())), "")

    def marked(self, layout: Layout, reading: Reading) -> Reading:
        """Return a reading in which the values from changed blocks are uncertain."""
        changed = [tags.doubtful[layout] for tags in self._by_layout[layout] if layout in tags.doubtful]
        if not (changed and reading.values):
            return reading
        cells = {
            column: (value, q.worst(quality, q.UNCERTAIN | q.CONFIG_FAULT), time_ns)
            for column, (value, quality, time_ns) in reading.cells()
            if not q.is_bad(quality) and any(column in columns for columns in changed)
        }
        return reading.with_cells(cells)

    def doubts(self) -> Iterator[AddressDoubt]:
        """Yield the unconfirmed tags of each block that has changed."""
        for tags in (tags for block in self._by_db.values() for tags in block if tags.reason):
            names = [
                layout.points[at].name for layout, columns in tags.doubtful.items() for at in sorted(columns)
            ]
            yield AddressDoubt(
                names, tags.reason, tags.since_ns, partial(self._confirm, tags, self._lengths[tags.db])
            )

    def _confirm(self, tags: _BlockTags, length: int) -> None:
        confirmation = length.to_bytes(2) + self._clock.wall_ns().to_bytes(8)  # each one differs
        self._positions.put_all((), {SHARED_KEY + tags.key: confirmation})
        self._compare(tags.db)

    def _compare(self, db: int) -> None:
        """Update the doubts. A pair shares only confirmations: a new partner accepts whatever it finds."""
        length, accepted = self._lengths[db], self._accepted[db]
        for tags in self._by_db[db]:
            confirmation = self._positions.get(SHARED_KEY + tags.key)
            if confirmation and confirmation != self._positions.get(tags.key):
                confirmed = dict.fromkeys(tags.members(), int.from_bytes(confirmation[:2]))
                accepted.accept(confirmed, {tags.key: confirmation})
            elif tags.compared == length:
                continue
            doubtful, reason = dict[Layout, set[int]](), ""
            for layout, columns in tags.columns.items():
                for column, tag in columns.items():
                    if (known := accepted.get(tag, length)) != length:
                        doubtful.setdefault(layout, set()).add(column)
                        change = f"from {known} to {length} bytes"
                        reason = f"DB{db} has changed its length {change}, so its tags may have moved"
            tags.compared = length
            if (doubtful, reason) != (tags.doubtful, tags.reason):
                tags.doubtful, tags.reason, tags.since_ns = doubtful, reason, self._clock.wall_ns()
                for layout in tags.columns:
                    self._scan_again(layout)


async def _is_missing(client: S7Client, db: int) -> bool:
    try:
        await client.read(variable_at(f"DB{db}.DBB0", "byte"), 1)
    except ControllerError as error:
        return error.is_address
    return False


def _block_tags(plan: LinkPlan) -> Iterator[_BlockTags]:
    blocks: dict[tuple[str, int], _BlockTags] = {}
    for layout, variables in plan.variables.items():
        covered = frozenset[int]().union(*plan.expected.get(layout, {}).values())
        for column, variable in enumerate(variables):
            if variable.db and column not in covered:
                if (key := (layout.device, variable.db)) not in blocks:
                    blocks[key] = _BlockTags(*key)
                tag = TagKey.of(layout.points[column].name, variable)
                blocks[key].columns.setdefault(layout, {})[column] = tag
    for tags in blocks.values():
        joined = b"".join(sorted({tag.variable for tag in tags.members()}))
        tags.key = f"DB{tags.db} {hashlib.sha256(joined).hexdigest()[:16]}"  # a stored format
        yield tags
