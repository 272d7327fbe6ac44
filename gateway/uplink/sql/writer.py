"""Stores rows through one connection, each of them exactly once."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeAlias

from gateway.core.quality import DATED_LATER, POSSIBLE_REPEAT, REASON_NAMES
from gateway.uplink.batching.sink import NotReadyError, Row, RowRejection
from gateway.uplink.sql.database import ServerError
from gateway.uplink.sql.dialect import Dialect, Run, Skip
from gateway.uplink.sql.repeats import RepeatOrder, Stages
from gateway.uplink.sql.rows import AlarmChange, RowData
from gateway.uplink.sql.samples import Block, Samples, Tag
from gateway.uplink.sql.wide_rows import Table, WideRow

_Clock: TypeAlias = tuple[int, bool]  # an epoch, and whether its times are corrected


class UnexpectedDuplicateError(Exception):
    """The database already has a sample. The caller must roll back, and write the same rows again."""


class Writer:
    """The writes of one gateway. The caller starts and ends the transactions."""

    def __init__(
        self,
        dialect: Dialect,
        *,
        run: Run,
        is_outdated: Callable[[bytes, WideRow], bool],
        unit_conflict: Callable[[bytes, WideRow], str],
    ) -> None:
        """See `RowCodec` for the callbacks."""
        self._unit_conflict: Final = unit_conflict
        self._is_outdated: Final = is_outdated
        self._run: Final = run
        self._dialect: Final = dialect
        self.warnings: Final[dict[str, str]] = {}  # by table; "" for none
        self._known_ids: Final[set[int]] = set()  # committed rows of the table `tags`
        self._new_ids: list[int] = []  # added in the current transaction
        self._is_committed = True
        self._repeats: Final = RepeatOrder()
        # Skipping duplicates costs an extra search of the index for each sample. They follow a crash or a
        # lost response, so the search is omitted after a batch without any. The primary key still applies.
        self._expects_duplicates = True
        # By epoch and whether its times are corrected: the tags for which the search under any correction is
        # omitted, as a batch had no duplicate. That says nothing about the tags of another rule.
        self._without_duplicates: Final[dict[_Clock, set[int]]] = {}
        self._uncorrected_epoch: int | None = run.epoch  # the running one, until a sample of it is corrected

    async def write(self, rows: Sequence[Row[RowData]]) -> list[RowRejection[RowData]]:
        """Insert the rows that the database does not have yet. Return the outdated ones that do not fit."""
        if not self._is_committed:  # a user's foreign key may have refused the samples of a deleted tag
            self._known_ids.clear()
        self._new_ids, self._is_committed = [], False
        blocks: list[Block] = []
        alarms: list[AlarmChange] = []
        tables: dict[bytes, dict[int, WideRow]] = {}  # by name, then by index in `rows`
        refusals: list[RowRejection[RowData]] = []
        for index, row in enumerate(rows):
            if isinstance(row.data, Samples):
                blocks += row.data.blocks
            elif isinstance(row.data, AlarmChange):
                alarms.append(row.data)
            else:
                tables.setdefault(row.target, {})[index] = row.data
        for name, table_rows in tables.items():
            refusals += await self._write_table(name, table_rows)
        if alarms:
            await self._dialect.insert_alarms(alarms)
        if blocks:
            await self._write_tags(blocks)
            # Tags may have been deleted, or a pooler may have switched to another server.
            if await self._write_samples(stages := self._repeats.arrange(blocks)):
                self._known_ids.clear()
                await self._write_tags(blocks)
                self._expects_duplicates = True
                await self._write_samples(stages)  # for their current values
        return refusals

    async def has_equal_row(self, name: bytes, row: WideRow) -> bool:
        """Return whether the user's table has a row with the same values, and the same source time if any.

        The quality of a possible repeat is not compared, because its original has another.
        """
        table = await self._dialect.describe_table(name.decode())
        [fields] = table.objects([row if row.is_dated else row.without_time()], row.values, row.time_column)
        if REASON_NAMES[POSSIBLE_REPEAT] in row.context.get("quality", ""):
            values = table.columns_for(row.values).values()
            fields = {name: fields[name] for name in fields if name in values or not name.endswith("quality")}
        return await self._dialect.has_row(table, fields)

    def committed(self) -> None:
        """Record that the transaction of the last `write` is committed."""
        self._known_ids.update(self._new_ids)
        self._is_committed = True

    async def _write_tags(self, blocks: Sequence[Block]) -> None:
        known = self._known_ids
        tags: dict[int, Tag] = {}
        for block in blocks:
            if not known.issuperset(block.ids):
                tags |= {key: tag for key, tag in zip(block.ids, block.tags, strict=True) if key not in known}
        if tags:
            self._new_ids = list(tags)
            await self._dialect.insert_tags(tags)

    async def _write_samples(self, stages: Stages) -> bool:
        """Insert samples, and return whether `tags` lacks one of their tags."""
        plain: list[Block] = []
        correctable: list[Block] = []
        for block in stages.new:
            (plain if block.stamp.uncorrected_us is None else correctable).append(block)
        lacks_tags = False
        for group in filter(None, (stages.early_repeats, plain, correctable, stages.repeats)):
            if group is plain:
                lacks_tags |= await self._insert_plain(plain)
                continue
            by_skip: dict[Skip, list[Block]] = {}
            for block in group:
                by_skip.setdefault(self._skip_for(block), []).append(block)
            for skip, similar in by_skip.items():
                lacks_tags |= await self._insert_checked(similar, skip, are_new=group is correctable)
        return lacks_tags

    def _skip_for(self, block: Block) -> Skip:
        if block.stamp.uncorrected_us is None or (clock := _clock(block)) == (self._uncorrected_epoch, False):
            return Skip.SAME_READING
        is_known = self._without_duplicates.get(clock, set()).issuperset(block.ids)
        return Skip.SAME_READING if is_known else Skip.ANY_CORRECTION

    async def _insert_checked(self, blocks: Sequence[Block], skip: Skip, *, are_new: bool) -> bool:
        """Insert samples that may be stored under another key. Unless they `are_new`, that is ordinary."""
        stored, lacks_tags = await self._dialect.insert_samples(blocks, skip, self._run)
        has_duplicates = stored < sum([len(block.ids) for block in blocks])
        for block in blocks:
            if block.stamp.uncorrected_us is None:
                continue
            epoch, is_corrected = clock = _clock(block)
            self._without_duplicates.pop((epoch, not is_corrected), None)
            if is_corrected and epoch == self._uncorrected_epoch:
                self._uncorrected_epoch = None
            if are_new and has_duplicates:
                self._without_duplicates.pop(clock, None)
            elif are_new:
                self._without_duplicates.setdefault(clock, set()).update(block.ids)
        return lacks_tags

    async def _insert_plain(self, blocks: Sequence[Block]) -> bool:
        skip = Skip.SAME_KEY if self._expects_duplicates else Skip.NOTHING
        try:
            stored, lacks_tags = await self._dialect.insert_samples(blocks, skip, self._run)
        except ServerError as error:
            if self._expects_duplicates or not error.is_conflict:
                raise
            self._expects_duplicates = True
            raise UnexpectedDuplicateError from error
        self._expects_duplicates = stored < sum([len(block.ids) for block in blocks])
        return lacks_tags

    async def _write_table(self, name: bytes, rows: Mapping[int, WideRow]) -> list[RowRejection[RowData]]:
        try:
            table = await self._dialect.describe_table(name.decode())
        except NotReadyError as error:
            if not all(row.is_orphan for row in rows.values()):
                raise
            return [RowRejection(index, str(error)) for index in rows]
        refusals: list[RowRejection[RowData]] = []
        fitting = []
        for index, row in rows.items():
            if conflict := self._unit_conflict(name, row):
                refusals.append(RowRejection(index, conflict))
                continue
            try:
                if self._is_outdated(name, row):
                    table.columns_for(row.values, is_outdated=True)
                    table.column_for_time(row.time_column, row.values)
                fitting.append(row)
            except NotReadyError as error:
                refusals.append(RowRejection(index, str(error)))
        if fitting:
            await self._write_wide_rows(name, table, fitting)
        return refusals

    async def _write_wide_rows(self, name: bytes, table: Table, rows: Sequence[WideRow]) -> None:
        """Insert the rows whose keys are new in `written_rows`.

        The table thus needs no key for the gateway, and a row that violates its own keys is refused.
        A row with a source time also has a key for its content, by which a later repeat is recognised.
        """
        by_key = {row.key: row for row in rows}
        contents = {key: row.content_key(name) for key, row in by_key.items() if row.is_dated}
        new_keys = await self._dialect.claim_rows({*by_key, *contents.values()})
        new_rows = []
        for key, row in by_key.items():
            content = contents.get(key)
            if key in new_keys and (content in new_keys or not row.may_repeat):
                new_rows.append(row)
            if content is not None:
                new_keys.discard(content)
        # One statement for each set of tags, so that the other columns get their defaults.
        new_rows.sort(key=_shape)
        for (tags, time_column), group in itertools.groupby(new_rows, _shape):
            similar = list(group)
            objects = table.objects(similar, tags, time_column)
            warnings = table.time_warning(time_column, tags), table.mask_warning(similar[-1])
            self.warnings[table.quoted_name] = "; ".join(filter(None, warnings))
            await self._dialect.insert_rows(table, objects)


def _clock(block: Block) -> _Clock:
    return block.stamp.epoch, bool(block.stamp.time_quality & DATED_LATER)


def _shape(row: WideRow) -> tuple[list[str], str]:
    return sorted(row.values), row.time_column
