"""The sink against a real PostgreSQL."""

import asyncio
import json
import re
from datetime import UTC, datetime, timedelta

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause, BatchKind
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.journal.boots import corrected_quality
from gateway.uplink.batching.sink import BatchRejectedError, NotReadyError
from tests.support.certificates import Authority
from tests.support.postgres import pgbouncer, postgres
from tests.system.waiting import ROOT
from tests.uplink.postgres.sites import NOW_NS, batch_of, layout_of, run_connection_test

pytestmark = pytest.mark.interop

NOW = datetime(2027, 1, 15, 8, 0, 0, 123_456, tzinfo=UTC)
HOUR_NS = 3_600 * 10**9
PRESS = layout_of(speed="float", Count="int")
AWKWARD = "a'b\"c,d\r\n\\.\t{x}); DROP TABLE tags; -- $1 %s 温度"
ALARM = {
    "name": "press/speed:high", "state": "active", "priority": "high", "device": "press", "tag": "speed",
    "condition": "high", "active": True, "acknowledged": False, "value": 2**64 - 1, "comment": "a\0b",
    "changed": "2027-01-15T08:00:00.123Z", "sequence": 3,
}  # fmt: skip


def readings(database, columns):
    return database.query(f"SELECT {columns} FROM gateway.readings ORDER BY seq, tag, time, value")


def test_each_type_is_stored_exactly(database, make_driver):
    integers = [0, -1, 2**53, 2**53 + 1, -(2**63), 2**63 - 1, 2**64 - 1]
    mixed = layout_of(a="float", b="bool", c="string", d="string", e="bytes", f="structure", g="int")
    make_driver().open().write(
        batch_of(mixed, 0.1, True, AWKWARD, "a\0b", b"\0\xff", {"k": [2**64 - 1, "\0"]}, 5, seq=0),
        *[batch_of(layout_of(n="int"), number, seq=seq) for seq, number in enumerate(integers, 1)],
    )
    rows = readings(database, "value, value_int, value_text, value_bytes")
    assert rows[:7] == [
        (0.1, None, None, None),
        (1.0, None, None, None),
        (None, None, AWKWARD, None),
        (None, None, "a␀b", b"a\0b"),
        (None, None, None, b"\0\xff"),
        (None, None, '{"k":[18446744073709551615,"␀"]}', None),
        (5.0, 5, None, None),
    ]
    assert [(value, int(exact)) for value, exact, *_ in rows[7:]] == [(float(n), n) for n in integers]


def test_names_stay_text(database, make_driver):
    schema = 'a"b; {x} $1'
    driver = make_driver(schema=schema).open()
    driver.write(batch_of(layout_of(**{AWKWARD: "int"}), 1))
    quoted = '"a""b; {x} $1"'
    assert database.query(f"SELECT site, gateway, tag FROM {quoted}.latest") == [("hall", "gw", AWKWARD)]


def test_a_bad_value_is_null_and_each_quality_reads_as_elsewhere(database, make_driver):
    qualities = [q.GOOD, q.UNCERTAIN, q.PARTIAL, q.BAD | q.STALE | q.COMM_LOST]
    qualities += [q.BAD | bit for bit in q.REASON_NAMES]
    values = [None if q.is_bad(quality) else 1 for quality in qualities]
    layout = layout_of(**{f"t{number:02}": "int" for number in range(len(values))})
    make_driver().open().write(batch_of(layout, *values, quality=tuple(qualities)))
    assert readings(database, "value, value_int, quality") == [
        (value, value, q.describe(quality)) for value, quality in zip(values, qualities, strict=True)
    ]


def test_times_and_their_origins(database, make_driver):
    make_driver().open().write(
        batch_of(PRESS, 1.5, 2, source_time_ns=(NOW_NS - HOUR_NS, None), missing=(0, 4))
    )
    assert readings(database, "tag, time, time_origin, missing") == [
        ("Count", NOW, "gateway", 4),
        ("speed", NOW - timedelta(hours=1), "device", 0),
    ]


