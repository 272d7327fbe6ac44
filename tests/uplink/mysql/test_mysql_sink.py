"""The sink against a real MariaDB."""

import asyncio
import itertools
import math
import re
import sys
from datetime import datetime, timedelta

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause, BatchKind, Recurrence
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.journal.boots import corrected_quality
from gateway.uplink.batching.sink import BatchRejectedError, NotReadyError
from gateway.uplink.mysql.compiled import TESTER
from tests.support.certificates import Authority
from tests.support.mariadb import MYSQLD
from tests.system.waiting import ROOT
from tests.uplink.postgres.sites import NOW_NS, batch_of, layout_of, run_connection_test

pytestmark = pytest.mark.interop

NOW = datetime.fromisoformat("2027-01-15 08:00:00.123456")
HOUR_NS = 3_600 * 10**9
PRESS = layout_of(speed="float", Count="int")
AWKWARD = "a'b\"c`,d\r\n\\'\t{x}); DROP TABLE tags; -- ? %s 温度🌡 "
ALARM = {
    "name": "press/speed:high", "state": "active", "priority": "high", "device": "press", "tag": "speed",
    "condition": "high", "active": True, "acknowledged": False, "value": 2**64 - 1, "text": AWKWARD,
    "changed": "2027-01-15T08:00:00.123Z", "sequence": 3,
}  # fmt: skip


def readings(database, columns):
    return database.query(f"SELECT {columns} FROM readings ORDER BY seq, tag, time, value")


def last_step(folder, uplink, rule=None):
    return run_connection_test(folder, uplink, rule, TESTER)[-1]


def test_each_type_is_stored_exactly(database, make_driver):
    integers = [0, -1, 2**53, 2**53 + 1, -(2**63), 2**63 - 1, 2**64 - 1]
    floats = [0.1 + 0.2, 5e-324, 1.7976931348623157e308, 0.00012345678901234567, 9007199254740991.0]
    mixed = layout_of(a="float", b="bool", c="string", d="string", e="bytes", f="structure", g="float")
    make_driver().open().write(
        batch_of(mixed, math.nan, True, AWKWARD, "a\0b", b"\0\xff", {"k": [2**64 - 1]}, -math.inf, seq=0),
        *[batch_of(layout_of(n="int"), number, seq=seq) for seq, number in enumerate(integers, 1)],
        *[batch_of(layout_of(x="float"), number, seq=seq) for seq, number in enumerate(floats, 20)],
        batch_of(layout_of(x="float", y="bool"), math.inf, False, seq=30),
    )
    assert readings(database, "value, value_int, value_text, value_bytes") == [
        (None, None, "NaN", None),
        (1.0, None, None, None),
        (None, None, AWKWARD, None),
        (None, None, "a␀b", b"a\0b"),
        (None, None, None, b"\0\xff"),
        (None, None, '{"k":[18446744073709551615]}', None),
        (None, None, "-Infinity", None),
        *[(float(number), number, None, None) for number in integers],
        *[(number, None, None, None) for number in floats],
        (None, None, "Infinity", None),
        (0.0, None, None, None),
    ]


def test_a_large_scan_is_complete(database, make_driver):
    layout = layout_of(**{f"t{number:03}": "int" for number in range(401)})
    make_driver().open().write(batch_of(layout, *range(401)), batch_of(layout, True, columns=(0,), seq=2))
    assert readings(database, "value") == [(value,) for value in (*range(401), 1)]
    assert database.query("SELECT value FROM latest ORDER BY tag") == [
        (value,) for value in (1, *range(1, 401))
    ]


