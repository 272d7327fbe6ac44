"""The uplink's tables and views (docs/send/mariadb.md), the code that creates them, and the catalogue."""
# ruff: noqa: S608 - only constants, quoted names and literals are inserted

from __future__ import annotations

import re
from typing import Final, NamedTuple

from gateway.core.errors import LinkError
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.mysql.errors import PRIVILEGE_MISSING, MysqlError
from gateway.uplink.mysql.literals import identifier, literal, parse_column
from gateway.uplink.sql.database import Database
from gateway.uplink.sql.dialect import Purpose
from gateway.uplink.sql.samples import EXACT_FLOAT_MAX
from gateway.uplink.sql.sql_text import stable_id
from gateway.uplink.sql.tables import TIME_COLUMNS, check_version, quality_text, version_comment
from gateway.uplink.sql.wide_rows import LOWER_CASE, Column, Table

# The binary collation keeps names distinct that differ only in case or accents.
_OPTIONS: Final = "ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin"
# DATETIME is UTC. TIMESTAMP would end in 2038, and cannot hold a device's time before 1970.
_SAMPLE: Final = """
    `tag_id` bigint NOT NULL, `time` datetime(6) NOT NULL, `epoch` bigint NOT NULL, `seq` bigint NOT NULL,
    `repeat` int NOT NULL, `number` double, `uncorrected_time` datetime(6), `quality` int NOT NULL,
    `time_quality` int NOT NULL, `is_device_time` boolean NOT NULL, `missing` bigint, `exact` decimal(65),
    `text` longtext, `bytes` longblob"""
_TABLES: Final = {
    "tags": """
        `id` bigint PRIMARY KEY, `name_id` bigint NOT NULL, `site` text NOT NULL, `gateway` text NOT NULL,
        `device` text NOT NULL, `tag` text NOT NULL, `type` text NOT NULL, `unit` text NOT NULL,
        INDEX (device(100), tag(100))""",
    "samples": f"{_SAMPLE}, PRIMARY KEY (tag_id, time, epoch, seq, `repeat`), INDEX record (epoch, seq)",
    "current_samples": f"`name_id` bigint PRIMARY KEY, `run_id` bigint NOT NULL, {_SAMPLE}",
    # `id` stands for site, gateway, name, sequence and state, which are too long for a key.
    "alarms": """
        `time` datetime(6) NOT NULL, `id` bigint NOT NULL, `site` text NOT NULL, `gateway` text NOT NULL,
        `name` text NOT NULL, `state` text NOT NULL, `priority` text NOT NULL, `device` text NOT NULL,
        `tag` text NOT NULL, `condition` text NOT NULL, `text` longtext NOT NULL, `active` boolean NOT NULL,
        `acknowledged` boolean NOT NULL, `details` json NOT NULL, `epoch` bigint NOT NULL,
        `seq` bigint NOT NULL, `sequence` bigint NOT NULL, PRIMARY KEY (time, id)""",
    "written_rows": """
        `gateway_id` bigint, `epoch` bigint, `seq` bigint, `received_ns` bigint, `part` int,
        `written` datetime NOT NULL DEFAULT CURRENT_TIMESTAMP,
        PRIMARY KEY (gateway_id, epoch, seq, received_ns, part)""",
}
_VIEWS: Final = {"readings": "samples", "latest": "current_samples"}
_VIEW_COLUMNS: Final = f"""
    s.time, t.site, t.gateway, t.device, t.tag, s.number AS value,
    CASE WHEN s.exact IS NOT NULL THEN s.exact
        WHEN t.type = 'int' AND s.number = floor(s.number) AND abs(s.number) <= {EXACT_FLOAT_MAX}
        THEN CAST(s.number AS SIGNED) END AS value_int,
    s.text AS value_text, s.bytes AS value_bytes, t.unit, t.type,
    {quality_text("s.quality")} AS quality,
    {TIME_COLUMNS},
    coalesce(s.missing, 0) AS missing, s.epoch, s.seq"""
_ENGINES_WITHOUT_TRANSACTIONS: Final = frozenset({"MyISAM", "MRG_MyISAM", "Aria", "MEMORY", "CSV", "ARCHIVE"})


class _Relation(NamedTuple):
    """A table or view on which the user has any privilege."""

    engine: str | None
    comment: str
    columns: dict[str, Column]  # by name in lower case, because the server ignores the case
    privileges: set[str]  # on any column