def test_repeated_points_are_kept_and_repeated_records_are_not(database, make_driver):
    events = batch_of(
        PRESS, 1.0, 0.0, 1.0, 9, columns=(0, 0, 0, 1), kind=BatchKind.EVENT, source_time_ns=NOW_NS
    )
    driver = make_driver().open()
    driver.write(events, events)
    driver.open().write(events, batch_of(PRESS, 2.0, columns=(0,), seq=2))
    assert readings(database, "value") == [(9,), (0,), (1,), (1,), (2,)]
    assert database.query("SELECT tag, value FROM gateway.latest ORDER BY 1") == [("Count", 9), ("speed", 2)]


def test_a_snapshot_adds_only_values_that_are_missing(database, make_driver):
    snapshot = batch_of(PRESS, 1.0, 2, seq=2, kind=BatchKind.SNAPSHOT)
    make_driver().open().write(batch_of(PRESS, 1.0, columns=(0,)), snapshot)
    assert readings(database, "seq, value") == [(1, 1), (2, 2)]
    assert make_driver({"table": "runs"}).encode(snapshot) == []


@pytest.mark.parametrize("is_span", [False, True])
@pytest.mark.parametrize("is_corrected_first", [False, True])
def test_a_record_whose_time_is_corrected_later_is_stored_once(
    database, make_driver, is_span, is_corrected_first
):
    doubt = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED | (q.SPAN_START if is_span else 0)

    def versions(seq):
        early = batch_of(PRESS, 1.0, 2, seq=seq, time_quality=doubt)
        late = batch_of(
            PRESS, 1.0, 2, seq=seq, time_quality=corrected_quality(doubt), dated_ns=NOW_NS + HOUR_NS
        )
        if is_span:
            early.source_time_ns, late.source_time_ns = NOW_NS - HOUR_NS, NOW_NS
        return (late, early) if is_corrected_first else (early, late)

    driver = make_driver().open()
    driver.write(versions(1)[0])
    driver.write(versions(1)[1], versions(2)[1])
    origins = ["gateway-unsynchronised", "gateway-dated"][:: -1 if is_corrected_first else 1]
    assert readings(database, "seq, time_origin") == [(1, origins[0])] * 2 + [(2, origins[1])] * 2


def test_several_gateways_start_at_once_and_share_the_tables(database, make_driver):
    drivers = [make_driver(gateway=f"gw{number}") for number in range(3)]

    async def open_all():
        await asyncio.gather(*[driver.sink.open() for driver in drivers])

    drivers[0].run(open_all())
    for number, driver in enumerate(drivers):
        driver.write(batch_of(PRESS, float(number), columns=(0,)))
    assert readings(database, "gateway, value") == [("gw0", 0), ("gw1", 1), ("gw2", 2)]


def test_tags_are_added_again_after_they_were_deleted(database, make_driver):
    driver = make_driver().open()
    driver.write(batch_of(PRESS, 1.0, 2))
    database.execute("TRUNCATE gateway.tags, gateway.samples")
    driver.write(batch_of(PRESS, 3.0, 4, seq=2))
    assert readings(database, "value") == [(4,), (3,)]


@pytest.mark.diagonal
@pytest.mark.parametrize("kind", [BatchKind.SCAN, BatchKind.SNAPSHOT])
@pytest.mark.parametrize("tag", ["speed", "Count"])
def test_one_deleted_tag_is_added_again(database, make_driver, tag, kind):
    driver = make_driver().open()
    driver.write(batch_of(PRESS, 1.0, 2))
    database.execute(f"DELETE FROM gateway.tags WHERE tag = '{tag}'")
    driver.write(batch_of(PRESS, 3.0, 4, seq=2, kind=kind))
    assert database.query("SELECT value FROM gateway.latest ORDER BY 1") == [(3,), (4,)]


