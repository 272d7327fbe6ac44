"""Report blocks of a simulated relay, including the habits of real ones."""

import asyncio
from collections import deque

import pytest

from drivers.iec61850.client.driver import HELD_MAX
from drivers.iec61850.tools.model import Leaf
from drivers.iec61850.wire import data, report
from gateway.core.encoding import ber
from tests.drivers.iec61850.relay_rig import BREAKER, CURRENT, REPORTS, Store, feeder, in_loop, running, until

pytestmark = pytest.mark.integration


async def reports_changes(site, relay):
    await site.shows("breaker", 1)
    reads = relay.reads.count("CSWI1$ST$Pos")
    relay.set(BREAKER, 2)
    relay.set(BREAKER, 1)
    await until(lambda: site.store.events("breaker") == [2, 1])
    assert relay.reads.count("CSWI1$ST$Pos") == reads
    assert not site.problem()


@pytest.mark.parametrize(
    ("block", "identifier", "is_buffered"),
    [("rcb03", b"", True), ("rcb", b"", False), ("rcb03", b"Q1/rcb", True)],
)
@in_loop
async def test_names_identifiers_and_reports_before_the_response(block, identifier, is_buffered, tmp_path):
    relay = feeder(block=block, is_buffered=is_buffered)  # it reports before it responds to RptEna and GI
    relay.block.attributes["RptID"].value = ber.encode(data.VISIBLE, identifier)
    relay.block.attributes["OptFlds"].value = data.encode_bits(report.REFERENCES, 10)
    relay.block.attributes["ResvTms" if is_buffered else "Resv"] = Leaf(
        b"\x85\1\0" if is_buffered else b"\x83\1\0"
    )
    relay.block.members_per_segment = 2
    async with running(tmp_path, relay, **REPORTS) as site:
        relay.block.attributes["RptID"].value = ber.encode(data.VISIBLE, identifier and identifier + b"03")
        await reports_changes(site, relay)
        start = ["ResvTms", "OptFlds", "EntryID"] if is_buffered else ["Resv", "OptFlds"]
        assert relay.written() == [*start, "RptEna", "GI"]
        assert not site.report().warning


@pytest.mark.parametrize(
    ("attributes", "words"),
    [
        ({"RptEna": b"\x83\1\1"}, "in use by another client"),
        ({"ResvTms": b"\x85\1\x3c", "Owner": b"\x89\4\x0a\0\0\x09"}, "reserved for 10.0.0.9"),
        ({"ResvTms": b"\x85\1\xff", "Owner": b"\x89\4\x0a\0\0\x09"}, "reserved for 10.0.0.9"),
        ({"ResvTms": b"\x85\1\x3c"}, "reserved for another client"),
    ],
)
@in_loop
async def test_taken_block_is_polled_until_it_is_free(attributes, words, tmp_path):
    relay = feeder()
    relay.add_block("Q1LD0/LLN0.rcb04", [("Q1CTRL", "CSWI1$ST$Pos")])
    relay.block.attributes.update({name: Leaf(value) for name, value in attributes.items()})
    async with running(tmp_path, relay, link={"timeout": "1s"}, **REPORTS) as site:
        relay.set(BREAKER, 2)
        await site.shows("breaker", 2)
        assert words in site.problem()
        assert not relay.writes
        for name, value in attributes.items():
            relay.block.attributes[name].value = value[:2] + bytes(value[1])
        await until(lambda: not site.problem())
        assert site.store.events("breaker") == [2]


@pytest.mark.parametrize("holder", ["gateway", "other client", "other client with the same time"])
@in_loop
async def test_own_reservation_is_recognised_without_an_owner(holder, tmp_path):
    relay, store = feeder(), Store()
    reservation = relay.block.attributes["ResvTms"] = Leaf(b"\x85\1\0")
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 0)
    if holder == "other client":
        reservation.value = b"\x85\1\x0a"
    elif holder != "gateway":
        store = Store()  # this gateway has never used the block
    for value in (1, 2, 3):
        relay.set(CURRENT, value)
    relay.writes.clear()
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 3)
        if holder == "gateway":
            assert not site.problem()
            assert store.events("current") == [1, 2, 3]
        else:
            assert "reserved for another client" in site.problem()
            assert not relay.writes


@in_loop
async def test_replayed_event_without_t_has_the_time_of_its_entry(tmp_path):
    relay = feeder(members=[("Q1CTRL", "CSWI1$ST$Pos$stVal")])
    time_ns = (relay.clock.wall_ns() // 10**6 - 3_600_000) * 10**6
    relay.block.add({0: b"\x84\2\6\x80"}, report.DATA_CHANGE, time_ns, 1)
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        assert site.store.rows("breaker", "HISTORY") == [(2, "good", time_ns)]


@in_loop
async def test_values_stay_in_order_while_the_relay_holds_the_block(tmp_path):
    relay, store = feeder(), Store()
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 0)
    for value in (1, 2):
        relay.set(CURRENT, value)
    relay.block.attributes["RptEna"].value = data.encode_bool(True)
    async with running(tmp_path, relay, store=store, link={"timeout": "1s"}, **REPORTS) as site:
        relay.block.disable()
        await until(lambda: store.events("current") == [1, 2])
        values = [row[0] for row in store.rows("current") if row[0] is not None]
        assert values == sorted(values)


