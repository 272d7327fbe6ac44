"""A field that a slow receiver refuses delays no other, and each value has exactly one outcome."""

import asyncio
import random
from asyncio import sleep

import pytest

from gateway.core.errors import LinkError
from gateway.uplink.batching.sink import BatchRejectedError, NotReadyError
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds
from tests.uplink.batching.engine_rig import with_engine
from tests.uplink.rejected_store import stored_counts

pytestmark = pytest.mark.slow

FIELDS = 5  # the value N belongs to the field N % FIELDS of the scan N // FIELDS


def respond_after(rig, round_trip_s):
    """Give the receiver fields and a delay. Return the time at which each value is stored."""
    sink, stored_s = rig.sink, {}

    async def respond(rows, values):
        await sleep(round_trip_s)
        if sink.bad.intersection(values):
            raise BatchRejectedError("bad value", is_certain=sink.is_certain)
        sink.values += values
        stored_s.update(dict.fromkeys(values, asyncio.get_running_loop().time()))
        return ()

    sink.respond, sink.field_of = respond, lambda row: b"%d" % (row.data[0] % FIELDS)
    return stored_s


async def scan(rig, numbers, every_s=0.5):
    """Offer scans, and return the time at which each value was offered."""
    offered_s = {}
    for number in numbers:
        values = range(number * FIELDS, (number + 1) * FIELDS)
        rig.rule.offer(*values)
        offered_s |= dict.fromkeys(values, asyncio.get_running_loop().time())
        await sleep(every_s)
    return offered_s


@reaches("gateway.uplink.batching.suspects.SEARCH_S_MAX")
@pytest.mark.parametrize("is_certain", [True, False])
@with_engine()
async def test_a_refused_field_delays_no_other(rig, is_certain):
    stored_s = respond_after(rig, 1)
    rig.sink.bad, rig.sink.is_certain = set(range(2, 1_000, FIELDS)), is_certain
    offered_s = await scan(rig, range(300))
    await sleep(60)
    others = [value for value in range(100, 1_500) if value % FIELDS != 2]
    recovered = range(1_202, 1_500, FIELDS)
    assert max(stored_s.get(value, 1e9) - offered_s[value] for value in (*others, *recovered)) < 4
    assert (stored_counts(rig.store), rig.rule.is_delivered) == ({"table": 200}, True)
    rig.sink.bad = set()
    await sleep(20)
    assert (sorted(rig.sink.values), stored_counts(rig.store)) == (list(range(1_500)), {})


@with_engine()
async def test_a_search_among_rows_that_were_set_aside_delays_no_new_ones(rig):
    rig.sink.bad = set(range(-100, 0))
    rig.rule.offer_each(range(-100, 0))
    await sleep(2)
    stored_s = respond_after(rig, 1)
    rig.sink.bad = set(range(-90, 0, 2))
    offered_s = await scan(rig, range(60))
    await sleep(4)
    assert -99 in stored_s
    assert max(stored_s.get(value, 1e9) - time_s for value, time_s in offered_s.items()) < 4


@seeds(3, of=8)
@with_engine(backoff={"max": "1s"}, batch={"values": 40})
async def test_only_refused_values_are_set_aside_and_each_field_keeps_its_order(rig, seed):
    rng = random.Random(seed)
    respond_after(rig, 0.02)
    shares = [0, 0.05, 0.5, 0.9, 1]
    rig.sink.bad = {value for value in range(400) if rng.random() < shares[value % FIELDS]}
    for number in range(80):
        await scan(rig, [number], rng.choice([0, 0, 0.03, 0.4]))
        rig.sink.error = LinkError("gone") if rng.random() < 0.1 else None
        if rng.random() < 0.1:
            rig.reload(b"0")
    rig.sink.error = None
    await sleep(30)
    for field in range(FIELDS):
        expected = [value for value in range(field, 400, FIELDS) if value not in rig.sink.bad]
        assert [value for value in rig.sink.values if value % FIELDS == field] == expected
    assert (rig.uplink.report().quarantined, rig.rule.is_delivered) == (len(rig.sink.bad), True)


@pytest.mark.parametrize("error", [BatchRejectedError("400"), NotReadyError("no table")])
@with_engine()
async def test_values_of_a_remembered_target_wait_for_a_wrong_setup(rig, error):
    rig.sink.bad = {1}
    rig.rule.offer_each([0, 1])
    await sleep(12)
    rig.sink.error = error
    rig.rule.offer_each(range(2, 50))
    await sleep(60)
    report = rig.uplink.report()
    assert (bool(report.refusal), report.connects, stored_counts(rig.store)) == (True, 1, {"table": 1})


@with_engine()
async def test_a_corrected_rule_applies_to_the_rows_of_a_remembered_target(rig):
    respond_after(rig, 0.5)
    rig.sink.bad = set(range(0, 100, FIELDS))
    rig.rule.offer_each(sorted(rig.sink.bad))
    await sleep(4)
    assert not rig.uplink.is_idle
    rig.reload(b"1000")
    await sleep(3)
    refused = rig.uplink.report().quarantined
    assert 0 < refused < 5
    assert (rig.sink.values, rig.rule.is_delivered) == (list(range(1_000, 1_100, FIELDS))[refused:], True)


@reaches("gateway.uplink.batching.suspects.VALUES_MAX")
@with_engine(batch={"values": 10})
async def test_a_backlog_waits_on_disk_while_too_many_rows_await_the_search(rig, monkeypatch):
    monkeypatch.setattr("gateway.uplink.batching.suspects.VALUES_MAX", 100)
    respond_after(rig, 0.1)
    rig.sink.bad = set(range(0, 500, 2 * FIELDS))
    await scan(rig, range(100), 0)
    for _ in range(100):
        await sleep(0.4)
        assert rig.uplink.report().in_flight <= 31
    assert (len(rig.sink.values), rig.rule.is_delivered) == (450, True)


@with_engine()
async def test_a_refused_device_delays_no_other_of_the_same_target(rig):
    stored_s, offered_s = respond_after(rig, 1), {}
    rig.sink.field_of, rig.sink.bad = lambda _row: b"", set(range(0, 400, 4))
    for value in range(400):
        rig.rule.offer(value, device=f"d{value % 4}")
        offered_s[value] = asyncio.get_running_loop().time()
        await sleep(0.25)
    await sleep(30)
    assert max(stored_s.get(value, 1e9) - offered_s[value] for value in range(80, 400) if value % 4) < 4
    assert (stored_counts(rig.store), rig.rule.is_delivered) == ({"table": 100}, True)