def test_latest_follows_the_gateway_and_not_the_timestamps(database, make_driver):
    driver = make_driver().open()

    def latest_after(value, **fields):
        driver.write(batch_of(PRESS, value, columns=(0,), **fields))
        [(latest,)] = database.query("SELECT value FROM gateway.latest")
        return latest

    ahead, behind = {"source_time_ns": NOW_NS + HOUR_NS}, {"source_time_ns": NOW_NS - HOUR_NS}
    assert latest_after(1.0, seq=1, **ahead) == 1
    assert latest_after(None, seq=2, quality=q.BAD | q.COMM_LOST) is None
    assert latest_after(2.0, seq=5, **behind) == 2
    assert latest_after(3.0, seq=3, **ahead) == 2  # the backlog follows live values
    assert latest_after(4.0, seq=6, kind=BatchKind.EVENT, cause=BatchCause.HISTORY) == 2
    assert latest_after(1.0, seq=7, kind=BatchKind.SNAPSHOT, **ahead) == 1  # `samples` has it already
    driver.open()  # a new connection in the same run
    assert latest_after(3.0, seq=4) == 1
    driver = make_driver()
    driver.epoch = 8  # a restart
    driver.open()
    assert latest_after(3.0, seq=4) == 1  # the backlog of the previous run
    assert latest_after(4.5, seq=8) == 4.5
    assert latest_after(5.0, epoch=8, seq=1, **behind) == 5
    assert latest_after(6.0, epoch=7, seq=9) == 5
    driver = make_driver()
    driver.epoch = 3  # the state is wiped while the clock is wrong
    driver.open()
    assert latest_after(7.0, epoch=3, seq=2, **behind) == 7
    assert latest_after(8.0, epoch=3, seq=1) == 7
    database.execute("DELETE FROM gateway.samples")  # retention
    assert database.query("SELECT value FROM gateway.latest") == [(7,)]
    assert " on samples" not in str(database.query("EXPLAIN TABLE gateway.latest"))


@pytest.mark.diagonal
@pytest.mark.parametrize("kind", ["float", "int"], ids=["same type", "new type"])
@pytest.mark.parametrize("epoch", [7, 3], ids=["reused epoch", "lower epoch"])
def test_latest_follows_the_current_run_after_the_state_is_replaced(database, make_driver, epoch, kind):
    old, new = layout_of(speed="float"), layout_of(speed=kind)
    make_driver().open().write(batch_of(old, 1.0, seq=100))
    driver = make_driver()
    driver.epoch = epoch
    latest = "SELECT value, type FROM gateway.latest"
    driver.open().write(batch_of(new, 2, epoch=epoch, seq=2), batch_of(old, 8.0, epoch=9))
    assert database.query(latest) == [(2, kind)]
    driver.write(batch_of(old, 9.0, epoch=9, seq=2), batch_of(old, 0.0, epoch=epoch, seq=1))
    driver.write(batch_of(old, 9.0, epoch=9, seq=3))  # a row that another run had set aside
    assert database.query(latest) == [(2, kind)]
    driver.write(batch_of(new, 3, epoch=epoch, seq=3), batch_of(old, 4.0, epoch=epoch, seq=4))
    assert database.query(latest) == [(4, "float")]


def test_a_refused_value_is_isolated_and_can_be_sent_again(database, make_driver):
    driver = make_driver().open()
    database.execute(
        "ALTER TABLE gateway.samples ADD CONSTRAINT small CHECK (exact IS NULL AND bytes IS NULL)"
    )
    [row] = driver.encode(batch_of(layout_of(a="float", b="int", c="string"), 1.5, 2**64 - 1, "\0"))
    with pytest.raises(BatchRejectedError, match=r'"small" \(SQLSTATE 23514\)') as refusal:
        driver.send([row])
    assert refusal.value.is_certain
    good, *bad = driver.sink.split(row)
    driver.send([good])
    assert readings(database, "tag") == [("a",)]
    database.execute("ALTER TABLE gateway.samples DROP CONSTRAINT small")
    driver.send([driver.sink.load(part.target, driver.sink.dump(part)) for part in (good, *bad)])
    expected = [(1.5, None, None), (2.0**64, 2**64 - 1, None), (None, None, b"\0")]
    assert readings(database, "value, value_int, value_bytes") == expected
    driver.send([row])
    assert len(readings(database, "tag")) == 3
    for foreign in (b"", b"[]", b'{"v": 1}', b'{"values": 1}', b'{"sample": 1}', b"\xff"):
        with pytest.raises(ValueError, match="not a row"):
            driver.sink.load(b"samples/press", foreign)


