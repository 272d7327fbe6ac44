"""The search for duplicates leaves out old partitions, which stand in for TimescaleDB's chunks."""

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchKind
from gateway.uplink.postgres.asyncpg_client import AsyncpgDatabase
from tests.uplink.postgres.sites import NOW_NS, batch_of, layout_of

pytestmark = pytest.mark.interop

PRESS = layout_of(speed="float")
PARTITIONS = """
    ALTER TABLE gateway.samples RENAME TO plain;
    CREATE TABLE gateway.samples (LIKE gateway.plain INCLUDING ALL) PARTITION BY RANGE (time);
    CREATE TABLE gateway.last_year PARTITION OF gateway.samples FOR VALUES FROM (MINVALUE) TO ('2027-01-01');
    CREATE TABLE gateway.this_year PARTITION OF gateway.samples FOR VALUES FROM ('2027-01-01') TO (MAXVALUE)
"""


@pytest.mark.parametrize(
    "marks",
    [
        {"kind": BatchKind.SNAPSHOT},
        {"time_quality": q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED},
        {"time_quality": q.UNCERTAIN | q.DATED_LATER, "dated_ns": NOW_NS + 3600 * 10**9},
    ],
    ids=["heartbeat", "unsynchronised", "corrected"],
)
def test_the_plan_for_a_new_value_has_no_old_partition(database, make_driver, monkeypatch, marks):
    make_driver().open()
    database.execute(PARTITIONS, as_owner=True)
    driver = make_driver().open()
    driver.write(batch_of(PRESS, 1.0, seq=1, **marks))  # the first corrected value may search everything
    plans, fetch = [], AsyncpgDatabase.fetch

    async def explain_and_fetch(client, statement, *parameters):
        if "NOT EXISTS" in statement:
            plans.append(str(await fetch(client, f"EXPLAIN {statement}", *parameters)))
        return await fetch(client, statement, *parameters)

    monkeypatch.setattr(AsyncpgDatabase, "fetch", explain_and_fetch)
    driver.write(batch_of(PRESS, 2.0, seq=2, **marks))
    (plan,) = plans
    assert "this_year" in plan
    assert "last_year" not in plan
    assert database.query("SELECT count(*) FROM gateway.this_year") == [(2,)]