def test_names_stay_text_and_keep_their_case(database, make_driver):
    names = [AWKWARD, "speed", "Speed", "spéed"]
    make_driver().open().write(batch_of(layout_of(**dict.fromkeys(names, "int")), 0, 1, 2, 3))
    for view, (number, name) in itertools.product(("readings", "latest"), enumerate(names)):
        assert database.query(f"SELECT tag, value FROM {view} WHERE tag = %s", name) == [(name, number)]
    database.query("CREATE TABLE `a``; %s'` (`b``) -- {x}` text CHARACTER SET utf8mb4)")
    driver, layout = make_driver({"table": "a`; %s'"}), layout_of(**{"b`) -- {x}": "string"})
    driver.configure(layout)
    driver.open().write(batch_of(layout, AWKWARD))
    assert database.query("SELECT * FROM `a``; %s'`") == [(AWKWARD,)]


def test_times_are_utc_and_qualities_read_as_elsewhere(database, make_driver):
    times = (-HOUR_NS, 2**32 * 10**9, None)
    qualities = (q.GOOD, q.UNCERTAIN, q.BAD | q.STALE | q.COMM_LOST)
    layout = layout_of(a="int", b="int", c="int")
    make_driver().open().write(
        batch_of(layout, 1, 2, None, source_time_ns=times, quality=qualities, missing=(0, 0, 4))
    )
    assert readings(database, "time, time_origin, value, quality, missing") == [
        (datetime.fromisoformat("1969-12-31 23:00"), "device", 1, "good", 0),
        (datetime.fromisoformat("2106-02-07 06:28:16"), "device", 2, "uncertain", 0),
        (NOW, "gateway", None, q.describe(qualities[2]), 4),
    ]


def test_repeated_points_are_kept_and_repeated_records_are_not(database, make_driver):
    events = batch_of(
        PRESS, 1.0, 0.0, 1.0, 9, columns=(0, 0, 0, 1), kind=BatchKind.EVENT, source_time_ns=NOW_NS
    )
    driver = make_driver().open()
    driver.write(events, events)
    driver.open().write(batch_of(PRESS, 2.0, columns=(0,), seq=2))
    driver.write(events)  # when the writer expects no duplicate
    assert readings(database, "value") == [(9,), (0,), (1,), (1,), (2,)]
    assert database.query("SELECT tag, value FROM latest ORDER BY 1") == [("Count", 9), ("speed", 2)]


def test_a_snapshot_adds_only_values_that_are_missing(database, make_driver):
    layout = layout_of(a="float", b="int", c="string", d="float", e="int")
    values = (0.1 + 0.2, 2**64 - 1, "a\0", math.nan, 5)
    snapshots = [batch_of(layout, *values, seq=seq, kind=BatchKind.SNAPSHOT) for seq in (2, 3)]
    make_driver().open().write(batch_of(layout, *values[:4], columns=(0, 1, 2, 3)), *snapshots)
    assert readings(database, "seq, tag") == [(1, "a"), (1, "b"), (1, "c"), (1, "d"), (3, "e")]


@pytest.mark.parametrize("table", ["", "runs"])
def test_a_repeat_is_dropped_only_if_its_original_is_stored(database, make_driver, table):
    database.query("CREATE TABLE runs (speed double, count int)")
    driver, seqs = make_driver({"table": table} if table else None), itertools.count()
    event = {"columns": (0,), "source_time_ns": NOW_NS, "kind": BatchKind.EVENT, "cause": BatchCause.EVENT}
    marks = {"n": Recurrence.NEW, "r": Recurrence.STATE}
    # Each letter is a record: a new event, or a repeat. A space ends a transaction.
    stories = {"n r": 1, "nr": 1, "r": 1, "rr": 1, "r r": 1, "nn": 2, "n n": 2, "rn": 2, "r n": 2, "n rn": 2}
    for value, story in enumerate(stories):
        for letters in story.split():
            driver.open().write(
                *[batch_of(PRESS, value, seq=next(seqs), recurrence=marks[key], **event) for key in letters]
            )
    source = "speed, count(*) FROM runs" if table else "value, count(*) FROM readings"
    assert database.query(f"SELECT {source} GROUP BY 1 ORDER BY 1") == list(enumerate(stories.values()))