def test_a_value_that_violates_a_users_unique_index_is_refused(database, make_driver):
    driver = make_driver().open()
    database.execute("CREATE UNIQUE INDEX once ON gateway.samples (number)")
    [row] = driver.encode(batch_of(layout_of(a="float", b="float"), 1.5, 1.5))
    first, second = driver.sink.split(row)
    driver.send([first, first])
    driver.send([first])
    with pytest.raises(BatchRejectedError, match=r'"once" \(SQLSTATE 23505\)'):
        driver.send([second])
    assert readings(database, "tag") == [("a",)]


def test_alarms_are_stored_once(database, make_driver):
    driver = make_driver().open()
    [row] = driver.encode_alarm(batch_of(PRESS), ALARM)
    driver.send([row, driver.sink.load(row.target, driver.sink.dump(row))])
    [repeated] = driver.encode_alarm(batch_of(PRESS), ALARM)
    repeated.data.epoch += 1
    driver.send([repeated])
    [(*columns, details)] = database.query(
        "SELECT time, name, active, text, sequence, details FROM gateway.alarms"
    )
    assert columns == [NOW.replace(microsecond=123_000), "press/speed:high", True, "", 3]
    assert json.loads(details) == ALARM | {"comment": "a␀b"}


def test_a_wide_row_is_stored_once_in_a_table_without_a_key(database, make_driver):
    database.execute(
        'CREATE TABLE "My; runs" (id serial, time timestamptz, device text, quality text,'
        " speed real DEFAULT 0, speed_quality text, count numeric(20), note text DEFAULT 'none')",
        as_owner=True,
    )
    driver = make_driver({"table": "public.My; runs"}).open()
    scan = batch_of(PRESS, None, 2**64 - 1, quality=(q.BAD | q.INVALID, q.GOOD))
    [row] = driver.encode(scan)
    driver.send([row, driver.sink.load(row.target, driver.sink.dump(row))])
    scan.dated_ns = NOW_NS + HOUR_NS
    driver.open().write(scan)
    assert database.query('SELECT * FROM "My; runs"') == [
        (1, NOW, "press", "bad/invalid", None, "bad/invalid", 2**64 - 1, "none")
    ]
    assert database.query("SELECT to_regclass('gateway.samples')") == [(None,)]


def test_wide_rows_of_scans_and_of_events(database, make_driver):
    database.execute("CREATE TABLE runs (time timestamptz, speed float8, parts int)", as_owner=True)
    earlier_ns, earlier = NOW_NS - HOUR_NS, NOW - timedelta(hours=1)
    make_driver({"table": "Runs", "rename": {"tag": {"Count": "parts"}}}).open().write(
        batch_of(PRESS, 1.0, 1, source_time_ns=(earlier_ns, earlier_ns - HOUR_NS)),
        batch_of(
            PRESS, 2.0, 2, 3.0, 4.0, seq=2, columns=(0, 1, 0, 0), kind=BatchKind.EVENT,
            cause=BatchCause.EVENT, source_time_ns=(earlier_ns, earlier_ns, earlier_ns, NOW_NS),
        ),
    )  # fmt: skip
    expected = [(NOW, 1, 1), (earlier, 2, 2), (earlier, 3, None), (NOW, 4, None)]
    assert database.query("SELECT * FROM runs ORDER BY speed") == expected


def test_a_wide_row_is_refused_rather_than_rounded_or_skipped(database, make_driver):
    database.execute("CREATE TABLE runs (speed int, count int UNIQUE)", as_owner=True)
    driver = make_driver({"table": "runs"}).open()
    driver.write(batch_of(PRESS, 1, 1))
    for values, reason in (((1.5, 2), "22P02"), ((1, 2**31), "22003"), ((2, 1), "23505")):
        with pytest.raises(BatchRejectedError, match=reason):
            driver.write(batch_of(PRESS, *values, seq=2))
    driver.write(batch_of(PRESS, 2, 2, seq=2))
    assert database.query("SELECT * FROM runs") == [(1, 1), (2, 2)]


