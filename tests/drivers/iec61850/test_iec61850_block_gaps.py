"""Report blocks that lack something that their tags need."""

import pytest

from drivers.iec61850.tools.model import Leaf
from drivers.iec61850.tools.relay import RequestError
from drivers.iec61850.wire import data, report
from tests.drivers.iec61850.relay_rig import BREAKER, CURRENT, REPORTS, Store, feeder, in_loop, running, until

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("owner", "is_enabled", "words"),
    [
        (b"\x7f\0\0\1", False, ""),
        (b"\x7f\0\0\1", True, "in use by an earlier connection"),
        (b"\x7f\0\0\2", False, "in use by 127.0.0.2"),  # such as the partner
        (bytes(4), False, "in use by another client"),
    ],
)
@in_loop
async def test_reserved_block_is_enabled_only_for_its_owner(owner, is_enabled, words, tmp_path):
    relay = feeder(is_buffered=False)
    relay.block.attributes.update(Resv=Leaf(b"\x83\1\1"), Owner=Leaf(b"\x89\4" + owner))
    relay.block.attributes["RptEna"].value = data.encode_bool(is_enabled)
    async with running(tmp_path, relay, **REPORTS) as site:
        assert words in site.problem()
        assert bool(relay.writes) == (relay.block.client is not None) == (not words)


@in_loop
async def test_unknown_name_may_be_an_unsupported_access(tmp_path):
    relay = feeder(is_buffered=False)
    respond = relay._respond

    def respond_with_error_1(*arguments):
        try:
            return respond(*arguments)
        except RequestError:
            raise RequestError(7, 1) from None

    relay._respond = respond_with_error_1
    async with running(tmp_path, relay, **REPORTS) as site:
        assert not site.problem()
        assert relay.block.client is not None


@pytest.mark.parametrize(
    ("triggers", "words"),
    [
        (report.INTEGRITY, "no trigger data-change, so the gateway polls breaker, trip"),
        (report.DATA_UPDATE, "no trigger data-change, so the gateway polls breaker, current, trip"),
        (
            report.INTEGRITY | report.DATA_CHANGE,
            "no trigger quality-change, so the gateway polls the quality of",
        ),
    ],
)
@in_loop
async def test_missing_trigger_leaves_no_value_good(triggers, words, tmp_path):
    relay = feeder()
    relay.block.attributes["TrgOps"].value = data.encode_bits(triggers | report.INTERROGATION, 6)
    relay.block.attributes["IntgPd"].value = b"\x86\3\x36\xee\x80"  # an hour
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("current", 0)
        assert words in site.report().warning
        assert ("no report has breaker" in site.report().warning) == ("data-change" in words)
        if not triggers & report.DATA_CHANGE:
            relay.blocks.clear()  # the simulator ignores triggers
        relay.set(BREAKER, 2)
        await site.shows("breaker", 2)
        relay.blocks.clear()
        if triggers == report.DATA_UPDATE:
            relay.set(CURRENT, 4)
            await site.shows("current", 4)
        relay.set(BREAKER, 2, quality=0b10)
        relay.set(CURRENT, 4, quality=0b10)
        await site.shows("breaker", None, "bad/invalid")
        await site.shows("current", None, "bad/invalid")


@pytest.mark.parametrize("case", ["", "write is ignored", "restart with an earlier clock", "no time"])
@in_loop
async def test_buffer_without_entry_identifiers_is_not_repeated(case, tmp_path):
    relay, store = feeder(), Store()
    block, now_ns = relay.block, relay.clock.wall_ns()
    options = report.SEQUENCE | report.REASON | report.OVERFLOW | report.REVISION
    block.attributes["OptFlds"].value = data.encode_bits(options | report.TIME * (case != "no time"), 10)
    write, error = block.write, None if case == "write is ignored" else 3
    block.write = lambda name, *rest: error if name == "OptFlds" else write(name, *rest)

    def add(value, seconds):
        relay.find(("Q1LD0", "MMXU1", "MX", "A", "phsA", "cVal", "mag", "f")).value = data.encode_float(value)
        member = relay.read(("Q1LD0", "MMXU1$MX$A"), None)
        block.add({2: member}, report.DATA_CHANGE, now_ns + seconds * 10**9, 3)

    async with running(tmp_path, relay, store=store, **REPORTS) as site:
        await site.shows("current", 0)
        assert "entryID in OptFlds" in site.report().warning
        for value, seconds in (1, 1000), (2, 2000), (3, 2000):
            add(value, seconds)
        await site.shows("current", 3)
    is_restarted = case.startswith("restart")
    if is_restarted:
        block.entries.clear()
    add(4, -5 if is_restarted else 2000)
    add(5, -4 if is_restarted else 3000)
    async with running(tmp_path, relay, store=store, link={"timeout": "1s"}, **REPORTS) as site:
        await site.shows("current", 5)
        await until(lambda: 5 in store.events("current"))
        assert store.events("current") == [1, 2, 3, 4, 5]
        assert bool(site.report().losses) == is_restarted


@in_loop
async def test_new_revision_is_named_with_the_tags_that_it_lacks(tmp_path):
    relay = feeder()
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        relay.disconnect()
        del next(iter(relay.data_sets.values()))[0]
        relay.block.attributes["ConfRev"].value = b"\x86\1\2"
        relay.block.entries.clear()
        await until(lambda: "new revision 2, so the gateway polls breaker" in site.report().warning)
        assert "the new revision 2 has erased" in site.report().losses[0]
        relay.set(BREAKER, 2)
        await site.shows("breaker", 2)


@in_loop
async def test_polling_the_quality_repeats_no_event(tmp_path):
    relay = feeder()
    relay.block.attributes["TrgOps"].value = data.encode_bits(report.DATA_CHANGE | report.INTERROGATION, 6)
    async with running(tmp_path, relay, **REPORTS) as site:
        await site.shows("breaker", 1)
        relay.set(CURRENT, 5)
        relay.set(BREAKER, 2, time=data.encode_time(relay.clock.wall_ns() - 10**10))  # out of order
        await site.shows("breaker", 2)
        polls = relay.reads.count("CSWI1$ST$Pos$q")
        await until(lambda: relay.reads.count("CSWI1$ST$Pos$q") > polls + 2)
        assert site.store.events("breaker") == [2]


@pytest.mark.parametrize("is_buffered", [True, False])
@in_loop
async def test_enabled_block_that_sends_nothing_is_polled_until_it_reports(is_buffered, tmp_path):
    relay = feeder(is_buffered=is_buffered)
    relay.block.add = lambda *_: None
    async with running(tmp_path, relay, link={"timeout": "1s"}, **REPORTS) as site:
        await site.shows("breaker", 1)
        relay.set(BREAKER, 2)
        await site.shows("breaker", 2)
        assert "has not answered an interrogation, so the gateway polls breaker" in site.report().warning
        del relay.block.add
        relay.set(BREAKER, 1)
        await until(lambda: not site.report().warning)
        await site.shows("breaker", 1)
        checks = sum(name.endswith("RptEna") for name in relay.reads)
        await until(lambda: sum(name.endswith("RptEna") for name in relay.reads) > checks)
        relay.reads.clear()
        await until(lambda: relay.reads)
        assert relay.reads[0].endswith("RptEna"), "only the block is checked"
