"""The `Dialect` of MariaDB and MySQL."""
# ruff: noqa: S608 - only numbers, quoted names and literals are inserted

from __future__ import annotations

import math
import ssl
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from gateway.aio.transport.dns_lookup import Lookup
from gateway.core.clock import NS_PER_S
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.mysql import schema
from gateway.uplink.mysql.asyncmy_client import connect
from gateway.uplink.mysql.config import MysqlUplink
from gateway.uplink.mysql.errors import rejection
from gateway.uplink.mysql.literals import (
    column_literal,
    holds_value,
    identifier,
    literal,
    microseconds,
    time_literal,
)
from gateway.uplink.mysql.samples import SampleWriter
from gateway.uplink.mysql.statements import Statements
from gateway.uplink.sql.database import Blame, ServerError
from gateway.uplink.sql.dialect import Dialect, Purpose, Run, Skip
from gateway.uplink.sql.rows import AlarmChange
from gateway.uplink.sql.samples import Block, Tag
from gateway.uplink.sql.sql_text import json_text, stable_id
from gateway.uplink.sql.wide_rows import RowKey, Table

# Without strict mode, the server would store a value that does not fit as the nearest one that does.
_SQL_MODE: Final = (
    "STRICT_ALL_TABLES,NO_ZERO_DATE,NO_ZERO_IN_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_AUTO_VALUE_ON_ZERO,"
    "NO_ENGINE_SUBSTITUTION"
)
_ALARM_FIELDS: Final = (
    "name",
    "state",
    "priority",
    "device",
    "condition",
    "active",
    "acknowledged",
    "sequence",
)
_NOT_DURABLE: Final = (
    "a crash of the server can lose its last second of values: set innodb_flush_log_at_trx_commit = 1"
)