def test_a_tag_that_a_row_lacks_is_null_and_bad(database, make_driver):
    database.execute(
        "CREATE TABLE runs (speed real, count int DEFAULT 0, count_quality text, quality text)", as_owner=True
    )
    override = batch_of(PRESS, 1.0, columns=(0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT)
    make_driver({"table": "runs"}).open().write(override)
    assert database.query("TABLE runs") == [(1, None, "bad", "bad")]


def test_domains_and_booleans_in_a_wide_row(database, make_driver):
    database.execute(
        """CREATE DOMAIN hall AS text NOT NULL; CREATE DOMAIN "a; Flag" AS smallint NOT NULL;
        CREATE TABLE runs (line hall DEFAULT 'L1', a "a; Flag", b real, c bool, d text, e int[], f jsonb)""",
        as_owner=True,
    )
    layout = layout_of(a="bool", b="bool", c="bool", d="bool", e="structure", f="structure")
    make_driver({"table": "runs"}).open().write(
        batch_of(layout, True, False, True, True, [True, False], [True])
    )
    assert database.query("TABLE runs") == [("L1", 1, 0, True, "true", [1, 0], "[true]")]


@pytest.mark.parametrize(
    ("statement", "code"),
    [
        *[
            (f"RAISE 'bad part' USING errcode = '{code}'", code)
            for code in ("45000", "U0001", "55000", "XX000")
        ],
        ("CASE WHEN false THEN NULL; END CASE", "20000"),
    ],
)
def test_a_trigger_refuses_its_row_with_any_code(database, make_driver, statement, code):
    database.execute(
        f"""CREATE TABLE runs (speed real, count int);
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; END $$;
        CREATE TRIGGER refuse BEFORE INSERT ON runs FOR EACH ROW WHEN (new.count = 5)
        EXECUTE FUNCTION refuse()""",
        as_owner=True,
    )
    driver = make_driver({"table": "runs"}).open()
    with pytest.raises(BatchRejectedError, match=code):
        driver.write(batch_of(PRESS, 1.0, 5))
    driver.write(batch_of(PRESS, 1.0, 6, seq=2))
    assert database.query("SELECT count FROM runs") == [(6,)]


def test_the_backlog_of_a_removed_rule_stays_out_of_a_similar_rules_table(database, make_driver):
    database.execute("CREATE TABLE kept (speed real, count int); CREATE TABLE old (LIKE kept)", as_owner=True)
    driver, rows = make_driver({"table": "kept"}).open(), []
    for seq, table in enumerate(("kept", "old", "missing")):
        driver.rule = make_driver({"table": table}).rule
        rows += driver.encode(batch_of(PRESS, 1.0, 2, seq=seq))
    assert [refusal.index for refusal in driver.run(driver.sink.send(rows))] == [2]
    assert database.query("TABLE kept") == database.query("TABLE old") == [(1, 2)]


def test_rows_in_an_earlier_unit_are_set_aside(database, make_driver):
    database.execute("CREATE TABLE runs (speed real)", as_owner=True)
    old, new = (
        Layout(
            device="press",
            scan="",
            points=[Point(device="press", tag="speed", type=ValueType.FLOAT, unit=unit)],
        )
        for unit in ("m/s", "km/h")
    )
    driver = make_driver({"table": "runs"}).open()
    driver.configure(new)
    rows = driver.encode(batch_of(old, 5.0), batch_of(new, 18.0, seq=2))
    rows[0] = driver.sink.load(b"runs", driver.sink.dump(rows[0]))
    [refusal] = driver.run(driver.sink.send(rows))
    assert refusal.reason.startswith("speed was recorded in m/s, but its column holds km/h")
    assert database.query("TABLE runs") == [(18,)]
    driver.configure(old)
    driver.send(rows[:1])
    assert database.query("SELECT speed FROM runs ORDER BY 1") == [(5,), (18,)]


def test_the_backlog_of_an_earlier_rule_does_not_block_the_uplink(database, make_driver):
    database.execute("CREATE TABLE runs (speed real)", as_owner=True)
    driver = make_driver({"table": "runs", "match": "*/speed"}).open()
    rows = driver.encode(batch_of(PRESS, 1.0, columns=(0,)))
    rows += driver.encode(batch_of(PRESS, 2.0, columns=(0,), seq=2))
    for seq, table in enumerate(("runs", "gone"), 3):
        driver.rule = make_driver({"table": table}).rule
        rows += driver.encode(batch_of(PRESS, 3.0, 4, seq=seq))
    refusals = driver.run(driver.sink.send(rows))
    assert [refusal.index for refusal in refusals] == [2, 3]
    assert "no column for Count" in refusals[0].reason
    assert database.query("SELECT * FROM runs") == [(1,), (2,)]


@pytest.mark.parametrize(
    ("change", "tags"),
    [("RENAME count TO parts", {"speed": "float", "parts": "int"}), ("DROP count", {"speed": "float"})],
)
def test_rows_with_a_removed_tag_and_column_are_set_aside(database, make_driver, change, tags):
    database.execute(f"CREATE TABLE runs (speed real, count int); ALTER TABLE runs {change}", as_owner=True)
    driver = make_driver({"table": "runs"}).open()
    rows = driver.encode(batch_of(PRESS, 1.0, 2))
    with pytest.raises(NotReadyError, match="no column for Count: add it, or use the rule's"):
        driver.send(rows)
    layout = layout_of(**tags)
    driver.configure(layout)
    rows += driver.encode(batch_of(PRESS, 3.0, 4, seq=2), batch_of(layout, *[5] * len(tags), seq=3))
    refusals = driver.run(driver.open().sink.send(rows))
    assert [refusal.index for refusal in refusals] == [0, 1]
    assert re.search("no column for Count: .* add the column, or .* discard", refusals[0].reason)
    assert database.query("SELECT speed FROM runs") == [(5,)]
    database.execute("ALTER TABLE runs ADD count int")
    driver.send([driver.sink.load(row.target, driver.sink.dump(row)) for row in rows[:2]])
    assert database.query("SELECT speed, count FROM runs ORDER BY 1") == [(1, 2), (3, 4), (5, None)]


@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ("SELECT", "the table runs does not exist"),
        ("CREATE TABLE runs (speed real); GRANT ALL ON runs TO PUBLIC", "runs has no column for Count"),
        ("CREATE TABLE runs (speed real, count int)", "the user needs INSERT on runs"),
    ],
)
def test_rows_wait_for_their_table(database, make_driver, tmp_path, setup, reason):
    database.execute(setup)
    with pytest.raises(NotReadyError, match=reason):
        make_driver({"table": "runs"}).open().write(batch_of(PRESS, 1.0, 2))
    assert reason in run_connection_test(tmp_path, database.uplink(tmp_path), {"table": "runs"})[-1]