@in_loop
async def test_a_block_that_stays_in_use_is_polled_after_the_second_attempt(tmp_path):
    relay, store = feeder(), Store()
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 0)
    relay.set(CURRENT, 1)
    relay.block.attributes["RptEna"].value = data.encode_bool(True)
    async with running(tmp_path, relay, store=store, link={"timeout": "1s"}, **REPORTS) as site:
        await site.shows("current", 1)
        assert "in use" in site.problem()


@in_loop
async def test_denied_block_is_polled(tmp_path):
    relay = feeder()
    relay.faults["RptEna"] = 3
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        assert "cannot write RptEna: access denied" in site.problem()


@pytest.mark.parametrize("fault", ["", "overflow", "restart", "recurring identifiers", "replays everything"])
@in_loop
async def test_resuming_after_a_kill(fault, tmp_path):
    relay, store = feeder(), Store()
    relay.set(CURRENT, 1)  # before the very first start
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 1)
        relay.set(CURRENT, 2)
        await site.shows("current", 2)
        assert not site.report().losses
    block = relay.block
    if fault == "overflow":
        block.entries = deque(block.entries, maxlen=4)
    elif fault in {"restart", "recurring identifiers"}:
        block.entries.clear()
        block.newest = block.sent = 100 if fault == "restart" else 0
        await asyncio.sleep(0.002)  # entries have times in milliseconds
    elif fault:
        block.entries.popleft()  # it ignores EntryID, and sends the delivered entries again
        write = block.write
        block.write = lambda name, value, client: write(
            name, value[:2] + bytes(8) if name == "EntryID" else value, client
        )
    for value in range(3, 9):
        relay.set(CURRENT, value)
    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 8)
        assert store.events("current") == [1, 2, *range(5 if fault == "overflow" else 3, 9)]
        assert [row[0] for row in store.rows("current", "EVENT")] == [2]  # bridges must not write the others
        assert bool(site.report().losses) == (fault not in {"", "replays everything"})


@pytest.mark.parametrize("fault", ["gap", "malformed", "revision"])
@in_loop
async def test_lost_report_is_followed_by_the_current_value(fault, tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        send = relay.block.client
        if fault == "revision":
            next(iter(relay.data_sets.values())).reverse()
            relay.block.attributes["ConfRev"].value = b"\x86\1\2"
        else:
            relay.block.client = lambda pdu: (
                fault == "malformed" and send(pdu.replace(b"\x84\x03", b"\x85\x03", 1))
            )
        relay.set(BREAKER, 2)
        relay.block.client = send
        relay.set(CURRENT, 5)
        await site.shows("breaker", 2)
        await site.shows("current", 5)
        assert bool(site.report().losses) == (fault != "revision")


@in_loop
async def test_empty_and_repeating_reports_pass_nothing_on(tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        relay.block.add({}, report.DATA_CHANGE, relay.clock.wall_ns(), 3)
        relay.report(relay.block, report.INTEGRITY)
        relay.set(CURRENT, 5)
        await site.shows("current", 5)
        assert len(site.store.rows("breaker")) == 1
        assert not site.report().losses


@pytest.mark.parametrize("attributes", [("stVal", "q", "t"), ("stVal",)])
@in_loop
async def test_data_set_of_attributes(attributes, tmp_path):
    relay = feeder(members=[("Q1CTRL", f"CSWI1$ST$Pos${name}") for name in attributes])
    async with running(tmp_path, relay, **REPORTS) as site:
        await reports_changes(site, relay)
        assert (site.store.rows("breaker")[-1][2] is None) == ("t" not in attributes)
        relay.set(BREAKER, 1, quality=1 << 12)
        await site.shows("breaker", 1, "uncertain/blocked")


@pytest.mark.parametrize("is_allowed", [False, True])
@in_loop
async def test_data_set_and_settings_are_written_only_on_request(is_allowed, tmp_path):
    relay = feeder(members=[])
    block = {"at": "LD0/LLN0.rcb03", "create_data_set": is_allowed, "integrity": "5s", "buffer_time": "0s"}
    async with running(tmp_path, relay, reports=[block]) as site:
        assert relay.written() == ["DatSet", "OptFlds", "IntgPd", "EntryID", "RptEna", "GI"] * is_allowed
        if is_allowed:
            await reports_changes(site, relay)


@pytest.mark.parametrize("count", [5, HELD_MAX + 5])
@in_loop
async def test_full_storage_loses_no_event(count, tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("current", 0)
        site.store.blocked = True
        for value in range(1, count + 1):
            relay.set(CURRENT, value)
        await until(lambda: site.driver.levels()[0].depth == count or site.report().connects > 1)
        site.store.blocked = False
        await site.shows("current", count)
        assert site.store.events("current") == list(range(1, count + 1))