class MysqlDialect(Dialect):
    """Uses only the SQL that both servers have."""

    binds_values = False

    def __init__(self, model: MysqlUplink, *, site: str, gateway: str, connect_timeout_s: float) -> None:
        super().__init__(site=site, gateway=gateway)
        self.address = f"{model.url.address}/{model.url.database}"
        self._url: Final = model.url
        self._lookup: Final = Lookup(model.url.addresses[0].host, model.url.addresses[0].port)
        self._connect_timeout_s: Final = connect_timeout_s
        self._timeout_s: Final = math.ceil(model.timeout_ns / NS_PER_S)
        self._lock: Final = f"'edge-gateway {stable_id(site, gateway, model.url.database)}'"
        self._statements: Final = Statements(self.database)
        self._samples = SampleWriter(self._statements, site=site, gateway=gateway)

    async def connect(self, *, password: str, tls: ssl.SSLContext | None) -> None:
        self.database.connection = await connect(
            self._url, self._lookup, password=password, tls=tls, timeout_s=self._connect_timeout_s
        )
        self._samples = SampleWriter(self._statements, site=self.site, gateway=self.gateway)
        [(packet_bytes, flush_mode, *read_only)] = await self.database.fetch(
            f"""SET NAMES utf8mb4;
            SET SESSION time_zone = '+00:00', sql_mode = '{_SQL_MODE}', sql_select_limit = {2**63},
                lock_wait_timeout = {self._timeout_s}, innodb_lock_wait_timeout = {self._timeout_s},
                completion_type = 'NO_CHAIN';
            SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
            SELECT @@max_allowed_packet, @@innodb_flush_log_at_trx_commit, @@read_only, @@innodb_read_only"""
        )
        if any(setting not in {0, "OFF"} for setting in read_only):
            raise NotReadyError("the server is read-only: it is a replica, or read_only is on")
        self._statements.packet_bytes = packet_bytes
        self.remark = _NOT_DURABLE if flush_mode in {0, 2} else ""  # a session cannot change it

    async def begin(self) -> None:
        """The timeout ends a session whose client has disappeared. The lock makes its successor wait."""
        [(is_locked,)] = await self.database.fetch(
            f"SET SESSION wait_timeout = {self._timeout_s}; START TRANSACTION;"
            f"SELECT GET_LOCK({self._lock}, {self._timeout_s})"
        )
        if not is_locked:
            reason = "another connection is writing this gateway's rows"
            raise ServerError(reason, Blame.SLOWNESS, summary=reason)

    async def commit(self) -> None:
        await self._end("COMMIT")

    async def roll_back(self) -> None:
        await self._end("ROLLBACK")

    async def _end(self, statement: str) -> None:
        await self.database.run(
            f"{statement}; DO RELEASE_LOCK({self._lock}); SET SESSION wait_timeout = DEFAULT"
        )

    async def inspect(self, purpose: Purpose) -> list[str]:
        missing = await schema.missing_relations(self.database, self._url.database, purpose)
        await schema.check_may_create(self.database, missing)
        return missing

    async def prepare(self, purpose: Purpose) -> None:
        await schema.create_missing(self.database, self._url.database, purpose)

    async def has_tags(self) -> bool:
        condition = f"site = {literal(self.site)} AND gateway = {literal(self.gateway)}"
        return bool(await self.database.fetch(f"SELECT 1 FROM tags WHERE {condition} LIMIT 1"))

    async def insert_tags(self, tags: Mapping[int, Tag]) -> None:
        await self._samples.insert_tags(tags)

    async def insert_samples(self, blocks: Sequence[Block], skip: Skip, run: Run) -> tuple[int, bool]:
        return await self._samples.insert_samples(blocks, skip, run)

    async def insert_alarms(self, changes: Sequence[AlarmChange]) -> None:
        rows: dict[tuple[int, int], str] = {}
        for change in changes:
            rows.setdefault(*self._alarm_row(change))
        for time, key in await self._statements.select(
            "SELECT time, id FROM alarms WHERE",
            [f"time={time_literal(time_us)} AND id={key}" for time_us, key in rows],
        ):
            del rows[microseconds(time), key]
        columns = ("time", "id", "site", "gateway", "tag", "text", "details", "epoch", "seq", *_ALARM_FIELDS)
        head = f"INSERT INTO alarms ({', '.join(map(identifier, columns))})"
        await self._statements.insert(head, list(rows.values()))

    def _alarm_row(self, change: AlarmChange) -> tuple[tuple[int, int], str]:
        """Return the primary key and the literals. A restated alarm has the key of its original."""
        alarm = change.alarm
        try:
            time_us = microseconds(datetime.fromisoformat(alarm["changed"]))
            key = stable_id(self.site, self.gateway, alarm["name"], str(alarm["sequence"]), alarm["state"])
            fields = [alarm[name] for name in _ALARM_FIELDS]
        except (KeyError, TypeError, ValueError) as error:
            raise rejection("the row is not a complete alarm") from error
        values = [key, self.site, self.gateway, alarm.get("tag") or "", alarm.get("text") or ""]
        values += [json_text(alarm), change.epoch, change.seq, *fields]
        return (time_us, key), ",".join([time_literal(time_us), *map(literal, values)])

    async def describe_table(self, name: str) -> Table:
        return await schema.describe_table(self.database, self._url.database, name)

    async def claim_rows(self, keys: Collection[RowKey]) -> set[RowKey]:
        gateway_id = stable_id(self.site, self.gateway)
        stored = await self._statements.select(
            f"SELECT epoch, seq, received_ns, part FROM written_rows WHERE gateway_id = {gateway_id} AND",
            ["epoch={:d} AND seq={:d} AND received_ns={:d} AND part={:d}".format(*key) for key in keys],
        )
        new_keys = set(keys).difference(map(tuple, stored))
        await self._statements.insert(
            "INSERT INTO written_rows (gateway_id, epoch, seq, received_ns, part)",
            [",".join(map(literal, (gateway_id, *key))) for key in sorted(new_keys)],
        )
        return new_keys

    async def insert_rows(self, table: Table, objects: Sequence[Mapping[str, Any]]) -> None:
        columns = {name: table.columns[name] for name in objects[0]}
        await self._statements.insert(
            f"INSERT INTO {table.quoted_name} ({', '.join(map(identifier, columns))})",
            [
                ",".join([column_literal(fields[name], name, column) for name, column in columns.items()])
                for fields in objects
            ],
        )

    async def has_row(self, table: Table, fields: Mapping[str, Any]) -> bool:
        conditions = [holds_value(value, name, table.columns[name]) for name, value in fields.items()]
        query = f"SELECT 1 FROM {table.quoted_name} WHERE {' AND '.join(conditions)} LIMIT 1"
        if len(query.encode()) >= self._statements.packet_bytes:  # the server would disconnect
            return False
        return bool(await self.database.fetch(query))