@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ("ALTER DATABASE {name} SET default_transaction_read_only = on", "the server is read-only"),
        ("REVOKE CREATE ON DATABASE {name} FROM {name}", "the user lacks CREATE on the database"),
        ("CREATE SCHEMA gateway", "the user needs CREATE on the schema gateway"),
    ],
)
def test_values_wait_for_a_writable_database(server, make_driver, tmp_path, setup, reason):
    database = server.create_database()
    database.execute(setup.format(name=database.name))
    with pytest.raises(NotReadyError, match=reason):
        make_driver(url=database.url()).open()
    assert reason in run_connection_test(tmp_path, database.uplink(tmp_path))[-1]


def test_a_wrong_login_or_database_is_named(database, make_driver, tmp_path):
    (tmp_path / "wrong").write_text("hunter2")
    for keys, reason, summary in (
        ({"password_file": "wrong"}, "password authentication failed", "rejected the user or the password"),
        ({"password_file": None}, "password authentication failed", "rejected the user or the password"),
        ({"url": f"{database.url()}x"}, "does not exist", "the database does not exist"),
    ):
        with pytest.raises(NotReadyError, match=reason):
            make_driver(**keys).open()
        assert summary in run_connection_test(tmp_path, database.uplink(tmp_path) | keys)[-1]
    with pytest.raises(LinkError, match="rejected SSL"):
        make_driver(url=f"{database.url()}?sslmode=require").open()


def test_the_documented_privileges_are_enough_once_the_schema_exists(server, database, make_driver):
    make_driver().open()
    other = server.create_database()
    url = database.url().replace(f"//{database.user}", f"//{other.user}")
    database.execute(f"GRANT USAGE ON SCHEMA gateway TO {other.user}")
    driver = make_driver(url=url)
    with pytest.raises(NotReadyError, match=r"needs SELECT and INSERT on gateway\."):
        driver.open()
    database.execute(f"GRANT SELECT, INSERT ON ALL TABLES IN SCHEMA gateway TO {other.user}")
    with pytest.raises(NotReadyError, match=r"needs UPDATE on gateway\.current_samples"):
        driver.open()
    database.execute(f"GRANT UPDATE ON gateway.current_samples TO {other.user}")
    driver.open().write(batch_of(PRESS, 1.0, 2))
    assert len(readings(database, "tag")) == 2