async def _describe(database: Database, schema: str, name: str) -> _Relation | None:
    # With both names as constants, the server opens only this table, and applies its own rule for their case.
    where = f"WHERE table_schema = {literal(schema)} AND table_name = {literal(name)}"
    tables = await database.fetch(f"SELECT engine, table_comment FROM information_schema.tables {where}")
    if not tables:
        return None
    rows = await database.fetch(
        "SELECT column_name, CAST(column_type AS CHAR), privileges FROM information_schema.columns " + where
    )
    columns = {name.translate(LOWER_CASE): parse_column(kind) for name, kind, _ in rows}
    privileges = {privilege for *_, granted in rows for privilege in granted.split(",")}
    return _Relation(tables[0][0], tables[0][1], columns, privileges)


def _check_usable(relation: _Relation, name: str, *privileges: str) -> None:
    if missing := [privilege for privilege in privileges if privilege.lower() not in relation.privileges]:
        raise NotReadyError(f"permission denied: the user needs {' and '.join(missing)} on {name}")
    if relation.engine in _ENGINES_WITHOUT_TRANSACTIONS:
        raise NotReadyError(
            f"the table {name}: found the engine {relation.engine}, expected one with transactions, so that "
            "each row is stored once: run ALTER TABLE … ENGINE = InnoDB"
        )


async def describe_table(database: Database, schema: str, name: str) -> Table:
    """Look up a table of the user by its exact name, or else in lower case. Raises `NotReadyError`."""
    for spelling in dict.fromkeys([name, name.translate(LOWER_CASE)]):
        names = [schema, *spelling.split(".")][-2:]
        if relation := await _describe(database, *names):
            _check_usable(relation, name, "INSERT")
            return Table(name, identifier(*names), relation.columns)
    raise NotReadyError(f"the table {name} does not exist, or the user has no privilege on it")


async def missing_relations(database: Database, schema: str, purpose: Purpose) -> list[str]:
    """Return the tables and views that do not exist. Raises `NotReadyError` if one is unusable."""
    missing = []
    for name in filter(purpose.needs, (*_TABLES, *_VIEWS)):
        relation, title = await _describe(database, schema, name), f"{schema}.{name}"
        if relation is None:
            missing.append(name)
        elif name in _TABLES:
            if name == "tags":
                check_version(relation.comment, f"the database {schema}", key="database")
            _check_usable(relation, title, "SELECT", "INSERT", *["UPDATE"] * (name == "current_samples"))
            if absent := [key for key in re.findall("`(.*?)`", _TABLES[name]) if key not in relation.columns]:
                raise NotReadyError(
                    f"the table {title} is not the uplink's, because it has no column {absent[0]}: "
                    "choose another database in url"
                )
    return missing


def _definition(name: str) -> str:
    if name in _VIEWS:
        source = f"{_VIEWS[name]} s JOIN tags t ON t.id = s.tag_id"
        return f"CREATE VIEW {name} AS SELECT {_VIEW_COLUMNS} FROM {source}"
    comment = f" COMMENT = '{version_comment()}'" if name == "tags" else ""
    return f"CREATE TABLE {name} ({_TABLES[name]}) {_OPTIONS}{comment}"


async def check_may_create(database: Database, names: list[str]) -> None:
    """Raise `NotReadyError` unless the user may create these tables and views. It creates nothing."""
    for name in names:
        statement = f"CREATE VIEW {name} AS SELECT 1" if name in _VIEWS else _definition(name)
        try:
            await database.run(f"SET @definition = {literal(statement)}; PREPARE creation FROM @definition")
        except MysqlError as error:
            if error.number != PRIVILEGE_MISSING:
                raise
            privilege = "CREATE VIEW" if name in _VIEWS else "CREATE"
            raise NotReadyError(
                f"permission denied: {name} is missing or hidden from the user, who lacks {privilege}"
            ) from error


async def create_missing(database: Database, schema: str, purpose: Purpose) -> None:
    """Create the tables and views that do not exist, and alter none. Each statement commits by itself."""
    if not await missing_relations(database, schema, purpose):
        return
    # Several gateways may start at once. The later ones find the tables after waiting for the lock.
    lock = f"'edge-gateway {stable_id('schema', schema)}'"
    if not (await database.fetch(f"COMMIT; SELECT GET_LOCK({lock}, @@lock_wait_timeout)"))[0][0]:
        raise LinkError("another gateway is creating the tables")
    missing = await missing_relations(database, schema, purpose)
    await check_may_create(database, missing)
    for name in missing:
        await database.run(_definition(name))
    await database.run(f"DO RELEASE_LOCK({lock})")  # after an error, the connection is closed
    await missing_relations(database, schema, purpose)  # checks the privileges on the new tables
