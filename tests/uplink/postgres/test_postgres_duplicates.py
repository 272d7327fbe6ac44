"""Samples and current values in a real PostgreSQL, when records arrive repeatedly and in any order."""

import asyncio
import random
from contextlib import nullcontext

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause, BatchKind, Recurrence
from gateway.core.quality import GOOD, as_possible_repeat
from gateway.uplink.batching.sink import BatchRejectedError
from tests.support.postgres import pgbouncer
from tests.uplink.postgres.sites import NOW_NS, batch_of, layout_of

pytestmark = pytest.mark.interop

PRESS = layout_of(speed="float")
LAYOUTS = [layout_of(**dict.fromkeys("abcdefgh", kind)) for kind in ("float", "int")]
CONTENT = """SELECT ARRAY(SELECT value FROM gateway.readings ORDER BY 1),
    ARRAY(SELECT value FROM gateway.latest ORDER BY tag)"""


def random_record(rng, seq):
    """Return a record of the running epoch 7 or another, whose values occur in no other record."""
    columns = tuple(rng.choices(range(8), k=rng.randint(1, 4)))
    return batch_of(
        rng.choice(LAYOUTS), *range(10 * seq, 10 * seq + len(columns)), seq=seq, columns=columns,
        epoch=rng.choice([3, 7, 9]), kind=BatchKind.EVENT,
        cause=rng.choice([BatchCause.EVENT] * 3 + [BatchCause.HISTORY]),
    )  # fmt: skip


def expected_content(records):
    latest = {}
    for record in sorted(records, key=lambda record: (record.epoch == 7, record.epoch, record.seq)):
        if record.cause is not BatchCause.HISTORY:
            latest.update(zip(record.columns, record.values, strict=True))
    values = {value for record in records for value in record.values}
    return [(sorted(values), [value for _, value in sorted(latest.items())])]


@pytest.mark.parametrize(("seed", "is_pooled"), [(1, False), (2, True)])
def test_the_tables_depend_only_on_the_set_of_records(server, database, make_driver, seed, is_pooled):
    rng, sent = random.Random(seed), []
    records = [random_record(rng, seq) for seq in range(100)]
    with pgbouncer(server) if is_pooled else nullcontext() as port:
        driver = make_driver(url=database.url(port)).open()
        for _ in range(25):
            batch = rng.choices(records, k=rng.randint(1, 4))
            driver.write(*batch)
            sent += batch
            assert database.query(CONTENT) == expected_content(sent)


def test_only_the_first_of_unexpected_duplicates_costs_a_second_attempt(server, database, make_driver):
    driver = make_driver().open()

    def failed_attempts(*seqs):
        before = server.log.count("duplicate key")
        for seq in seqs:
            driver.write(batch_of(PRESS, float(seq), seq=seq))
        return server.log.count("duplicate key") - before

    assert failed_attempts(1, 2, 3) == 0
    driver.open()
    assert failed_attempts(2, 3, 4) == 0
    assert failed_attempts(1, 2, 3, 5) == 1
    assert database.query(CONTENT) == [([1, 2, 3, 4, 5], [5])]


def test_the_second_attempt_has_all_rows_and_can_be_rejected(database, make_driver):
    database.execute("CREATE TABLE runs (speed real)", as_owner=True)
    driver = make_driver().open()
    database.execute("ALTER TABLE gateway.samples ADD CHECK (number < 9)")
    first = batch_of(PRESS, 1.0)
    driver.write(first)
    with pytest.raises(BatchRejectedError, match="23514"):
        driver.write(first, batch_of(PRESS, 9.0, seq=9))
    driver.write(batch_of(PRESS, 2.0, seq=2))
    wide_rows = make_driver({"table": "runs"}).encode(first)
    driver.send([*wide_rows, *driver.encode(first, batch_of(layout_of(torque="float"), 3.0, seq=3))])
    assert database.query(CONTENT) == [([1, 2, 3], [2, 3])]
    assert database.query("TABLE runs") == [(1,)]


def test_both_gateways_of_a_pair_write_at_once(database, make_driver):
    first, second = make_driver().open(), make_driver()
    second.epoch = 8
    second.open()

    async def write(driver):
        for seq in range(5):
            own = batch_of(PRESS, 10.0 * driver.epoch + seq, epoch=driver.epoch, seq=seq)
            shared = batch_of(PRESS, float(seq), epoch=3, seq=seq)
            assert not await driver.sink.send(driver.encode(own, shared))

    async def overlap():
        await asyncio.gather(write(first), write(second))

    first.run(overlap())
    [(values, latest)] = database.query(CONTENT)
    assert values == [*range(5), *range(70, 75), *range(80, 85)]
    assert latest in ([74], [84])


def dated(value, seq, recurrence=Recurrence.NEW, **fields):
    """Return an event of `speed`, always with the same device time."""
    fields = {"source_time_ns": NOW_NS - 10**9, "kind": BatchKind.EVENT, "cause": BatchCause.EVENT} | fields
    return batch_of(PRESS, value, seq=seq, columns=(0,), recurrence=recurrence, **fields)


@pytest.mark.parametrize("table", ["", "runs"])
def test_a_repeat_is_dropped_only_if_its_original_is_stored(database, make_driver, table):
    database.execute("CREATE TABLE runs (speed real)", as_owner=True)
    query = "TABLE runs ORDER BY 1" if table else "SELECT value FROM gateway.readings ORDER BY 1"
    expected = []
    # Each letter is a record: a new event, or a repeat. A space ends a transaction.
    for value, (story, count) in enumerate(
        {
            "n r": 1,
            "nr": 1,
            "r": 1,
            "rr": 1,
            "r r": 1,
            "nn": 2,
            "n n": 2,
            "rn": 2,
            "r n": 2,
            "n rn": 2,
        }.items()
    ):
        seqs = iter(range(10 * value, 10 * value + 10))
        for letters in story.split():
            marks = [Recurrence.STATE if letter == "r" else Recurrence.NEW for letter in letters]
            driver = make_driver({"table": table} if table else None).open()
            driver.write(*[dated(float(value), next(seqs), mark) for mark in marks])
        expected += [(value,)] * count
        assert database.query(query) == expected, story


