"""The statements that store rows. Values are always parameters, and names are always quoted."""
# ruff: noqa: S608 - only numbers and quoted names are inserted

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final

# The schema, name and columns of the table $1, or else of the table $2. The columns are a JSON object with
# the SQL type of each, and whether it holds numbers or an array of them.
DESCRIBE_TABLE: Final = """
    SELECT n.nspname::text, c.relname::text, has_any_column_privilege(c.oid, 'INSERT'),
        (SELECT coalesce(json_object_agg(a.attname, json_build_array(format_type(a.atttypid, a.atttypmod),
                coalesce(e.typcategory, t.typcategory) = 'N',
                ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid IN (t.oid, t.typbasetype))
            )), '{}')::text
            FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
            LEFT JOIN pg_type e ON e.oid = t.typelem AND t.typcategory = 'A'
            WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid = coalesce(to_regclass($1), to_regclass($2))"""

# Statistics that were collected while the table was empty would make the search for duplicates scan it.
PREFER_INDEXES: Final = "SET LOCAL enable_seqscan = off"

_SAMPLE_COLUMNS: Final = (
    "tag_id", "time", "epoch", "seq", "number", "uncorrected_time", "repeat", "quality", "time_quality",
    "is_device_time", "missing", "exact", "text", "bytes",
)  # fmt: skip
# The current value of a tag is the one that the gateway reported last, whatever the timestamps are. $18 is
# the running epoch, and $19 identifies the run. A value of this run outranks all others, because epoch and
# seq can repeat or decrease when the state directory is replaced. A backlog of earlier runs has `run_id` 0.
# The result is the number of new samples, and whether `tags` lacks an id. Such a tag gets no current value.
# Samples are inserted in the order of their index, which is faster. So is an UPDATE, because an upsert locks
# each row first. The lock in `begin` excludes other writers of these rows, such as a redundant partner.
_INSERT_SAMPLES: Final = """
    WITH v AS (
        SELECT v.tag_id, b.time, b.epoch, b.seq, v.number, b.uncorrected_time, b.repeat, b.quality,
            b.time_quality, b.is_device_time, nullif(b.missing, 0) AS missing, v.exact::numeric, v.text,
            v.bytes, b.is_snapshot, b.is_history, block
        FROM unnest($1::int4[], $2::int8[], $3::float8[], $4::text[], $5::text[], $6::bytea[])
            v(block, tag_id, number, exact, text, bytes)
        JOIN (SELECT *, timestamptz 'epoch' + time_us * interval '1 microsecond' AS time,
                timestamptz 'epoch' + uncorrected_us * interval '1 microsecond' AS uncorrected_time
            FROM unnest($7::int8[], $8::int8[], $9::int8[], $10::int8[], $11::int4[], $12::int4[],
                $13::int4[], $14::bool[], $15::int8[], $16::bool[], $17::bool[]) WITH ORDINALITY
            b(time_us, uncorrected_us, epoch, seq, repeat, quality, time_quality, is_device_time, missing,
                is_snapshot, is_history, block)
            ) b USING (block)),
    stored AS (
        INSERT INTO {table} ({columns}) SELECT {distinct} {columns} FROM v {condition}
        ORDER BY {order}, block RETURNING 1),
    newest AS (
        SELECT DISTINCT ON (name_id) name_id, name_id IS NOT NULL AND NOT is_history AS is_current,
            CASE WHEN epoch = $18::int8 THEN $19::int8 ELSE 0 END AS run_id, {columns}
        FROM v LEFT JOIN {tags} t ON t.id = v.tag_id
        ORDER BY name_id, is_history, epoch = $18 DESC, epoch DESC, seq DESC, repeat DESC),
    updated AS (
        UPDATE {current} c SET run_id = n.run_id, {assignments}
        FROM newest n WHERE c.name_id = n.name_id AND n.is_current
            AND (n.run_id = $19, n.epoch, n.seq, n.repeat) > (c.run_id = $19, c.epoch, c.seq, c.repeat)
        RETURNING 1),
    added AS (
        INSERT INTO {current} (name_id, run_id, {columns}) SELECT name_id, run_id, {columns} FROM newest
        WHERE is_current AND (SELECT count(*) FROM updated) < (SELECT count(*) FROM newest)
        ON CONFLICT (name_id) DO NOTHING)
    SELECT count(*), EXISTS (SELECT FROM newest WHERE name_id IS NULL) FROM stored"""
