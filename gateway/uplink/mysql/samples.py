"""Writes the tables `tags`, `samples` and `current_samples`.

The caller holds the gateway's lock, so a row that a query does not find can be inserted. INSERT IGNORE would
also hide invalid values and the violations of a user's constraints.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.uplink.mysql.literals import literal, microseconds, time_literal
from gateway.uplink.mysql.statements import Statements
from gateway.uplink.sql.dialect import Run, Skip
from gateway.uplink.sql.samples import Block, Special, Tag
from gateway.uplink.sql.sql_text import json_text
from gateway.uplink.sql.stamps import Stamp

_VALUE_COLUMNS: Final = ("number", "exact", "text", "bytes")
# The columns that rank a current value come last, the least significant first: see `_update_if_newer`.
_COLUMNS: Final = (
    "tag_id", *_VALUE_COLUMNS, "time", "uncorrected_time", "quality", "time_quality", "is_device_time",
    "missing", "`repeat`", "seq", "epoch",
)  # fmt: skip
_COLUMN_LIST: Final = ", ".join(_COLUMNS)
_NOT_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
_PLAIN: Final = Special()
_ROWS_PER_PART: Final = 200  # at most 40 kB

_Value: TypeAlias = tuple[float | None, int | None, str | None, bytes | None]  # for `_VALUE_COLUMNS`


class _TagLiterals(NamedTuple):
    """The literals for the tags of a block. Those in the lists end with a comma."""

    keys: Sequence[int]
    ids: list[str]
    name_ids: list[str]
    joined_ids: str


class _Rows(NamedTuple):
    """The literals of a block. Each row is a head and the shared tail, which is formatted only once."""

    block: Block
    heads: list[str]
    tail: str
    tags: _TagLiterals

    def parts(self, heads: Sequence[str], suffix: str = "") -> list[str]:
        """Return rows with these heads for `Statements.insert`. Short ones are already joined."""
        tail, step = self.tail + suffix, 1 if self.block.specials else _ROWS_PER_PART
        return [f"{tail}),(".join(heads[start : start + step]) + tail for start in range(0, len(heads), step)]


class SampleWriter:
    """The samples of one gateway, for one connection."""

    def __init__(self, statements: Statements, *, site: str, gateway: str) -> None:
        self._statements: Final = statements
        self._identity: Final = (site, gateway)
        # Literals with a comma, by tag id.
        self._ids: Final[dict[int, str]] = {}
        self._name_ids: Final[dict[int, str]] = {}
        self._recent: Final[dict[int, _TagLiterals]] = {}  # by first tag id; most scans repeat their tags
        self._recent_count = 0  # of the tags in it

    async def insert_tags(self, tags: Mapping[int, Tag]) -> None:
        """Insert the tags that the table lacks."""
        stored = await self._statements.select("SELECT id FROM tags WHERE id IN", list(map(str, tags)), ",")
        stored_ids = {key for (key,) in stored}
        rows = [
            ",".join(map(literal, (key, tag.name_id(*self._identity), *self._identity, *tag)))
            for key, tag in tags.items()
            if key not in stored_ids
        ]
        await self._statements.insert(
            "INSERT INTO tags (id, name_id, site, gateway, device, tag, type, unit)", rows
        )

    async def insert_samples(self, blocks: Sequence[Block], skip: Skip, run: Run) -> tuple[int, bool]:
        """See `Dialect.insert_samples`."""
        encoded = [self._encode(block) for block in blocks if block.ids]
        heads = (
            [rows.heads for rows in encoded] if skip is Skip.NOTHING else await self._new_heads(encoded, skip)
        )
        parts = [part for rows, new in zip(encoded, heads, strict=True) for part in rows.parts(new)]
        await self._statements.insert(f"INSERT INTO samples ({_COLUMN_LIST})", parts)
        await self._update_current(encoded, run)
        return sum(map(len, heads)), await self._lacks_tags(encoded)

    def _tag_literals(self, block: Block) -> _TagLiterals:
        keys = block.ids
        if (recent := self._recent.get(keys[0])) is not None and recent.keys == keys:
            return recent
        for key, tag in zip(keys, block.tags, strict=True):
            if key not in self._ids:
                self._ids[key], self._name_ids[key] = f"{key},", f"{tag.name_id(*self._identity)},"
        ids, name_ids = list(map(self._ids.__getitem__, keys)), list(map(self._name_ids.__getitem__, keys))
        literals = _TagLiterals(keys, ids, name_ids, "".join(ids)[:-1])
        self._recent_count += len(keys) - (0 if recent is None else len(recent.keys))
        if self._recent_count > 2 * len(self._ids):  # scans that report only changes differ each time
            self._recent.clear()
            self._recent_count = len(keys)
        self._recent[keys[0]] = literals
        return literals

    def _encode(self, block: Block) -> _Rows:
        tags = self._tag_literals(block)
        stamp, numbers = block.stamp, json_text(block.numbers)
        tail = (
            f",{time_literal(stamp.time_us)},{time_literal(stamp.uncorrected_us)},{stamp.quality:d},"
            f"{stamp.time_quality:d},{stamp.is_device_time:d},{stamp.missing or 'NULL'},{stamp.repeat},"
            f"{stamp.seq},{stamp.epoch}"
        )
        if block.specials or "null" in numbers:  # also for NaN and the infinities
            values = [",".join(map(literal, _value(block, index))) for index in range(len(tags.ids))]
        else:  # JSON's numbers and booleans are valid SQL
            values, tail = numbers[1:-1].split(","), f",NULL,NULL,NULL{tail}"
        return _Rows(block, list(map(operator.add, tags.ids, values)), tail, tags)

    async def _lacks_tags(self, encoded: Iterable[_Rows]) -> bool:
        ids: set[int] = set()
        parts: list[str] = []
        for rows in encoded:
            keys = rows.tags.keys
            if len(keys) <= _ROWS_PER_PART and ids.isdisjoint(keys):
                parts.append(rows.tags.joined_ids)
            else:
                parts += map(str, set(keys).difference(ids))
            ids.update(keys)
        counts = await self._statements.select("SELECT count(*) FROM tags WHERE id IN", parts, ",")
        return sum([int(count) for (count,) in counts]) < len(ids)

    async def _new_heads(self, encoded: Sequence[_Rows], skip: Skip) -> list[list[str]]:
        """Return for each block the heads of the rows that the table lacks."""
        blocks = [rows.block for rows in encoded]
        keys = await self._stored_keys(blocks)
        skips_readings = skip in {Skip.SAME_READING, Skip.ANY_CORRECTION}
        snapshots = [block for block in blocks if skips_readings and block.stamp.is_snapshot]
        readings = await self._stored_readings(snapshots)
        new_heads: list[list[str]] = []
        for block, heads, *_ in encoded:
            new_heads.append([])
            stamp = block.stamp
            record = (stamp.epoch, stamp.seq)
            for index, (tag_id, head) in enumerate(zip(block.ids, heads, strict=True)):
                own_keys = [*_keys((tag_id, *record, stamp.repeat), stamp.time_us, stamp.uncorrected_us)]
                if not keys.isdisjoint(own_keys):
                    continue
                keys.update(own_keys)
                if readings and stamp.is_snapshot:
                    reading = (tag_id, stamp.time_us, stamp.quality, *_value(block, index))
                    if reading in readings:
                        continue
                new_heads[-1].append(head)
        return new_heads

    async def _stored_keys(self, blocks: Iterable[Block]) -> set[tuple[Any, ...]]:
        ids: dict[tuple[int, int], set[int]] = {}
        for block in blocks:
            ids.setdefault((block.stamp.epoch, block.stamp.seq), set()).update(block.ids)
        rows = await self._statements.select(
            "SELECT tag_id, epoch, seq, `repeat`, time, uncorrected_time "
            "FROM samples FORCE INDEX (record) WHERE",
            [f"epoch={epoch} AND seq={seq} AND {_has_id(tags)}" for (epoch, seq), tags in ids.items()],
        )
        return {
            key
            for *identity, time, uncorrected in rows
            for key in _keys(identity, microseconds(time), uncorrected and microseconds(uncorrected))
        }

    async def _stored_readings(self, blocks: Iterable[Block]) -> set[tuple[Any, ...]]:
        rows = await self._statements.select(
            f"SELECT tag_id, time, quality, {', '.join(_VALUE_COLUMNS)} FROM samples WHERE",  # noqa: S608 - constants
            [f"time={time_literal(block.stamp.time_us)} AND {_has_id(block.ids)}" for block in blocks],
        )
        return {(tag_id, microseconds(time), *rest) for tag_id, time, *rest in rows}

    async def _update_current(self, encoded: Iterable[_Rows], run: Run) -> None:
        """Store the value of each tag that the gateway reported last, whatever the timestamps are."""

        def rank(stamp: Stamp) -> tuple[int, ...]:
            return stamp.epoch == run.epoch, stamp.epoch, stamp.seq, stamp.repeat

        parts: list[str] = []
        seen: set[str] = set()
        for rows in sorted(encoded, key=lambda rows: rank(rows.block.stamp), reverse=True):
            stamp = rows.block.stamp
            if stamp.is_history:
                continue
            names = rows.tags.name_ids
            if seen.isdisjoint(names):
                heads = list(map(operator.add, names, rows.heads))
            else:
                heads = [
                    name + head for name, head in zip(names, rows.heads, strict=True) if name not in seen
                ]
            seen.update(names)
            parts += rows.parts(heads, f",{run.id if stamp.epoch == run.epoch else 0}")
        head = f"INSERT INTO current_samples (name_id, {_COLUMN_LIST}, run_id)"
        await self._statements.insert(head, parts, _update_if_newer(run))


def _update_if_newer(run: Run) -> str:
    """Return the clause that keeps the higher-ranking row. A value of this run outranks all others.

    Each assignment sees the earlier ones. Because the least significant rank is assigned first, the condition
    stays true until the rest of the two ranks is equal.
    """
    is_newer = (
        f"(VALUES(run_id) = {run.id}, VALUES(epoch), VALUES(seq), VALUES(`repeat`))"
        f" > (run_id = {run.id}, epoch, seq, `repeat`)"
    )
    assignments = [f"{name} = IF({is_newer}, VALUES({name}), {name})" for name in (*_COLUMNS, "run_id")]
    return f"ON DUPLICATE KEY UPDATE {', '.join(assignments)}"


def _has_id(ids: Iterable[int]) -> str:
    return f"tag_id IN ({','.join(map(str, ids))})"


def _keys(identity: Sequence[int], time_us: int, uncorrected_us: int | None) -> Iterator[tuple[Any, ...]]:
    """Yield the keys by which a sample is recognised: see `Stamp`."""
    yield (*identity, time_us, None)
    if uncorrected_us is not None:
        yield (*identity, None, uncorrected_us)


def _value(block: Block, index: int) -> _Value:
    number, special = block.numbers[index], (block.specials or {}).get(index, _PLAIN)
    if number is not None and not math.isfinite(number):
        return None, None, _NOT_FINITE[repr(number)], None
    return number, special.exact, special.text, special.data