def test_a_record_whose_time_is_corrected_later_is_stored_once(database, make_driver):
    doubt = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
    early = [batch_of(PRESS, 1.0, 2, seq=seq, time_quality=doubt) for seq in (1, 2)]
    dated = {"time_quality": corrected_quality(doubt), "dated_ns": NOW_NS + HOUR_NS}
    late = [batch_of(PRESS, 1.0, 2, seq=seq, **dated) for seq in (1, 2)]
    driver = make_driver().open()
    driver.write(early[0], late[1])
    driver.write(late[0], early[1])
    assert readings(database, "seq, time") == [(1, NOW)] * 2 + [(2, NOW + timedelta(hours=1))] * 2


def test_latest_has_the_highest_rank_in_any_order(database, make_driver):
    # In ascending order. The running epoch is 7, and each step lowers the less significant parts.
    ranks = [(8, 9, 2), (9, 5, 2), (9, 6, 1), (7, 1, 1), (7, 1, 2), (7, 2, 1)]
    driver = make_driver().open()
    pairs = list(itertools.permutations(range(len(ranks)), 2))
    for first, second in pairs:
        for index in (first, second):
            epoch, seq, count = ranks[index]
            layout = layout_of(**{f"t{first}{second}": "int"})
            driver.write(batch_of(layout, *[index] * count, columns=(0,) * count, epoch=epoch, seq=seq))
    driver.write(batch_of(layout, 99, seq=99, cause=BatchCause.HISTORY))
    assert database.query("SELECT value, epoch, seq FROM latest ORDER BY tag") == [
        (max(pair), *ranks[max(pair)][:2]) for pair in pairs
    ]
    make_driver().open().write(batch_of(layout_of(t54="float"), 0.5, seq=0))  # a restored state, a new type
    assert database.query("SELECT value FROM latest WHERE tag = 't54'") == [(0.5,)]


def test_gateways_share_the_tables_and_deleted_tags_reappear(database, make_driver):
    drivers = [make_driver(gateway=name) for name in ("gw", "gw2", "gw3")]

    async def open_all():
        await asyncio.gather(*[driver.sink.open() for driver in drivers])

    drivers[0].run(open_all())
    for seq in (1, 2):
        database.query("DELETE FROM tags")
        for driver in drivers:
            driver.write(batch_of(PRESS, 1.0, 2, seq=seq))
    counts = database.query("SELECT gateway, count(*) FROM readings GROUP BY 1 ORDER BY 1")
    assert counts == [("gw", 4), ("gw2", 4), ("gw3", 4)]


def test_a_restated_alarm_is_one_row(database, make_driver):
    driver = make_driver().open()
    other = ALARM | {"name": "press/Speed:high"}
    for seq in (1, 2):
        alarms = [driver.encode_alarm(batch_of(PRESS, seq=seq), alarm) for alarm in (ALARM, ALARM, other)]
        driver.send([row for [row] in alarms])
    columns = "time, name, text, active, seq, CAST(JSON_EXTRACT(details, '$.value') AS CHAR)"
    assert database.query(f"SELECT {columns} FROM alarms ORDER BY name") == [
        (NOW.replace(microsecond=123_000), alarm["name"], AWKWARD, 1, 1, str(2**64 - 1))
        for alarm in (other, ALARM)
    ]


def test_a_wide_row_is_stored_once_in_columns_of_any_case_and_type(database, make_driver, caplog):
    database.query(
        "CREATE TABLE runs (Time timestamp(6) NULL, DEVICE text, A decimal(4, 1), b bigint unsigned, c blob,"
        " d json, e datetime(6), f boolean, g enum('2', '1'), h int, h_quality text, other int DEFAULT 7)"
    )
    layout = layout_of(a="float", B="int", c="bytes", d="structure", e="string", f="bool", g="int", h="int")
    values = (1.26, 2**64 - 1, b"\0'", [1], "2026-03-01T12:30:05.123456789+01:00", True, 1, None)
    batch = batch_of(layout, *values, quality=(*[q.GOOD] * 7, q.BAD))
    driver = make_driver({"table": "Runs"})
    driver.configure(layout)
    driver.open().write(batch, batch)
    driver.open().write(batch)
    [(time, device, a, *rest)] = database.query("SELECT * FROM runs")
    assert (time, device, str(a)) == (NOW, "press", "1.3")
    made = datetime.fromisoformat("2026-03-01 11:30:05.123456")
    assert rest == [2**64 - 1, b"\0'", "[1]", made, 1, "1", None, "bad", 7]
    assert [record for record in caplog.records if record.name.startswith("asyncmy")] == []