# `OFFSET 0` keeps the planner from reading all of the index for a join.
# ON CONFLICT hides violations of a user's index, and makes TimescaleDB 2.17 drop rows in compressed chunks.
_NOT_STORED: Final = """
    WHERE NOT EXISTS (SELECT FROM {table} s WHERE s.tag_id = v.tag_id AND s.time = v.time AND {in_times}
        AND (s.epoch, s.seq, s.repeat) = (v.epoch, v.seq, v.repeat) OFFSET 0)"""
# Only a condition on `time` lets TimescaleDB leave out chunks, and compressed ones have no other index.
_NOT_STORED_WITH_ANY_CORRECTION: Final = """
    AND NOT EXISTS (SELECT FROM {table} s
        WHERE s.tag_id = v.tag_id AND s.uncorrected_time = v.uncorrected_time
        AND (s.epoch, s.seq, s.repeat) IS NOT DISTINCT FROM (v.epoch, v.seq, v.repeat) OFFSET 0)"""
_NOT_STORED_UNDER_ANOTHER_KEY: Final = """
    AND NOT (coalesce(v.uncorrected_time <> v.time, false) AND EXISTS (SELECT FROM {table} s
        WHERE s.tag_id = v.tag_id AND s.time = v.uncorrected_time AND {in_uncorrected_times}
        AND (s.epoch, s.seq, s.repeat) = (v.epoch, v.seq, v.repeat) OFFSET 0))
    AND NOT (v.is_snapshot AND EXISTS (SELECT FROM {table} s WHERE s.tag_id = v.tag_id AND s.time = v.time
        AND {in_times} AND (s.quality, s.number, s.exact, s.text, s.bytes)
            IS NOT DISTINCT FROM (v.quality, v.number, v.exact, v.text, v.bytes) OFFSET 0))"""
# $20 has the range of the batch's times, and that of its uncorrected times, in seconds. Without these
# constants, TimescaleDB would test each chunk again for each value.
_IN_RANGE: Final = "s.time BETWEEN to_timestamp(($20::float8[])[{}]) AND to_timestamp(($20::float8[])[{}])"


def identifier(*names: str) -> str:
    """Quote a name, or the parts of a qualified name."""
    return ".".join(['"' + name.replace('"', '""') + '"' for name in names])


def begin(*, timeout_ms: int, lock: int) -> str:
    """Return the start of a transaction. Its settings are local, because a pooler shares the session.

    The timeouts end a transaction whose client has disappeared, and the lock makes its successor wait for
    that. A commit must reach the server's disk, because the gateway then deletes its own copy.
    """
    return f"""BEGIN ISOLATION LEVEL READ COMMITTED;
        SET LOCAL statement_timeout = {timeout_ms};
        SET LOCAL idle_in_transaction_session_timeout = {timeout_ms};
        SET LOCAL jit = off;
        SELECT set_config('synchronous_commit', 'on', true)
            WHERE current_setting('synchronous_commit') = 'off';
        SELECT pg_advisory_xact_lock({lock})"""


def insert_from_json(table: str, types: Mapping[str, str]) -> str:
    """Return an INSERT for a JSON array of objects. Each value is parsed as text of its column's type.

    Unlike a cast, that refuses 1.5 for an `integer` instead of rounding it. `table` is already quoted.
    `types` has the SQL type of each column to write. Other columns are not parsed, because their domains
    may refuse NULL.
    """
    names = ", ".join(map(identifier, types))
    return f"INSERT INTO {table} ({names}) SELECT * FROM {_json_rows(types)}"


