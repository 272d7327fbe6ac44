"""The `Dialect` of PostgreSQL."""

from __future__ import annotations

import ssl
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.postgres import schema
from gateway.uplink.postgres.asyncpg_client import Connector
from gateway.uplink.postgres.config import PostgresUplink
from gateway.uplink.postgres.statements import (
    DESCRIBE_TABLE,
    PREFER_INDEXES,
    Statements,
    begin,
    exists_from_json,
    identifier,
    insert_from_json,
)
from gateway.uplink.sql.dialect import Dialect, Purpose, Run, Skip
from gateway.uplink.sql.rows import AlarmChange
from gateway.uplink.sql.samples import Block, Tag
from gateway.uplink.sql.sql_text import json_text, stable_id
from gateway.uplink.sql.stamps import Stamp
from gateway.uplink.sql.wide_rows import LOWER_CASE, Column, RowKey, Table

_NO_CHANNEL_BINDING: Final = "channel binding is not supported; the server's certificate is verified instead"


class PostgresDialect(Dialect):
    """Keeps no state in the session, so that it works through a pooler in transaction mode."""

    def __init__(self, model: PostgresUplink, *, site: str, gateway: str, connect_timeout_s: float) -> None:
        super().__init__(site=site, gateway=gateway)
        self.address = f"{model.url.address}/{model.url.database}"
        self.remark = _NO_CHANNEL_BINDING if model.url.requests_channel_binding else ""
        self._url: Final = model.url
        self._schema: Final = model.schema_name
        self._connector: Final = Connector(model.url, timeout_s=connect_timeout_s)
        self._statements: Final = Statements(self._schema)
        self._begin: Final = begin(
            timeout_ms=model.timeout_ns // 1_000_000, lock=stable_id(site, gateway, self._schema)
        )

    async def connect(self, *, password: str, tls: ssl.SSLContext | None) -> None:
        self.database.connection = await self._connector.connect(password=password, tls=tls)
        self.address = f"{self._connector.address}/{self._url.database}"

    async def begin(self) -> None:
        await self.database.run(self._begin)

    async def inspect(self, purpose: Purpose) -> list[str]:
        await self.database.run("BEGIN")  # never committed
        await schema.check_writable(self.database)
        if missing := await schema.missing_relations(self.database, self._schema, purpose):
            await schema.check_may_create(self.database, self._schema)
        return missing

    async def prepare(self, purpose: Purpose) -> None:
        await schema.check_writable(self.database)
        await schema.create_missing(self.database, self._schema, purpose)

    async def has_tags(self) -> bool:
        [(exists,)] = await self.database.fetch(self._statements.has_tags, self.site, self.gateway)
        return bool(exists)

    async def insert_tags(self, tags: Mapping[int, Tag]) -> None:
        name_ids = [tag.name_id(self.site, self.gateway) for tag in tags.values()]
        columns = zip(*tags.values(), strict=True)
        await self.database.fetch(
            self._statements.insert_tags, self.site, self.gateway, list(tags), name_ids, *columns
        )

    async def insert_samples(self, blocks: Sequence[Block], skip: Skip, run: Run) -> tuple[int, bool]:
        statement = {
            Skip.NOTHING: self._statements.insert_new_samples,
            Skip.SAME_KEY: self._statements.insert_samples,
            Skip.SAME_READING: self._statements.insert_samples_checked,
            Skip.ANY_CORRECTION: self._statements.insert_samples_searched,
        }[skip]
        parameters = [*_insert_parameters(blocks), *run]
        if skip is not Skip.NOTHING:
            await self.database.run(PREFER_INDEXES)
            parameters.append(_time_ranges_s(blocks))
        [(stored, lacks_tags)] = await self.database.fetch(statement, *parameters)
        return stored, lacks_tags

    async def insert_alarms(self, changes: Sequence[AlarmChange]) -> None:
        columns = zip(
            *[(change.epoch, change.seq, json_text(change.alarm)) for change in changes], strict=True
        )
        await self.database.run(PREFER_INDEXES)
        await self.database.fetch(self._statements.insert_alarms, self.site, self.gateway, *columns)

    async def describe_table(self, name: str) -> Table:
        """Look up a table by its exact name, or else in lower case."""
        quoted = identifier(*name.split("."))
        result = await self.database.fetch(DESCRIBE_TABLE, quoted, quoted.translate(LOWER_CASE))
        if not result:
            raise NotReadyError(f"the table {name} does not exist")
        [(schema_name, table, may_insert, columns)] = result
        if not may_insert:
            raise NotReadyError(f"permission denied: the user needs INSERT on {name}")
        return Table(
            name, identifier(schema_name, table), msgspec.json.decode(columns, type=dict[str, Column])
        )

    async def claim_rows(self, keys: Collection[RowKey]) -> set[RowKey]:
        claimed = await self.database.fetch(
            self._statements.claim_rows, stable_id(self.site, self.gateway), *zip(*keys, strict=True)
        )
        return {(epoch, seq, received_ns, part) for epoch, seq, received_ns, part in claimed}

    async def insert_rows(self, table: Table, objects: Sequence[Mapping[str, Any]]) -> None:
        statement = insert_from_json(table.quoted_name, table.types(objects[0]))
        await self.database.fetch(statement, json_text(objects))

    async def has_row(self, table: Table, fields: Mapping[str, Any]) -> bool:
        nulls = {column for column, value in fields.items() if value is None}
        statement = exists_from_json(table.quoted_name, table.types(fields), nulls)
        [(exists,)] = await self.database.fetch(statement, json_text([fields]))
        return bool(exists)


def _time_ranges_s(blocks: Sequence[Block]) -> list[int]:
    """Return the seconds that enclose the times of the blocks, and those of their uncorrected times."""
    times = [block.stamp.time_us for block in blocks]
    uncorrected = [us for block in blocks if (us := block.stamp.uncorrected_us) is not None] or times
    return [second for us in (times, uncorrected) for second in (min(us) // 10**6, max(us) // 10**6 + 1)]


def _insert_parameters(blocks: Iterable[Block]) -> list[Sequence[Any]]:
    """Return the arrays for `Statements.insert_samples`. `unnest` pads short arrays with NULL."""
    stamps: list[Stamp] = []
    block_numbers: list[int] = []
    ids: list[int] = []
    numbers: list[float | None] = []
    exact: dict[int, str] = {}
    texts: dict[int, str] = {}
    data: dict[int, bytes] = {}
    for block in blocks:
        for index, special in block.specials.items() if block.specials else ():
            if special.exact is not None:
                exact[len(ids) + index] = str(special.exact)
            if special.text is not None:
                texts[len(ids) + index] = special.text
            if special.data is not None:
                data[len(ids) + index] = special.data
        stamps.append(block.stamp)
        block_numbers += [len(stamps)] * len(block.ids)
        ids += block.ids
        numbers += block.numbers
    sparse = [list(map(column.get, range(max(column, default=-1) + 1))) for column in (exact, texts, data)]
    return [block_numbers, ids, numbers, *sparse, *zip(*stamps, strict=True)]