@pytest.mark.parametrize(
    ("column", "value", "reason"),
    [
        ("int", 1.5, "the column a has the type int, but the value is not an integer"),
        ("int", "1.5", "not an integer"),
        ("tinyint", 300, "Out of range value for column 'a'"),
        ("double", "secret", "column"),
        ("varchar(3)", "secret", "Data too long for column 'a'"),
        ("text CHARACTER SET latin1", "温度 secret", "Incorrect string value: … for column"),
        ("datetime", "secret", "Incorrect datetime value: … for column"),
        ("int NOT NULL", None, "cannot be null"),
        ("int CHECK (a < 0)", 1, "(?i)constraint"),
        ("longtext", "x" * 600_000, "max_allowed_packet is 1048576"),
    ],
    ids=range(10),
)
def test_a_value_that_does_not_fit_is_rejected_and_stored_later(database, make_driver, column, value, reason):
    database.query(f"CREATE TABLE runs (a {column})")
    driver, layout = make_driver({"table": "runs"}), layout_of(a="string")
    driver.configure(layout)
    [row] = driver.open().encode(batch_of(layout, value))
    with pytest.raises(BatchRejectedError, match=reason) as rejected:
        driver.send([row])
    assert "secret" not in str(rejected.value)
    database.query("DROP TABLE runs; CREATE TABLE runs (a text CHARACTER SET utf8mb4)")
    if "packet" not in reason:
        driver.send([driver.sink.load(row.target, driver.sink.dump(row))])
        assert database.query("SELECT a FROM runs") == [(value and str(value),)]


RESULTS = {"labels": ((0, "it's OK"), (1, "NOK"), (2, "4"))}
FLAGS = {"flags": ((0, "hot"), (1, "late"))}
SPARSE_FLAGS = {"flags": ((0, "hot"), (2, "late"))}


@pytest.mark.parametrize(
    ("column", "texts", "value", "stored"),
    [
        ("enum('NOK', 'it''s OK')", RESULTS, 0, "it's OK"),
        ("enum('it''s OK', 'nok')", RESULTS, 1, "nok"),
        ("enum('4', '2')", RESULTS, 2, "4"),
        ("enum('2', '1')", RESULTS, 1, "1"),
        ("enum('2', '1')", {}, 1, "1"),
        ("enum('a', 'b')", RESULTS, 1, None),
        ("enum('a', 'b', 'c', 'd')", RESULTS, 2, None),
        ("enum('a', 'b', 'c')", RESULTS, 3, None),
        ("enum('a', 'b')", {}, " 2", None),
        ("set('late', 'hot')", FLAGS, 1, "hot"),
        ("set('a', 'b')", FLAGS, 3, "a,b"),
        ("set('hot', 'late')", SPARSE_FLAGS, 5, "hot,late"),
        ("set('hot', 'late')", SPARSE_FLAGS, 2, None),
        ("set('hot', 'spare', 'late')", SPARSE_FLAGS, 3, "hot,spare"),
        ("set('lat', 'hot')", FLAGS, 2, None),
        ("set('a', 'NOK')", RESULTS, 1, "NOK"),
        ("set('a', 'b')", RESULTS, 1, None),
        ("set('a', 'b')", RESULTS, 2, None),
        ("set('a', 'b')", RESULTS, 0, ""),
        ("set('2', '1')", RESULTS, 1, "1"),
        ("enum('2', '1')", {"labels": ((1, "2"), (2, "3"))}, 2, None),
        ("varchar(9)", RESULTS, 1, "1"),
        ("int", RESULTS, 1, 1),
    ],
)
def test_a_number_is_never_the_position_of_a_member(database, make_driver, column, texts, value, stored):
    database.query(f"CREATE TABLE parts (result {column} UNIQUE)")
    point = Point(device="press", tag="Count", type=ValueType.INT, **texts)
    layout = Layout(device="press", scan="", points=[point])
    driver = make_driver({"table": "parts", "rename": {"tag": {"Count": "result"}}})
    driver.configure(layout)
    [row] = driver.open().encode(batch_of(layout, value))
    row = driver.sink.load(row.target, driver.sink.dump(row))  # as after it was set aside
    if stored is None:
        with pytest.raises(BatchRejectedError, match=r"column '?result"):
            driver.send([row])
    else:
        driver.send([row])
        driver.write(batch_of(layout, value, seq=2))  # an equal row is no conflict
    assert database.query("SELECT result FROM parts") == ([] if stored is None else [(stored,)])


