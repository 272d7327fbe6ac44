"""The uplink's tables and views (docs/reference/postgres-schema.md), and the code that creates them."""
# ruff: noqa: S608 - only constants and quoted names are inserted

from __future__ import annotations

from typing import Final

from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.postgres.statements import identifier
from gateway.uplink.sql.database import Database
from gateway.uplink.sql.dialect import Purpose
from gateway.uplink.sql.samples import EXACT_FLOAT_MAX
from gateway.uplink.sql.sql_text import stable_id
from gateway.uplink.sql.tables import TABLES, TIME_COLUMNS, check_version, quality_text, version_comment

_VIEW_COLUMNS: Final = f"""
    s.time, t.site, t.gateway, t.device, t.tag, s.number AS value,
    CASE WHEN s.exact IS NOT NULL THEN s.exact
        WHEN t.type = 'int' AND s.number = trunc(s.number) AND abs(s.number) <= {EXACT_FLOAT_MAX}
        THEN s.number::bigint END AS value_int,
    s.text AS value_text, s.bytes AS value_bytes, t.unit, t.type,
    {quality_text("s.quality")} AS quality,
    {TIME_COLUMNS},
    coalesce(s.missing, 0) AS missing, s.epoch, s.seq"""

# In the order of their creation. `{schema}` is the quoted name of the schema.
_DEFINITIONS: Final = {
    "tags": """
        CREATE TABLE {schema}.tags (
            id bigint PRIMARY KEY, name_id bigint NOT NULL, site text NOT NULL, gateway text NOT NULL,
            device text NOT NULL, tag text NOT NULL, type text NOT NULL, unit text NOT NULL);
        CREATE INDEX ON {schema}.tags (device, tag)""",
    # Wide columns come first, to avoid padding. TimescaleDB requires the time in every unique key.
    "samples": """
        CREATE TABLE {schema}.samples (
            tag_id bigint NOT NULL, time timestamptz NOT NULL, epoch bigint NOT NULL, seq bigint NOT NULL,
            number double precision, uncorrected_time timestamptz, repeat integer NOT NULL,
            quality integer NOT NULL, time_quality integer NOT NULL, is_device_time boolean NOT NULL,
            missing bigint, exact numeric, text text, bytes bytea,
            PRIMARY KEY (tag_id, time, epoch, seq, repeat));
        CREATE INDEX ON {schema}.samples (tag_id, uncorrected_time) WHERE uncorrected_time IS NOT NULL""",
    # The free space lets an update stay in its page, so that it does not touch the index.
    "current_samples": """
        CREATE TABLE {schema}.current_samples (
            name_id bigint PRIMARY KEY, run_id bigint NOT NULL, LIKE {schema}.samples)
        WITH (fillfactor = 40)""",
    "alarms": """
        CREATE TABLE {schema}.alarms (
            time timestamptz NOT NULL, site text NOT NULL, gateway text NOT NULL, name text NOT NULL,
            state text NOT NULL, priority text NOT NULL, device text NOT NULL, tag text NOT NULL,
            condition text NOT NULL, text text NOT NULL, active boolean NOT NULL,
            acknowledged boolean NOT NULL, details jsonb NOT NULL, epoch bigint NOT NULL,
            seq bigint NOT NULL, sequence bigint NOT NULL,
            PRIMARY KEY (time, site, gateway, name, epoch, seq, sequence))""",
    "written_rows": """
        CREATE TABLE {schema}.written_rows (
            gateway_id bigint, epoch bigint, seq bigint, received_ns bigint, part integer,
            written timestamptz NOT NULL DEFAULT now(),
            PRIMARY KEY (gateway_id, epoch, seq, received_ns, part))""",
    "readings": f"""
        CREATE VIEW {{schema}}.readings AS SELECT {_VIEW_COLUMNS}
        FROM {{schema}}.samples s JOIN {{schema}}.tags t ON t.id = s.tag_id""",
    "latest": f"""
        CREATE VIEW {{schema}}.latest AS SELECT {_VIEW_COLUMNS}
        FROM {{schema}}.current_samples s JOIN {{schema}}.tags t ON t.id = s.tag_id""",
}