def exists_from_json(table: str, types: Mapping[str, str], nulls: Container[str]) -> str:
    """Return a query for whether the table has the row that `insert_from_json` would insert.

    `nulls` are its columns without a value. `IS NOT DISTINCT FROM` would not use the table's indexes.
    """
    conditions = [
        f"t.{identifier(name)} " + ("IS NULL" if name in nulls else f"= r.{identifier(name)}")
        for name in types
    ]
    return f"SELECT EXISTS (SELECT FROM {table} t, {_json_rows(types)} WHERE {' AND '.join(conditions)})"


def _json_rows(types: Mapping[str, str]) -> str:
    definitions = ", ".join([f"{identifier(name)} {sql_type}" for name, sql_type in types.items()])
    return f"json_to_recordset($1::json) r({definitions})"


class Statements:
    """The statements for the tables of one schema."""

    def __init__(self, schema: str) -> None:
        tags, samples = identifier(schema, "tags"), identifier(schema, "samples")
        alarms = identifier(schema, "alarms")
        self.insert_tags: Final = f"""
            INSERT INTO {tags} (site, gateway, id, name_id, device, tag, type, unit)
            SELECT $1::text, $2::text, *
            FROM unnest($3::int8[], $4::int8[], $5::text[], $6::text[], $7::text[], $8::text[])
            ON CONFLICT DO NOTHING"""
        self.has_tags: Final = f"SELECT EXISTS (SELECT FROM {tags} WHERE site = $1 AND gateway = $2)"
        parts = {
            "table": samples,
            "tags": tags,
            "current": identifier(schema, "current_samples"),
            "columns": ", ".join(_SAMPLE_COLUMNS),
            "assignments": ", ".join([f"{name} = n.{name}" for name in _SAMPLE_COLUMNS]),
        }
        self.insert_new_samples: Final = _INSERT_SAMPLES.format(
            condition="", distinct="", order="tag_id", **parts
        )
        key = "tag_id, time, epoch, seq, repeat"
        parts |= {"distinct": f"DISTINCT ON ({key})", "order": key}
        parts |= {"in_times": _IN_RANGE.format(1, 2), "in_uncorrected_times": _IN_RANGE.format(3, 4)}
        self.insert_samples: Final = _INSERT_SAMPLES.format(condition=_NOT_STORED.format(**parts), **parts)
        checked = _NOT_STORED + _NOT_STORED_UNDER_ANOTHER_KEY
        self.insert_samples_checked: Final = _INSERT_SAMPLES.format(
            condition=checked.format(**parts), **parts
        )
        self.insert_samples_searched: Final = _INSERT_SAMPLES.format(
            condition=(checked + _NOT_STORED_WITH_ANY_CORRECTION).format(**parts), **parts
        )
        self.insert_alarms: Final = f"""
            INSERT INTO {alarms} (time, site, gateway, name, state, priority, device, tag, condition, text,
                active, acknowledged, details, epoch, seq, sequence)
            SELECT DISTINCT ON (a.changed, a.name, a.sequence, a.state)
                a.changed, $1::text, $2::text, a.name, a.state, a.priority, a.device, coalesce(a.tag, ''),
                a.condition, coalesce(a.text, ''), a.active, a.acknowledged, r.details::jsonb, r.epoch, r.seq,
                a.sequence
            FROM unnest($3::int8[], $4::int8[], $5::text[]) r(epoch, seq, details),
                json_to_record(r.details::json) a(changed timestamptz, name text, state text, priority text,
                    device text, tag text, condition text, text text, active bool, acknowledged bool,
                    sequence int8)
            WHERE NOT EXISTS (SELECT FROM {alarms} s WHERE (s.time, s.site, s.gateway, s.name)
                = (a.changed, $1, $2, a.name) AND (s.sequence, s.state) = (a.sequence, a.state) OFFSET 0)"""
        # Returns the keys that are new.
        self.claim_rows: Final = f"""
            INSERT INTO {identifier(schema, "written_rows")} (gateway_id, epoch, seq, received_ns, part)
            SELECT $1::int8, * FROM unnest($2::int8[], $3::int8[], $4::int8[], $5::int4[])
            ON CONFLICT DO NOTHING RETURNING epoch, seq, received_ns, part"""