def test_a_newer_schema_is_refused_and_one_without_a_version_is_used(database, make_driver):
    make_driver().open()
    [(comment,)] = database.query("SELECT obj_description('gateway.tags'::regclass, 'pg_class')")
    database.execute(f"COMMENT ON TABLE gateway.tags IS '{comment.replace('1', '2')}'")
    with pytest.raises(NotReadyError, match="found version 2, expected at most 1"):
        make_driver().open()
    database.execute("COMMENT ON TABLE gateway.tags IS NULL")
    make_driver().open().write(batch_of(PRESS, 1.0, 2))
    assert len(readings(database, "tag")) == 2


def test_a_locked_table_is_a_timeout_and_a_closed_session_an_outage(database, make_driver):
    driver, holder = make_driver(timeout="100ms"), make_driver().open()
    holder.run(holder.sink._dialect.begin())  # a transaction whose client has disappeared
    with pytest.raises(TimeoutError, match="statement timeout"):
        driver.open()
    database.query(
        "SELECT pg_terminate_backend(pid, 9000) FROM pg_stat_activity WHERE usename = $1", database.user
    )
    with pytest.raises(LinkError) as outage:
        holder.run(holder.sink.check())
    assert not isinstance(outage.value, NotReadyError)


def test_the_connection_test_writes_nothing(database, make_driver, tmp_path):
    database.execute("CREATE TABLE runs (speed real, count int)", as_owner=True)
    [(before,)] = database.query("SELECT pg_snapshot_xmax(pg_current_snapshot())::text")
    steps = run_connection_test(tmp_path, database.uplink(tmp_path), {"table": "runs"})
    assert [step.partition(":")[0] for step in steps] == ["Login True", "Schema True", "Table runs True"]
    assert "will create written_rows in" in steps[1]
    assert "will create tags, samples" in run_connection_test(tmp_path, database.uplink(tmp_path))[-1]
    assert database.query("SELECT pg_snapshot_xmax(pg_current_snapshot())::text") == [(before,)]
    make_driver().open()
    assert "may write" in run_connection_test(tmp_path, database.uplink(tmp_path))[-1]


def test_a_hypertable_is_requested_where_the_extension_exists(server, make_driver):
    """TimescaleDB is not packaged, so a stand-in checks the arguments, and its rule for unique keys."""
    database = server.create_database()
    database.execute("""
        CREATE SCHEMA ts; GRANT USAGE ON SCHEMA ts TO PUBLIC;
        UPDATE pg_extension SET extname = 'timescaledb', extnamespace = 'ts'::regnamespace;
        CREATE FUNCTION ts.create_hypertable(relation regclass, time_column_name name, chunks int = NULL)
        RETURNS TABLE (created bool) LANGUAGE plpgsql AS $$ BEGIN
            EXECUTE format('CREATE TABLE public.chunked (LIKE %s INCLUDING INDEXES) PARTITION BY RANGE (%I)',
                $1, $2);
        END $$""")
    make_driver(url=database.url()).open().open()
    assert database.query("SELECT pg_get_partkeydef('chunked'::regclass)") == [('RANGE ("time")',)]


def test_the_manual_lists_the_columns_and_its_sql_runs(database, make_driver):
    page = (ROOT / "docs/send/databases.md").read_text().partition("\n## PostgreSQL")[2].partition("\n## ")[0]
    make_driver().open().write(batch_of(PRESS, 1.0, 2))
    columns = database.query(
        "SELECT column_name::text FROM information_schema.columns WHERE table_schema = 'gateway'"
    )
    reference = (ROOT / "docs/reference/postgres-schema.md").read_text()
    assert {name for (name,) in columns if f"`{name}`" not in reference} == set()
    examples = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)
    assert examples
    for example in examples:
        if "timescaledb" not in example:  # the extension is not installed
            database.execute(example)