@pytest.mark.parametrize("texts", [{}, FLAGS])
def test_a_mask_without_flags_is_stored_with_a_warning(database, make_driver, texts):
    database.query("CREATE TABLE parts (state set('hot', 'late'))")
    point = Point(device="press", tag="Count", type=ValueType.INT, **texts)
    layout = Layout(device="press", scan="", points=[point])
    driver = make_driver({"table": "parts", "rename": {"tag": {"Count": "state"}}})
    driver.configure(layout)
    driver.open().write(batch_of(layout, 2))
    assert database.query("SELECT state FROM parts") == [("late",)]
    assert ("the SET column state of parts" in driver.sink.remark) == (not texts)


def test_rules_with_a_table_need_only_written_rows(database, make_driver, tmp_path):
    name, manual = database.name, (ROOT / "docs/send/mariadb.md").read_text()
    database.query("CREATE TABLE parts (speed double, count int); CREATE TABLE alarms (mine int)")
    database.query(re.search(r"CREATE TABLE IF NOT EXISTS written_rows.*?;", manual, re.DOTALL)[0])
    database.query(f"REVOKE ALL ON {name}.* FROM {name}")
    for table in ("parts", "written_rows"):
        database.query(f"GRANT SELECT, INSERT ON {table} TO {name}")
    rule = {"table": "parts"}
    assert "the user may insert" in last_step(tmp_path, database.uplink(tmp_path), rule)
    driver = make_driver(rule).open()
    driver.write(batch_of(PRESS, 1.0, 2))
    assert database.query("SELECT * FROM parts") == [(1.0, 2)]
    alarm = driver.encode_alarm(batch_of(PRESS, 1.0, 2), ALARM)  # from the backlog of a removed rule
    with pytest.raises(NotReadyError, match="lacks CREATE"):
        driver.send(alarm)
    database.query(f"DROP TABLE alarms; GRANT ALL ON {name}.* TO {name}")
    driver.open().send(alarm)
    assert database.query("SELECT count(*) FROM alarms") == [(1,)]


@pytest.mark.skipif(bool(MYSQLD), reason="MySQL has no ed25519")
def test_an_account_with_ed25519_is_named_as_the_cause(database, make_driver, tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "nacl", None)  # the extra `mysql` does not install it
    database.query("INSTALL SONAME 'auth_ed25519'")
    database.query(f"ALTER USER {database.name} IDENTIFIED VIA ed25519 USING PASSWORD('a')")
    with pytest.raises(NotReadyError, match="authentication plugin is not supported"):
        make_driver().open()
    assert "plugin is not supported (error 2059)" in last_step(tmp_path, database.uplink(tmp_path))


