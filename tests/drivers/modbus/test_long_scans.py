"""Slow scans: their parts, the named reads that overtake them, and the overload warning."""

from __future__ import annotations

import asyncio
from itertools import pairwise

import pytest

from gateway.core.batch import ScanPart
from tests.drivers.modbus.rig import Plc, S, driven
from tests.support.virtual_time import now_ns

TAGS = ", ".join(f"t{n}: {{at: 'hr:{20 * n}', type: uint16}}" for n in range(10))
EXPECT = "expect: {model: {at: 'hr:199', values: [7], covers: 'hr:0-180'}}, "


def run(script, *, delay_s=0.6, period="1m", keys=""):
    """Poll a device that needs ten requests."""
    plc = Plc()
    plc.delay_s = delay_s
    site = f"scan: {{normal: {period}}}\nlinks: {{plc: {{driver: modbus, host: 127.0.0.1, timeout: 1s}}}}\n"
    return driven(site + f"devices: {{d: {{link: plc, {keys}unit: 1, tags: {{{TAGS}}}}}}}\n", script, plc=plc)


def test_a_scan_within_two_seconds_is_one_batch():
    (batch,) = run(lambda _: asyncio.sleep(10), delay_s=0.19).shown.batches
    assert (batch.part, batch.columns) == (None, None)


def test_a_quick_scan_with_expect_is_one_batch_although_its_last_check_is_late():
    (batch,) = run(lambda _: asyncio.sleep(10), delay_s=0.2, keys=EXPECT).shown.batches
    assert (batch.part, batch.columns) == (None, None)


def test_the_values_of_a_slow_scan_with_expect_have_the_times_of_their_responses():
    async def script(rig):
        await asyncio.sleep(7)
        assert not rig.shown.batches, "the last check has not passed yet"
        await asyncio.sleep(70)

    rig = run(script, keys=EXPECT)
    batches = rig.shown.batches
    assert [batch.part for batch in batches] == [ScanPart.MORE, ScanPart.MORE, ScanPart.LAST] * 2
    assert [column for batch in batches for column in batch.columns] == list(range(10)) * 2
    responses = [at + 0.6 * S for at, _, pdu in rig.plc.asked if pdu[2] != 199]
    times = [batch.monotonic_ns for batch in batches for _ in batch.columns]
    assert all(-S / 100 < response - time <= 2 * S for response, time in zip(responses, times, strict=True))
    assert len({batch.received_ns - batch.monotonic_ns for batch in batches}) == 1
    assert set(rig.shown.points.values()) == {(7, "good")}


@pytest.mark.parametrize("quality", ["bad/config-fault", "bad/comm-lost"])
def test_no_part_is_good_unless_the_last_check_passes(quality):
    async def script(rig):
        await asyncio.sleep(5)
        if quality == "bad/comm-lost":
            rig.plc.silent.add(1)
        rig.plc.registers[1][199] = 8
        await asyncio.sleep(20)
        assert {value for batch in rig.shown.batches for value in batch.values} == {None}
        assert set(rig.shown.points.values()) == {(None, quality)}
        rig.plc.silent.clear()
        rig.plc.registers[1][199] = 7
        await asyncio.sleep(120)

    batches = run(script, keys=EXPECT).shown.batches
    columns = [column for batch in batches if 7 in batch.values for column in batch.columns]
    assert columns == list(range(10)) * max(1, len(columns) // 10)


def test_the_parts_have_each_tag_once_including_a_rejected_one():
    async def script(rig):
        del rig.plc.registers[1][20]
        await asyncio.sleep(7)

    shown = run(script).shown
    assert [batch.part for batch in shown.batches] == [ScanPart.MORE, ScanPart.MORE, ScanPart.LAST]
    assert sorted(column for batch in shown.batches for column in batch.columns) == list(range(10))
    assert shown.points["d/t1"] == (None, "bad/no-such-address")


def test_constant_named_reads_neither_starve_the_scan_nor_are_overwritten_by_it():
    async def script(rig):
        await asyncio.sleep(3.2)
        for value in range(10, 150):
            rig.plc.registers[1][80] = value
            rig.driver.read_named("d", ["t0", "t4"])
            await asyncio.sleep(0.1)

    shown = run(script).shown
    parts = [batch.part for batch in shown.batches]
    assert parts.index(ScanPart.NAMED) < parts.index(ScanPart.LAST)
    assert all(a[1] < b[1] for a, b in pairwise(shown.history_of("d/t4")))
    assert all(a.received_ns <= b.received_ns for a, b in pairwise(shown.batches))


def test_an_unanswered_named_read_reveals_the_loss_and_works_again_afterwards():
    async def script(rig):
        await asyncio.sleep(10)
        rig.plc.silent.add(1)
        rig.driver.read_named("d", ["t4"])
        await asyncio.sleep(20)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        rig.plc.silent.clear()
        await asyncio.sleep(120)
        rig.driver.read_named("d", ["t4"])
        await asyncio.sleep(1)
        assert rig.shown.batches[-1].columns == (4,)

    run(script, period="1h")


def test_the_overload_warning_names_the_period_and_ends_with_the_overload():
    async def script(rig):
        await asyncio.sleep(20)
        assert "period of 1s are read every 6s" in rig.driver.report(now_ns()).warning
        rig.plc.delay_s = 0.01
        await asyncio.sleep(10)
        assert not rig.driver.report(now_ns()).warning

    run(script, delay_s=0.55, period="1s")


def test_a_long_scan_that_fails_ends_with_all_its_responses_before_the_loss():
    async def script(rig):
        await asyncio.sleep(3.4)
        rig.plc.silent.add(1)
        await asyncio.sleep(20)

    *parts, loss = run(script).shown.batches
    assert [value is not None for part in parts for value in part.values] == [True] * 6 + [False] * 4
    assert (parts[-1].part, loss.values) == (ScanPart.LAST, (None,) * 10)