def test_everything_works_through_pgbouncer(server, database, make_driver, tmp_path):
    database.execute("CREATE TABLE runs (speed real, count int)", as_owner=True)
    with pgbouncer(server) as port:
        narrow = make_driver(url=database.url(port)).open()
        wide = make_driver({"table": "runs"}, url=database.url(port)).open()
        for seq in range(3):
            narrow.write(batch_of(PRESS, 1.0, 2, seq=seq))
            wide.write(batch_of(PRESS, 1.0, 2, seq=seq))
            narrow.send(narrow.encode_alarm(batch_of(PRESS, seq=seq), ALARM | {"sequence": seq}))
            narrow.run(narrow.sink.check())
        assert "may write" in run_connection_test(tmp_path, database.uplink(tmp_path, port))[-1]
        (tmp_path / "wrong").write_text("hunter2")
        with pytest.raises(NotReadyError, match="authentication failed"):
            make_driver(url=database.url(port), password_file="wrong").open()
    counts = [
        database.query(f"SELECT count(*) FROM {name}")
        for name in ("gateway.readings", "runs", "gateway.alarms")
    ]
    assert counts == [[(6,)], [(3,)], [(3,)]]


def test_tls_verifies_the_server_and_presents_the_certificate(make_driver, tmp_path):
    authority = Authority(tmp_path, "authority")
    with postgres() as server:
        cert, key_file = authority.issue("server")
        server.restart_with_tls(ca=authority.file, cert=cert, key_file=key_file)
        database = server.create_database()
        trusting = {"url": database.url(), "ca": str(authority.file)}
        make_driver(**trusting).open().write(batch_of(PRESS, 1.0, 2))
        assert database.query("SELECT count(*) FROM pg_stat_ssl WHERE ssl") == [(1,)]
        for keys in (
            {"url": f"{database.url()}?sslmode=require"},
            trusting | {"url": database.url().replace("127.0.0.1", "localhost")},
        ):
            with pytest.raises(NotReadyError, match="TLS certificate rejected"):
                make_driver(**keys).open()
        database.execute(f"GRANT certified TO {database.user}")
        with pytest.raises(NotReadyError, match="requires a valid client certificate"):
            make_driver(**trusting).open()
        cert, key_file = authority.issue(database.user)
        make_driver(**trusting, cert=str(cert), key_file=str(key_file), password_file=None).open()


def test_a_text_that_the_encoding_lacks_is_refused(server, make_driver):
    driver = make_driver(url=server.create_database("TEMPLATE template0 ENCODING LATIN1").url()).open()
    with pytest.raises(BatchRejectedError, match="22P05"):
        driver.write(batch_of(layout_of(a="string"), "温度"))
    driver.write(batch_of(layout_of(a="string"), "Größe"))


def test_native_values_fill_columns_of_their_own_types(database, make_driver):
    database.execute("CREATE TABLE typed (a float8[], b numeric[], c timestamptz)", as_owner=True)
    driver, layout = make_driver({"table": "typed"}), layout_of(a="structure", b="structure", c="string")
    driver.configure(layout)
    driver.open().write(batch_of(layout, [[0.1, None]], [2**64 - 1], "2026-03-01T12:30:05.123456Z"))
    [(floats, integers, date)] = database.query("SELECT * FROM typed")
    assert (floats, integers) == ([[0.1, None]], [2**64 - 1])
    assert date.isoformat() == "2026-03-01T12:30:05.123456+00:00"


def test_an_enum_column_gets_the_label_and_the_uplink_creates_only_written_rows(database, make_driver):
    database.execute(
        "CREATE TYPE verdict AS ENUM ('NOK', 'OK'); CREATE TABLE parts (a verdict, b text)", as_owner=True
    )
    points = [Point(device="press", tag=tag, type=ValueType.INT, labels=((1, "OK"),)) for tag in "ab"]
    driver, layout = make_driver({"table": "parts"}), Layout(device="press", scan="", points=points)
    driver.configure(layout)
    driver.open().write(batch_of(layout, 1, 1))
    with pytest.raises(BatchRejectedError):
        driver.write(batch_of(layout, 2, 2, seq=2))
    assert database.query("SELECT a::text, b FROM parts") == [("OK", "1")]
    assert database.query("SELECT tablename FROM pg_tables WHERE schemaname = 'gateway'") == [
        ("written_rows",)
    ]