def test_a_conflict_is_no_fault_only_if_the_stored_row_is_equal(database, make_driver):
    database.query(
        "CREATE TABLE parts (time datetime, serial varchar(9) UNIQUE, a float, b decimal(4, 1), c blob,"
        " d json, e text CHARACTER SET latin1, f int)"
    )
    layout = layout_of(serial="string", a="float", b="float", c="bytes", d="structure", e="string", f="int")
    driver, seqs = make_driver({"table": "parts"}), itertools.count()
    driver.configure(layout)
    values = ["ab", 0.1, 1.26, b"\xff", {"k": [1, 2]}, "Größe", None]

    def write(values, time_ns=NOW_NS):
        driver.write(batch_of(layout, *values, seq=next(seqs), source_time_ns=time_ns))

    driver.open()
    for time_ns in (NOW_NS, NOW_NS, None):
        write(values, time_ns)
    for index, other in enumerate(["AB", 0.2, 1.4, b"\xfe", {"k": [1]}, "Größe ", 0]):
        with pytest.raises(BatchRejectedError, match="Duplicate entry … for key"):
            write([*values[:index], other, *values[index + 1 :]])
    with pytest.raises(BatchRejectedError, match="Duplicate entry"):
        write(values, NOW_NS + HOUR_NS)
    assert database.query("SELECT serial FROM parts") == [("ab",)]


def test_a_batch_beyond_the_packet_size_is_one_transaction(database, make_driver):
    driver = make_driver().open()
    batches = [batch_of(layout_of(a="string"), "x" * 100_000, seq=seq) for seq in range(12)]
    database.query(
        "CREATE TRIGGER last BEFORE INSERT ON samples FOR EACH ROW "
        "IF NEW.seq = 11 THEN SIGNAL SQLSTATE '45000' "
        "SET MESSAGE_TEXT = 'closed', MYSQL_ERRNO = 30001; END IF"
    )
    with pytest.raises(BatchRejectedError, match="closed"):
        driver.write(*batches)
    driver.write(*batches[1:11])
    assert readings(database, "seq") == [(seq,) for seq in range(1, 11)]


@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ("DO 1", "the table runs does not exist"),
        ("CREATE TABLE runs (speed real)", "runs has no column for Count"),
        ("CREATE TABLE runs (speed real, count int) ENGINE = MyISAM", "found the engine MyISAM"),
        ("CREATE TABLE alarms (name text)", "alarms is not the uplink's, because it has no column time"),
        ("CREATE TABLE tags (id int) COMMENT 'edge-gateway schema version 2'", "found version 2"),
        ("REVOKE CREATE ON {0}.* FROM {0}", "tags is missing or hidden from the user, who lacks CREATE"),
        ("REVOKE CREATE VIEW ON {0}.* FROM {0}", "who lacks CREATE VIEW"),
        ("SET GLOBAL read_only = ON", "the server is read-only"),
    ],
)
def test_values_wait_for_a_usable_database(database, make_driver, tmp_path, setup, reason):
    database.query(setup.format(database.name))
    rule = {"table": "runs"} if "runs" in setup + reason else None
    try:
        assert reason in last_step(tmp_path, database.uplink(tmp_path), rule)
        with pytest.raises(NotReadyError, match=reason):
            make_driver(rule).open().write(batch_of(PRESS, 1.0, 2))
    finally:
        database.query("SET GLOBAL read_only = OFF")


def test_a_wrong_login_or_database_is_named(database, make_driver, tmp_path):
    (tmp_path / "wrong").write_text("hunter2")
    for keys, summary in (
        ({"password_file": "wrong"}, "rejected the user or the password"),
        ({"password_file": None}, "rejected the user or the password"),
        ({"url": f"{database.url()}x"}, "the database does not exist"),
    ):
        with pytest.raises(NotReadyError, match="Access denied"):
            make_driver(**keys).open()
        assert summary in last_step(tmp_path, database.uplink(tmp_path) | keys)