def test_a_current_value_that_overtakes_its_original_is_stored_once(database, make_driver):
    driver = make_driver().open()
    driver.write(dated(1.0, 8, kind=BatchKind.SNAPSHOT), dated(1.0, 9, kind=BatchKind.SNAPSHOT))
    driver.write(dated(0.0, 1), dated(1.0, 2))
    assert database.query(CONTENT) == [([0, 1], [1])]
    driver.write(dated(1.0, 3))
    assert database.query(CONTENT) == [([0, 1, 1], [1])]


def test_a_marked_repeat_equals_its_original_in_a_table_with_qualities(database, make_driver):
    columns = "quality text, air_quality int, count int UNIQUE, count_quality text"
    database.execute(f"CREATE TABLE runs ({columns})", as_owner=True)
    driver, layout = make_driver({"table": "runs"}).open(), layout_of(air_quality="int", count="int")
    driver.write(batch_of(layout, 5, 1))
    driver.write(batch_of(layout, 5, 1, seq=2, quality=as_possible_repeat(GOOD)))
    with pytest.raises(BatchRejectedError, match="23505"):
        driver.write(batch_of(layout, 6, 1, seq=3, quality=as_possible_repeat(GOOD)))
    assert database.query("SELECT * FROM runs") == [("good", 5, 1, "good")]


def test_a_row_that_a_unique_column_rejects_is_no_fault_if_it_equals_the_stored_one(database, make_driver):
    database.execute("CREATE TABLE runs (time timestamptz, speed real, count int UNIQUE)", as_owner=True)
    driver, layout = make_driver({"table": "runs"}).open(), layout_of(speed="float", Count="int")
    driver.write(batch_of(layout, 0.1, 1), batch_of(layout, None, 2, seq=2))
    driver.write(batch_of(layout, 0.1, 1, seq=3, received_ns=NOW_NS + 10**9))
    driver.write(batch_of(layout, None, 2, seq=4))
    for other in (batch_of(layout, 0.2, 1, seq=5), batch_of(layout, 0.1, 1, seq=6, source_time_ns=10**18)):
        with pytest.raises(BatchRejectedError, match="23505"):
            driver.write(other)
    database.execute(f"REVOKE SELECT ON runs FROM {database.user}")
    with pytest.raises(BatchRejectedError, match="23505"):
        driver.write(batch_of(layout, 0.1, 1, seq=7))
    driver.write(batch_of(layout, 0.1, 3, seq=8))
    assert database.query("SELECT count FROM runs ORDER BY 1") == [(1,), (2,), (3,)]


UNSYNCHRONISED = {"time_quality": q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED}
CORRECTED = {"time_quality": q.UNCERTAIN | q.DATED_LATER, "dated_ns": NOW_NS + 3600 * 10**9}


@pytest.mark.parametrize(
    ("epoch", "clock", "searches"), [(7, UNSYNCHRONISED, 0), (3, UNSYNCHRONISED, 1), (7, CORRECTED, 1)]
)
def test_only_a_first_batch_searches_all_history_for_other_times(
    database, make_driver, epoch, clock, searches
):
    driver = make_driver().open()
    database.execute(  # logs the statements without a bound on `time`, which TimescaleDB runs on each chunk
        """CREATE TABLE searches (n int);
        CREATE FUNCTION log_search() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO public.searches SELECT 1 WHERE current_query() LIKE '%s.uncorrected_time = %';
            RETURN NULL; END $$;
        CREATE TRIGGER log AFTER INSERT ON gateway.samples EXECUTE FUNCTION log_search()""",
        as_owner=True,
    )
    for seq in range(1, 6):
        kind = BatchKind.SNAPSHOT if seq == 4 else BatchKind.EVENT
        driver.write(batch_of(PRESS, float(seq), epoch=epoch, seq=seq, kind=kind, **clock))
    assert database.query("SELECT count(*) FROM searches") == [(searches,)]
    assert database.query(CONTENT) == [([1, 2, 3, 4, 5], [5])]


@pytest.mark.parametrize(("first", "second"), [(UNSYNCHRONISED, CORRECTED), (CORRECTED, UNSYNCHRONISED)])
def test_records_that_return_with_another_time_after_a_crash_are_stored_once(
    database, make_driver, first, second
):
    def write(clock, seqs):
        driver = make_driver().open()
        for seq in seqs:
            driver.write(batch_of(PRESS, float(seq), epoch=3, seq=seq, **clock))

    write(first, [1, 2, 3])
    write(second, [2, 3, 4, 5] if first is CORRECTED else [5, 2, 3, 4])
    assert database.query(CONTENT) == [([1, 2, 3, 4, 5], [5])]


def test_a_corrected_record_is_stored_once_although_the_new_backlog_of_another_rule_precedes_it(
    database, make_driver
):
    def record(column, clock):
        return batch_of(LAYOUTS[0], float(column), columns=(column,), epoch=3, seq=1 + column, **clock)

    make_driver().open().write(record(1, CORRECTED))
    driver = make_driver().open()
    for column in (0, 1):
        driver.write(record(column, UNSYNCHRONISED))
    assert database.query(CONTENT) == [([0, 1], [0, 1])]
