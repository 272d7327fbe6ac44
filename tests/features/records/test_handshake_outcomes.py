"""A handshake ends, or the record and the PLC learn why it does not."""

from __future__ import annotations

import asyncio
import random

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause
from tests.features.records.record_rig import ACK, ECHO, running, with_rig
from tests.runtime.s7_cell import handshake_site, play
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

FAILURE = {"failure": "press/failed"}
INVALID, UNREADABLE = q.BAD | q.INVALID, q.BAD | q.DEVICE_FAILURE


@with_rig(**ACK, match=["press/serial", "press/force", "press/double"])
async def test_an_invalid_value_is_stored_as_null_and_acknowledged(rig):
    rig.plc.quality["force"] = INVALID
    await rig.set(serial=7, done=True)
    assert (rig.records, rig.plc.writes) == ([(7, None, None)], [("ack", True, 1)])
    assert rig.journal.batches[0].quality == (q.GOOD, INVALID, INVALID)
    assert rig.status.incomplete_total == 1
    assert "a record is incomplete: press/force is bad/invalid" in rig.status.problem


@pytest.mark.parametrize(
    ("value", "quality", "has_failed"),
    [
        ([None, 1.0], q.UNCERTAIN | q.INVALID, True),
        ([None, 1.0], q.UNCERTAIN, True),
        ({"x": None}, q.UNCERTAIN | q.INVALID, True),
        ([2.0, 1.0], q.UNCERTAIN, False),
    ],
)
@with_rig(**ACK, **FAILURE)
async def test_an_invalid_part_of_a_value_makes_the_record_incomplete(rig, value, quality, has_failed):
    rig.plc.quality["force"] = quality
    await rig.set(force=value, done=True)
    assert (rig.records, rig.plc.memory["ack"]) == ([(0, value)], True)
    assert (rig.plc.memory["failed"], rig.status.incomplete_total) == (has_failed, has_failed)


@with_rig(**ACK)
async def test_an_invalid_value_of_an_earlier_part_is_not_stored(rig):
    rig.plc.quality["force"] = INVALID
    rig.plc.scan("slow")
    await rig.set()
    rig.plc.quality.clear()
    rig.plc.response_s["slow"] = 20
    await rig.set(15, force=5, done=True)
    assert not rig.records
    assert "has no new value within 5s" in rig.status.problem
    await rig.set(30)
    assert (rig.records, rig.plc.writes, rig.status.problem) == ([(0, 5)], [("ack", True, 1)], "")


@pytest.mark.parametrize("obstacle", ["unreadable", "slow", "disk full", "disk failed"])
@with_rig(**ACK, **FAILURE)
async def test_the_plc_learns_of_a_record_that_cannot_be_made(rig, obstacle):
    rig.plc.quality["force"] = UNREADABLE * (obstacle == "unreadable")
    rig.plc.response_s["slow"] = 100 if obstacle == "slow" else 0.05
    rig.journal.failure = "broken" * (obstacle == "disk failed")
    await rig.set(0, done=True)
    while obstacle == "disk full" and rig.status.step != "storing":
        await rig.set(0.005)
    rig.journal.is_full = obstacle == "disk full"
    await rig.set(3)
    assert rig.plc.memory["failed"] is (obstacle == "disk failed"), "a short delay is no failure"
    await rig.set(7)
    assert (rig.plc.memory["failed"], rig.plc.memory["ack"]) == (True, False)
    assert rig.status.problem
    rig.journal.is_full = False
    await rig.set(3, done=False)
    assert rig.plc.memory["failed"] is False


@with_rig(**ACK, **FAILURE)
async def test_nothing_is_acknowledged_while_the_failure_tag_cannot_be_written(rig):
    write = rig.service._ports.write
    recorder = rig.service._recorders["cycle"]

    async def reject(point, value):
        rig.plc.rejects = True
        try:
            return await write(point.device, point.tag, value, "")
        finally:
            rig.plc.rejects = False

    recorder._failure_tag._write = reject
    rig.plc.quality["force"] = INVALID
    await rig.set(20, done=True)
    assert (len(rig.records), rig.plc.memory["ack"]) == (1, False)
    assert "press/failed = True is rejected" in rig.status.problem


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("record", [ACK, ECHO], ids=["rise", "change"])
def test_at_each_acknowledgement_the_failure_tag_describes_the_stored_record(tmp_path, record, seed):
    rng, is_on_rise = random.Random(seed), record is ACK

    async def until(rig, tag, value):
        async with asyncio.timeout(60):
            while rig.plc.memory[tag] != value:
                await rig.set(0.04)

    async def make_part(rig, serial):
        plc, quality = rig.plc, rng.choice([q.GOOD, INVALID])
        plc.memory.update({"done": True} if is_on_rise else {"count": serial, "failed": False}, serial=serial)
        obstacle = rng.choice(["", "unreadable", "cut", "rejected", "restart"])
        plc.quality["force"] = UNREADABLE if obstacle == "unreadable" else quality
        await rig.set(rng.uniform(0, 0.5))
        plc.is_online, plc.rejects = obstacle != "cut", obstacle == "rejected"
        if obstacle == "restart":
            await rig.restart()
        await rig.set(rng.choice([0, 12]))
        plc.is_online, plc.rejects, plc.quality["force"] = True, False, quality
        await until(rig, *(("ack", True) if is_on_rise else ("echo", serial)))
        assert rig.records[-1] == (serial, None if quality else 0)
        assert plc.memory["failed"] is bool(quality)
        if is_on_rise:
            plc.memory["done"] = False
            await until(rig, "ack", False)
            assert not plc.memory["failed"]

    async def main():
        async with running(tmp_path, **record, **FAILURE) as rig:
            for serial in range(1, 11):
                await make_part(rig, serial)
            assert [serial for serial, _force in rig.unmarked] == list(range(1, 11))

    run(main())


@pytest.mark.parametrize(("keys", "expected"), [({}, (1, 10)), ({"timeout": "5s"}, (None, None))])
def test_without_a_handshake_only_a_stated_timeout_limits_a_read_that_advances(tmp_path, keys, expected):
    async def main():
        async with running(tmp_path, **keys) as rig:
            rig.plc.response_s["slow"] = 3
            await rig.set(8, serial=1, force=10, done=True)
            assert rig.records == [expected]

    run(main())


def test_a_slow_line_completes_records_without_a_problem(tmp_path):
    async def story(cell):
        cell.plc.round_trip_s = 0.6
        for count in range(1, 6):
            await cell.load(count, None, 10 * count, wait_s=12)
            assert cell.words[1] == count
        record = (await cell.get("/v1/status"))["services"]["records"][0]
        assert (record["stored_total"], record["failed_reads_total"], record["problem"]) == (5, 0, "")

    site = handshake_site()
    site["scan"]["fast"] = "500ms"
    play(tmp_path, site, story)


@pytest.mark.parametrize(("duties", "missed"), [("SS", 0), ("AS", 0), ("SA", 0), ("AA", 1)])
@with_rig(**ECHO)
async def test_a_trigger_that_the_partner_has_served_is_not_missed(rig, duties, missed):
    rig.is_active, rig.plc.is_online = duties[0] == "A", False
    await rig.set(count=1)
    rig.is_active = duties[1] == "A"
    await rig.set()
    rig.plc.is_online = True
    rig.plc.report("fast", cause=BatchCause.HISTORY, is_late=True)
    await rig.set()
    for count in () if rig.is_active else (2, 3):  # changes that arrive together
        rig.plc.memory.update(count=count, echo=count)
        rig.plc.report("fast")
    await rig.set()
    assert rig.status.missed_total == missed