def test_the_connection_test_writes_nothing_and_the_documented_privileges_suffice(
    database, make_driver, tmp_path
):
    name = database.name
    database.query(f"REVOKE ALL ON {name}.* FROM {name}")
    database.query(f"GRANT CREATE, CREATE VIEW, SELECT, INSERT, UPDATE ON {name}.* TO {name}")
    assert "will create tags, samples" in last_step(tmp_path, database.uplink(tmp_path))
    assert database.query("SHOW TABLES") == []
    driver = make_driver().open()
    database.query(f"REVOKE CREATE, CREATE VIEW, UPDATE ON {name}.* FROM {name}")
    with pytest.raises(NotReadyError, match=rf"needs UPDATE on {name}\.current_samples"):
        driver.open()
    database.query(f"GRANT UPDATE ON current_samples TO {name}")
    assert "may write" in last_step(tmp_path, database.uplink(tmp_path))
    driver.open().write(batch_of(PRESS, 1.0, 2))
    assert len(readings(database, "tag")) == 2


def test_the_transaction_of_a_vanished_client_delays_its_successor_and_then_ends(database, make_driver):
    holder = make_driver(timeout="10m").open()
    holder.run(holder.sink._dialect.begin())
    with pytest.raises(TimeoutError, match="another connection is writing"):
        make_driver(timeout="1s").open()
    holder.run(holder.sink.close())
    holder = make_driver(timeout="2s").open()
    holder.run(holder.sink._dialect.begin())
    make_driver(timeout="10m").open()
    with pytest.raises(LinkError) as outage:
        holder.run(holder.sink.check())
    assert not isinstance(outage.value, NotReadyError)


def test_the_status_warns_of_commits_that_are_not_durable(database, make_driver):
    assert make_driver().open().sink.remark == ""
    database.query("SET GLOBAL innodb_flush_log_at_trx_commit = 0")
    try:
        assert "innodb_flush_log_at_trx_commit = 1" in make_driver().open().sink.remark
    finally:
        database.query("SET GLOBAL innodb_flush_log_at_trx_commit = 1")


def test_the_sql_of_the_manual_runs(server, make_driver, tmp_path):
    setup, *examples = re.findall(r"```sql\n(.*?)```", (ROOT / "docs/send/mariadb.md").read_text(), re.DOTALL)
    server.admin.query(setup)
    (tmp_path / "manual").write_text("PASSWORD")
    driver = make_driver(url=f"mysql://gateway@127.0.0.1:{server.port}/plant", password_file="manual")
    driver.open().write(batch_of(PRESS, 1.0, 2))
    assert examples
    for example in examples:
        server.admin.query(f"USE plant; {example}")


def test_trying_tls_leaves_no_failed_handshake_at_a_server_without_it(database, make_driver):
    aborted = "SHOW GLOBAL STATUS LIKE 'Aborted_connects'"
    before = database.query(aborted)
    make_driver().open()
    assert database.query(aborted) == before


def test_tls_verifies_the_server_and_presents_the_certificate(server, database, make_driver, tmp_path):
    authority = Authority(tmp_path, "authority")
    trusting = {"ca": str(authority.file)}
    with pytest.raises(NotReadyError, match="certificate rejected" if MYSQLD else "does not offer TLS"):
        make_driver(**trusting).open()
    cert, key_file = authority.issue("server")
    server.crash()
    server.start(f"--ssl-ca={authority.file}", f"--ssl-cert={cert}", f"--ssl-key={key_file}")
    database.query(f"ALTER USER {database.user} REQUIRE SSL")
    make_driver().open().write(batch_of(PRESS, 1.0, 2))  # the default tries TLS first
    with pytest.raises(NotReadyError, match="Access denied"):
        make_driver(url=f"{database.url()}?ssl-mode=DISABLED").open()
    make_driver(**trusting).open().write(batch_of(PRESS, 1.0, 2))
    for keys in (
        {"url": f"{database.url()}?ssl-mode=REQUIRED"},
        trusting | {"url": database.url().replace("127.0.0.1", "localhost")},
    ):
        with pytest.raises(NotReadyError, match="TLS certificate rejected"):
            make_driver(**keys).open()
    database.query(f"ALTER USER {database.user} REQUIRE X509")
    with pytest.raises(NotReadyError, match="Access denied"):
        make_driver(**trusting).open()
    cert, key_file = authority.issue(database.user)
    make_driver(**trusting, cert=str(cert), key_file=str(key_file)).open()
