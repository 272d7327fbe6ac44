"""Which parts of a report are events, and their order and times."""

import pytest

from drivers.iec61850.wire import data, report
from gateway.core import quality as q
from tests.drivers.iec61850.relay_rig import (
    BREAKER,
    CURRENT,
    REPORTS,
    TAGS,
    TRIP,
    Store,
    feeder,
    in_loop,
    running,
    until,
)

pytestmark = pytest.mark.integration
PHASES = {name: TRIP.replace("general", name) for name in ["phsA", "phsB", *(f"x{n}" for n in range(30))]}
KEYS = REPORTS | {"tags": TAGS | {name: {"at": at[2:], "type": "bool"} for name, at in PHASES.items()}}


def protection(**keys):
    relay = feeder(**keys)
    for at in PHASES.values():
        relay.add(at, "bool")
    return relay


def events(store):
    batches = [batch for batch in store.batches if batch.cause.name in {"EVENT", "HISTORY"}]
    return [
        (point.tag, value) for batch in batches for point, value, quality, _ in batch.rows() if not quality
    ]


@pytest.mark.parametrize("is_buffered", [True, False])
@in_loop
async def test_change_of_a_sibling_is_no_event(is_buffered, tmp_path):
    relay = protection(is_buffered=is_buffered)
    async with running(tmp_path, relay, **KEYS) as site:
        await site.shows("phsA", value=False)
        relay.set(PHASES["phsA"], value=True)
        relay.set(PHASES["phsB"], value=True)
        relay.set(PHASES["phsA"], value=False)
        relay.set(CURRENT, 5)
        await site.shows("current", 5)
        assert events(site.store) == [("phsA", True), ("phsB", True), ("phsA", False), ("current", 5)]
        relay.set(TRIP, value=False, quality=0b11)
        await site.shows("phsB", value=True, quality="uncertain")


@pytest.mark.parametrize("case", ["", "polled meanwhile", "stale pages", "overflow"])
@in_loop
async def test_buffer_is_compared_with_the_last_report_before_a_kill(case, tmp_path):
    relay, store = protection(), Store()
    async with running(tmp_path, relay, store=store, **KEYS) as site:
        await site.shows("phsA", value=False)
        pages = {key: page for key, page in store.positions.items() if " " in key}
        relay.set(PHASES["x29"], value=True)
        await site.shows("x29", value=True)
    assert max(map(len, store.positions.values())) <= 256
    store.batches.clear()
    if case == "stale pages":  # as after a rollback to a version that stores only the position
        store.positions.update(pages)
    relay.set(PHASES["x29"], value=False)
    if case == "overflow":
        relay.block.entries.clear()
    relay.set(PHASES["x29"], value=True)
    relay.set(PHASES["phsB"], value=True)
    relay.block.attributes["RptEna"].value = data.encode_bool(case == "polled meanwhile")
    async with running(tmp_path, relay, store=store, link={"timeout": "1s"}, **KEYS):
        if case == "polled meanwhile":
            relay.block.disable()
        await until(lambda: ("phsB", True) in events(store))
        assert store.events("x29") == ([True] if case == "overflow" else [False, True])
        if case in {"", "polled meanwhile"}:
            assert events(store) == [("x29", False), ("x29", True), ("phsB", True)]


@in_loop
async def test_update_is_an_event_without_a_change(tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("current", 0)
        path = ("Q1LD0", "MMXU1", "MX", "A", "phsA", "t")
        relay.find(path).value = data.encode_time(relay.clock.wall_ns())
        relay.report(relay.block, report.DATA_UPDATE, [path])
        await until(lambda: events(site.store) == [("current", 0)])


@in_loop
async def test_changes_of_one_report_are_in_the_order_of_their_times(tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        now_ns, blocks = relay.clock.wall_ns(), dict(relay.blocks)
        relay.blocks.clear()  # as during BufTm
        relay.set(CURRENT, 5, time=data.encode_time(0))
        relay.set(TRIP, value=True, time=data.encode_time(now_ns))
        relay.set(BREAKER, 2, time=data.encode_time(now_ns + 40_000_000))
        relay.blocks.update(blocks)
        relay.report(relay.block, report.DATA_CHANGE)
        await site.shows("breaker", 2)
        assert events(site.store) == [("trip", True), ("breaker", 2), ("current", 5)]


@in_loop
async def test_clock_that_was_never_set_is_marked_without_its_flag(tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        relay.set(BREAKER, 2, time=data.encode_time(90 * 10**9))
        await site.shows("breaker", 2)
        assert q.describe(site.store.batches[-1].time_quality) == "uncertain/clock-not-synchronised"