_EXISTING: Final = """
    SELECT c.relname::text,
        has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'INSERT'),
        has_table_privilege(c.oid, 'UPDATE'), has_schema_privilege(c.relnamespace, 'USAGE')
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname::text = $1 AND c.relname::text = ANY ($2::text[])"""
# The version is in the comment on `tags`, which needs no privilege to read. Without one, it is 1.
_COMMENT: Final = """
    SELECT obj_description(c.oid, 'pg_class') FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname::text = $1 AND c.relname = 'tags'"""
_SCHEMA: Final = """
    SELECT (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname::text = $1),
        has_database_privilege(current_database(), 'CREATE')"""
_TIMESCALE: Final = """
    SELECT n.nspname::text FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace
    WHERE e.extname = 'timescaledb'"""


async def check_writable(database: Database) -> None:
    """Raise `NotReadyError` if the server is a standby, or if transactions are read-only by default."""
    [(setting,)] = await database.fetch("SELECT current_setting('transaction_read_only')")
    if setting == "on":
        raise NotReadyError(
            "the server is read-only: it is a standby, or default_transaction_read_only is on"
        )


async def _check_version(database: Database, schema: str) -> None:
    for (comment,) in await database.fetch(_COMMENT, schema):
        check_version(comment or "", f"the schema {schema}", key="`schema`")


async def missing_relations(database: Database, schema: str, purpose: Purpose) -> list[str]:
    """Return the tables and views that do not exist.

    Raise `NotReadyError` if the user lacks a privilege, or if the schema has a newer version.
    """
    await _check_version(database, schema)
    needed = list(filter(purpose.needs, _DEFINITIONS))
    existing = await database.fetch(_EXISTING, schema, needed)
    for name, may_write, may_update, may_use_schema in sorted(map(tuple, existing)):
        if not may_use_schema:
            raise NotReadyError(f"permission denied: the user needs USAGE on the schema {schema}")
        if name in TABLES and not may_write:
            raise NotReadyError(f"permission denied: the user needs SELECT and INSERT on {schema}.{name}")
        if name == "current_samples" and not may_update:
            raise NotReadyError(f"permission denied: the user needs UPDATE on {schema}.{name}")
    names = {name for name, *_ in existing}
    return [name for name in needed if name not in names]


async def check_may_create(database: Database, schema: str) -> bool:
    """Return whether the schema exists. Raise `NotReadyError` if the user cannot create what is missing."""
    [(in_schema, in_database)] = await database.fetch(_SCHEMA, schema)
    if in_schema is None and not in_database:
        raise NotReadyError(
            f"permission denied: the schema {schema} is missing, and the user lacks CREATE on the database"
        )
    if in_schema is False:
        raise NotReadyError(f"permission denied: the user needs CREATE on the schema {schema} to add tables")
    return in_schema is not None


async def create_missing(database: Database, schema: str, purpose: Purpose) -> None:
    """Create the tables and views that do not exist, and alter none. Call it in a transaction."""
    if not await missing_relations(database, schema, purpose):
        return
    # Several gateways may start at once. The later ones find the tables after waiting for the lock.
    await database.run(f"SELECT pg_advisory_xact_lock({stable_id('schema', schema)})")
    missing = await missing_relations(database, schema, purpose)
    if missing and not await check_may_create(database, schema):
        await database.run(f"CREATE SCHEMA {identifier(schema)}")
    for name in missing:
        await database.run(_DEFINITIONS[name].format(schema=identifier(schema)))
    if "tags" in missing:
        await database.run(f"COMMENT ON TABLE {identifier(schema, 'tags')} IS '{version_comment()}'")
    if "samples" in missing:
        await _organise_by_time(database, identifier(schema, "samples"))


async def _organise_by_time(database: Database, table: str) -> None:
    """Make the new table a hypertable if the database has TimescaleDB. Otherwise add a small index."""
    if timescale := await database.fetch(_TIMESCALE):
        function = identifier(timescale[0][0], "create_hypertable")
        await database.fetch(f"SELECT FROM {function}($1::text::regclass, 'time'::name)", table)
    else:
        await database.run(f"CREATE INDEX ON {table} USING brin (time) WITH (autosummarize = on)")
