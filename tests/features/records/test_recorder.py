"""Triggers, fresh reads and the handshake, in virtual time."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.health.components import ComponentState
from gateway.core.point import Layout, Point, ValueType
from gateway.features.records.fresh_read import FreshRead
from gateway.features.records.plan import Column, plan_records
from gateway.pipeline.plan.compiled import fingerprint
from tests.features.records.record_rig import ACK, ECHO, compiled_site, running, site, with_rig
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


@with_rig()
async def test_each_rise_makes_one_record_even_with_equal_values(rig):
    for _ in range(3):
        await rig.set(serial=7, force=90, done=True)
        await rig.set(done=False)
    assert rig.records == [(7, 90)] * 3
    assert (rig.status.stored_total, rig.status.problem, rig.plc.writes) == (3, "", [])
    rig.hub.resend(rig.stream)
    await rig.set()
    assert len(rig.records) == 3


@with_rig()
async def test_a_response_to_an_earlier_request_is_not_used(rig):
    rig.plc.response_s["slow"] = 1.0
    rig.plc.scan("slow")
    await rig.set(3, serial=1, force=10, done=True)
    assert rig.records == [(1, 10)]


@with_rig(match=["press/double"], latest=["press/count"])
async def test_a_calculated_tag_follows_a_read_of_its_inputs_and_latest_needs_none(rig):
    rig.plc.quality["count"] = q.BAD | q.INVALID
    await rig.set(force=21, done=True)
    assert rig.records == [(42, None)]
    assert rig.journal.batches[0].quality == (q.GOOD, q.BAD | q.INVALID)
    assert rig.status.problem == ""


@with_rig(**ACK)
async def test_the_handshake_acknowledges_only_what_is_on_disk(rig):
    for serial in (1, 2):
        await rig.set(serial=serial, done=True)
        await rig.set(done=False)
    assert rig.records == [(1, 0), (2, 0)]
    assert rig.plc.writes == [("ack", True, 1), ("ack", False, 1), ("ack", True, 2), ("ack", False, 2)]
    assert rig.status.acknowledged_total == 2


@with_rig(**ECHO)
async def test_a_counter_is_echoed_and_a_restart_of_the_device_makes_no_record(rig):
    await rig.set(serial=1, count=41)
    await rig.set(serial=2, count=42)
    rig.plc.is_online = False
    await rig.set(count=0, echo=0)
    rig.plc.is_online = True
    await rig.set(5)
    assert rig.plc.writes == [("echo", 41, 1), ("echo", 42, 2)]
    assert len(rig.records) == 2


@pytest.mark.parametrize(
    "quality", [q.BAD | q.DEVICE_FAILURE, q.UNCERTAIN | q.STALE, q.UNCERTAIN | q.SUBSTITUTED], ids=q.describe
)
@with_rig(**ACK)
async def test_a_failed_read_is_retried_and_not_acknowledged(rig, quality):
    rig.plc.quality["force"] = quality
    await rig.set(60, force=5, done=True)
    assert (rig.records, rig.plc.writes) == ([], [])
    (component,) = rig.service.components()
    assert component.state is ComponentState.DEGRADED
    assert f"press/force is {q.describe(quality)}" in component.reason
    assert 5 < rig.status.failed_reads_total < 12
    rig.plc.quality["force"] = q.UNCERTAIN | q.OUT_OF_RANGE
    await rig.set(11)
    assert (rig.records, rig.plc.writes, rig.status.problem) == ([(0, 5)], [("ack", True, 1)], "")


@with_rig()
async def test_without_a_handshake_a_missing_value_is_null_and_never_the_old_one(rig, caplog):
    await rig.set(serial=1, force=10, done=True)
    await rig.set(done=False)
    rig.plc.response_s["slow"] = 100
    await rig.set(7, done=True)
    assert rig.records == [(1, 10), (None, None)]
    assert rig.journal.batches[1].quality == q.BAD | q.STALE
    assert "press/serial has no new value within 5s" in rig.status.problem
    assert (rig.status.incomplete_total, "a record is incomplete" in caplog.text) == (1, True)
    await rig.set(301)
    assert rig.status.problem == ""


@with_rig(**ACK)
async def test_a_trigger_that_the_device_withdraws_is_reported_as_missed(rig):
    rig.plc.response_s["slow"] = 1.0
    await rig.set(0.6, done=True)
    await rig.set(5, done=False)
    assert (rig.records, rig.status.missed_total, rig.plc.memory["ack"]) == ([], 1, False)
    assert "the trigger fell before the tags were read" in rig.status.problem


@with_rig(trigger="press/count", on="change")
async def test_a_trigger_during_the_read_does_not_lend_its_values_to_the_earlier_one(rig):
    rig.plc.response_s["slow"] = 1.0
    await rig.set(0.6, serial=1, count=1)
    await rig.set(5, serial=2, count=2)
    assert (rig.records, rig.status.missed_total) == ([(2, 0)], 1)


@with_rig(memory={"done": True})
async def test_without_a_handshake_a_trigger_that_is_set_at_the_start_is_no_edge(rig):
    assert rig.records == []


@pytest.mark.parametrize(
    ("memory", "writes"),
    [
        ({"done": True}, [("ack", True, 1)]),
        ({"done": True, "ack": True}, []),
        ({"ack": True}, [("ack", False, 0)]),
        ({}, []),
    ],
)
def test_the_start_resumes_the_handshake_from_the_device(tmp_path, memory, writes):
    async def main():
        async with running(tmp_path, memory=memory, **ACK) as rig:
            assert rig.plc.writes == writes
            assert len(rig.records) == sum(value for _, value, _ in writes)

    run(main())


@pytest.mark.parametrize("lag_s", [0.5, 5, 600])
@pytest.mark.parametrize(
    ("memory", "true_value", "record", "write"),
    [
        ({}, {"ack": True}, ACK, ("ack", False, 0)),
        ({"done": True, "ack": True}, {"ack": False}, ACK, ("ack", True, 1)),
        ({"count": 7, "echo": 7}, {"echo": 6}, ECHO, ("echo", 7, 1)),
    ],
)
def test_the_handshake_resumes_if_the_device_shows_an_earlier_write_late(
    tmp_path, memory, true_value, record, write, lag_s
):
    async def main():
        async with running(tmp_path, memory=memory, **record) as rig:
            await rig.set(lag_s)
            assert rig.plc.writes == []
            await rig.set(0, **true_value)
            rig.plc.scan("slow")
            await rig.set(5)
            assert (rig.plc.writes, rig.status.problem) == ([write], "")

    run(main(), limit_ns=700 * 10**9)


@with_rig(**ACK)
async def test_an_acknowledgement_is_not_repeated_while_the_device_still_shows_the_old_one(rig):
    await rig.set(done=True)
    await rig.set(0, ack=False)
    rig.plc.scan("slow")
    await rig.set(1)
    await rig.set(10, ack=True)
    assert (len(rig.records), rig.plc.writes) == (1, [("ack", True, 1)])


@pytest.mark.parametrize("overwrites", [1, 3])
@pytest.mark.parametrize(
    ("record", "trigger", "write"),
    [(ACK, {"done": True}, ("ack", True)), (ECHO, {"count": 1}, ("echo", 1))],
)
def test_an_overwritten_acknowledgement_is_written_again(tmp_path, record, trigger, write, overwrites):
    async def main():
        async with running(tmp_path, **record) as rig:
            rig.plc.overwrites = overwrites
            await rig.set(30, serial=5, **trigger)
            count = 1 if record is ECHO else overwrites + 1  # a set bit may be an equal part's
            assert (rig.records, rig.unmarked) == ([(5, 0)] * count, [(5, 0)])
            assert [written[:2] for written in rig.plc.writes] == [write] * (overwrites + 1)
            assert (rig.status.acknowledged_total, rig.status.problem) == (count, "")

    run(main())


@with_rig(**ACK)
async def test_an_acknowledgement_that_is_set_after_its_handshake_is_cleared(rig):
    await rig.set(done=True)
    await rig.set(20, done=False)
    await rig.set(0, ack=True)
    rig.plc.scan("slow")
    await rig.set()
    assert (len(rig.records), rig.plc.memory["ack"]) == (1, False)


@reaches("gateway.features.records.acknowledgement_writes.REWRITES_MAX")
@pytest.mark.parametrize("remedy", ["reload", "operator"])
@with_rig(**ECHO)
async def test_an_acknowledgement_that_never_stays_is_reported(rig, remedy):
    rig.plc.overwrites = 4
    await rig.set(20, count=1)
    rig.plc.scan("slow")
    await rig.set(20)
    assert rig.plc.writes == [("echo", 1, 1)] * 4
    assert "press/echo is still 0 after 4 confirmed writes, expected 1 within 2s" in rig.status.problem
    if remedy == "reload":
        rig.service.resume_after_reload()
    else:
        rig.plc.memory["echo"] = 1
        rig.plc.scan("slow")
    await rig.set(5)
    assert (len(rig.records), rig.plc.memory["echo"], rig.status.problem) == (1, 1, "")


@pytest.mark.parametrize("is_confirmed", [True, False])
@with_rig(**ACK)
async def test_a_cycle_that_looks_like_an_overwritten_acknowledgement_gets_its_record(rig, is_confirmed):
    rig.plc.loses_writes = not is_confirmed
    await rig.set(0.7, serial=1, done=True)
    assert rig.records == [(1, 0)]
    rig.plc.loses_writes = False
    await rig.set(10, serial=2, ack=False)
    assert (rig.records, rig.plc.writes[-1]) == ([(1, 0), (2, 0)], ("ack", True, 2))
    assert ("ack", True, 1) not in rig.plc.writes[is_confirmed:]


@with_rig(**ACK)
async def test_a_device_that_never_shows_the_end_of_its_cycles_is_told_to_wait(rig):
    for serial in range(1, 6):
        await rig.set(0, serial=serial, done=True, ack=False)
        rig.plc.scan("slow")
        while not (rig.plc.memory["ack"] or rig.status.problem):
            await rig.set(0.01)
    assert (rig.records, len(rig.plc.writes)) == ([(serial, 0) for serial in range(1, 5)], 4)
    assert rig.unmarked == rig.records
    assert "sets the trigger again before the gateway has cleared" in rig.status.problem


@pytest.mark.parametrize("done", [True, False])
@with_rig(**ACK)
async def test_a_late_acknowledgement_during_the_second_read_makes_no_record_and_no_alarm(rig, done, caplog):
    caplog.set_level("INFO")
    rig.plc.overwrites = 1
    await rig.set(0, serial=1, done=True)
    while "differs from the trigger" not in caplog.text:
        await rig.set(0.01)
    await rig.set(10, serial=0, ack=True, done=done)
    assert (rig.records, rig.status.problem) == ([(1, 0)], "")


def test_a_crash_at_any_moment_loses_no_cycle_and_acknowledges_none_without_a_record(tmp_path):
    async def main():
        async with running(tmp_path, **ACK) as rig:
            for serial in range(1, 60):
                await rig.set(serial * 0.01, serial=serial, done=True)
                await rig.restart()
                while not rig.plc.memory["ack"]:
                    await rig.set(0.01)
                assert rig.records[-1] == (serial, 0)
                await rig.set(serial * 0.005, done=False)
                await rig.restart()
                while rig.plc.memory["ack"]:
                    await rig.set(0.01)
            assert 59 < len(rig.records) < 80  # a crash between the disk and the write repeats the record
            assert rig.unmarked == [(serial, 0) for serial in range(1, 60)]

    run(main(), limit_ns=600 * 10**9)


@with_rig(**ACK)
async def test_an_outage_is_reported_and_a_trigger_from_it_is_served(rig):
    rig.plc.is_online = False
    await rig.set(10, serial=3, done=True)
    assert rig.status.problem == "cannot observe the trigger: press/done is bad/comm-lost"
    rig.plc.is_online = True
    await rig.set()
    assert (rig.records, rig.plc.writes) == ([(3, 0)], [("ack", True, 1)])
    rig.plc.is_online = False
    await rig.set()
    rig.plc.is_online = True
    await rig.set()
    assert (len(rig.records), rig.status.interruptions_total, rig.status.problem) == (1, 2, "")


@pytest.mark.parametrize(
    ("count", "meanwhile", "serials"),
    [
        (41, {}, [7]),
        (41, {"serial": 8}, [7, 8]),
        (41, {"count": 42}, [7, 7]),
        (1, {}, [7, 7]),  # a device that has restarted counts from 1 again
    ],
)
@with_rig(**ECHO)
async def test_a_counted_cycle_is_stored_once_if_a_cut_loses_its_acknowledgement(
    rig, count, meanwhile, serials
):
    rig.plc.loses_writes = True
    await rig.set(serial=7, count=count)
    rig.plc.is_online = False
    await rig.set(5, **meanwhile)
    rig.plc.is_online, rig.plc.loses_writes = True, False
    await rig.set(5)
    assert [serial for serial, _ in rig.records] == serials
    assert rig.plc.writes == [("echo", meanwhile.get("count", count), len(serials))]


async def lose_device(rig):
    rig.plc.is_online = False
    await rig.set(2)
    rig.plc.is_online = True


async def restart(rig):
    await rig.restart()


@pytest.mark.parametrize("interrupt", [restart, lose_device])
@pytest.mark.parametrize("force", [0, 9])
@pytest.mark.parametrize(("record", "trigger"), [(ACK, {"done": True}), (ECHO, {"count": 42})])
def test_an_interrupted_cycle_is_dropped_only_with_proof_and_otherwise_marked(
    tmp_path, record, trigger, force, interrupt
):
    async def main():
        async with running(tmp_path, **record) as rig:
            rig.plc.rejects = True
            await rig.set(serial=7, **trigger)
            await rig.set(0, force=force)
            await interrupt(rig)
            rig.plc.rejects = False
            await rig.set(5)
            assert rig.records[1:] == ([] if record is ECHO and not force else [(7, force)])
            assert (rig.unmarked, len(rig.plc.writes), rig.status.problem) == ([(7, 0)], 1, "")

    run(main())


@pytest.mark.parametrize("interrupt", [restart, lose_device])
@with_rig(**ACK)
async def test_an_equal_part_after_a_complete_handshake_is_not_marked(rig, interrupt):
    await rig.set(serial=7, done=True)
    await rig.set(done=False)
    await rig.set(0, done=True)
    await interrupt(rig)
    await rig.set(5)
    assert rig.unmarked == rig.records == [(7, 0)] * 2


@pytest.mark.parametrize("is_online", [True, False])
@with_rig(**ECHO)
async def test_only_the_cycle_that_waits_at_a_takeover_is_marked(rig, is_online):
    rig.is_active, rig.plc.is_online = False, is_online
    await rig.set(2, serial=1, count=1)
    rig.is_active = True
    await rig.set()
    rig.plc.is_online = True
    await rig.set(2)
    await rig.set(2, serial=2, count=2)
    assert (rig.records, rig.unmarked) == ([(1, 0), (2, 0)], [(2, 0)])


@with_rig(**ACK)
async def test_a_rejected_acknowledgement_is_retried_without_a_second_record(rig):
    rig.plc.rejects = True
    await rig.set(5, done=True)
    assert "cannot acknowledge a record: press/ack = True is rejected: inhibited" in rig.status.problem
    rig.plc.rejects = False
    await rig.set(11)
    assert (len(rig.records), rig.plc.writes, rig.status.problem) == (1, [("ack", True, 1)], "")


@with_rig(**ACK)
async def test_a_full_disk_delays_the_acknowledgement(rig):
    await rig.set(0, serial=4, done=True)
    while rig.status.step != "storing":
        await rig.set(0.001)
    rig.journal.is_full = True
    await rig.set(60)
    assert (rig.plc.writes, "the journal is full" in rig.status.problem) == ([], True)
    rig.journal.is_full = False
    await rig.set(3)
    assert (set(rig.records), rig.plc.memory["ack"], rig.status.problem) == ({(4, 0)}, True, "")


@with_rig(**ACK)
async def test_a_failed_disk_is_never_acknowledged(rig):
    rig.journal.failure = "I/O error"
    await rig.set(30, done=True)
    rig.plc.scan("slow")
    await rig.set(30)
    assert (rig.plc.writes, rig.status.problem) == ([], "cannot store a record: I/O error")
    assert rig.hub.counters.records == 1


@with_rig()
async def test_a_reload_keeps_an_edge_that_happens_during_it(rig):
    old = rig.compiled
    link = SimpleNamespace(spec=old.site.links["plc"], devices=fingerprint(old.site, "plc"), is_stopped=False)
    link.parts = old.links["plc"]
    known = {"known": {"plc": link}, "layouts_known": old.internal_layouts}
    assert await rig.service.release(plan_records(compiled_site(rig.folder, site(), **known))) == 0
    new = compiled_site(rig.folder, site(match="press/force"), **known)
    assert await rig.service.release(plan_records(new)) == 1
    await rig.set(force=8, done=True)
    rig.connect(new)
    rig.service.connect(plan_records(new))
    await rig.service.reload(plan_records(new))
    await rig.set()
    assert rig.records == [(8,)]


@with_rig(match=["press/count", "press/force"])
async def test_a_device_that_only_reports_counts_from_the_report_with_the_trigger(rig):
    rig.plc.is_polled = False
    await rig.set(force=1)
    rig.plc.report("slow")
    await rig.set(count=5, force=2, done=True)
    rig.plc.report("fast")
    await rig.set()
    rig.plc.report("slow", cause=BatchCause.HISTORY, is_late=True)
    await rig.set(force=3)
    assert rig.records == []
    rig.plc.report("slow")
    await asyncio.sleep(1)
    assert rig.records == [(5, 3)]


LAYOUT = Layout(device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.INT) for tag in "ab"])


def test_buffered_events_and_repeated_values_are_not_responses():
    read = FreshRead(polled=[Column(LAYOUT, 1)], reported=[], since_ns=100)
    assert (read.take_requests(), read.take_requests()) == (["d"], [])
    for at in (110, 120):
        times = {"layout": LAYOUT, "values": (0, at), "received_ns": at, "monotonic_ns": at}
        read.accept(Batch(**times, kind=BatchKind.EVENT, cause=BatchCause.EVENT))
        read.accept(Batch(**times, read_ns=(at, 90)))
    assert not read.needs_request
    for at in (130, 140):
        assert not read.is_complete
        times = {"layout": LAYOUT, "values": (at,), "received_ns": at, "monotonic_ns": at}
        read.accept(Batch(**times, columns=(1,), kind=BatchKind.EVENT, cause=BatchCause.INTERROGATION))
        assert read.take_requests() == (["d"] if at == 130 else [])
    assert read.samples[Column(LAYOUT, 1)].value == 140


@with_rig(**ECHO)
async def test_writes_that_show_late_repeatedly_or_after_an_unknown_outcome_are_not_foreign(rig):
    for count in (10, 20, 30):
        await rig.set(count=count)
    for echo in (10, 30, 20, 20, 30):
        await rig.set(0, echo=echo)
        rig.plc.scan("slow")
        await rig.set()
    rig.plc.loses_writes = True
    await rig.set(count=40)
    assert "is unknown" in rig.status.problem
    await rig.set(11, echo=40)
    assert (len(rig.records), rig.status.problem) == (4, "")


@with_rig(**ECHO)
async def test_the_writes_of_a_partner_are_not_foreign(rig):
    await rig.set(count=10)
    rig.is_active = False
    for count, echo in [(20, 20), (31, 20)]:
        await rig.set(0, count=count, echo=echo)
        rig.plc.scan("slow")
        await rig.set()
    await rig.set(0, count=50, echo=31)
    await rig.set()
    rig.is_active = True
    await rig.set(2)
    assert (rig.plc.memory["echo"], rig.status.problem) == (50, "")
    await rig.set(2, count=900, echo=60)
    assert (rig.plc.memory["echo"], len(rig.records), "paused" in rig.status.problem) == (60, 2, True)


@with_rig(**ECHO)
async def test_an_unreadable_acknowledgement_does_not_prevent_the_record(rig):
    rig.plc.quality["echo"] = q.BAD | q.INVALID
    await rig.set(2, serial=3, count=1)
    assert rig.records == [(3, 0)]
