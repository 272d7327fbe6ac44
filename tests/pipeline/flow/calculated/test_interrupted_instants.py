"""A stop or an extra read publishes no half scan, and a redelivered message counts once or is marked."""

import pytest

from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart
from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.kit.messages.redeliveries import mark_possible_repeats
from tests.pipeline.flow.calculated.replay_rig import SITE, ReplayRig, started
from tests.pipeline.flow.hub_rig import MS

METERS = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
devices:
  plc-1: {link: plc, unit: 1, tags: {p: {at: "hr:0", type: float32}}}
  plc-2: {link: plc, unit: 2, tags: {p: {at: "hr:0", type: float32}}}
  bay: {tags: {power: {expr: sum(plc-*/p)}}}
"""
SCALE = SITE.partition("      own:")[0] + "      kg: {expr: prev + x/u, start: 0}\n"
MARKED = UNCERTAIN | PARTIAL


def test_a_stop_drops_the_unfinished_instant():
    rig = ReplayRig(METERS)
    first, second = (rig.hub.image.place(device, "p")[0] for device in ("plc-1", "plc-2"))
    rig.rig.put(first, 50.0)
    rig.rig.put(second, 350.0)
    rig.wait(1000)
    rig.rig.put(first, 350.0)
    rig.hub.derived.begin_stop()
    rig.wait(3000)  # another link is slow to stop
    rig.hub.derived.finish_replays()
    assert {record.value for record in rig.records("power")} == {400}


@pytest.mark.parametrize("part", [None, ScanPart.NAMED])
def test_an_extra_read_joins_the_unfinished_instant(part):
    rig = ReplayRig(METERS)
    first, second = (rig.hub.image.place(device, "p")[0] for device in ("plc-1", "plc-2"))
    rig.rig.put(first, 50.0)
    rig.rig.put(second, 350.0)
    rig.wait(1000)
    rig.rig.put(first, 350.0)
    rig.wait(20)
    extra = Batch(layout=first, values=(340.0,), received_ns=rig.now, monotonic_ns=rig.now)
    extra.part, extra.columns = part, part and (0,)
    rig.hub.put(extra)
    rig.wait(20)
    rig.rig.put(second, 60.0)
    assert {record.value for record in rig.records("power")} == {400}


def send(rig, time_ns, *, is_redelivered=False):
    layout, column = rig.hub.image.place("x", "u")
    batch = Batch(
        layout=layout, columns=(column,), values=(1.0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT,
        source_time_ns=time_ns, received_ns=rig.now, monotonic_ns=rig.now,
    )  # fmt: skip
    mark_possible_repeats([batch] * is_redelivered)
    rig.hub.put(batch)


def killed_after(count, *, is_timed):
    """Return the next run, which has only the committed total, and the times of two more messages."""
    policy = {"replays_events": False, "has_messages": True}
    rig = started(SCALE, **policy)
    times = [rig.now + number * 100 * MS if is_timed else None for number in range(count + 2)]
    for time_ns in times[:count]:
        send(rig, time_ns)
        rig.wait(100)
    counts = rig.hub.derived.take_unsaved()
    return ReplayRig(SCALE, now_ns=rig.now + 5000 * MS, counts=counts, **policy), times


@pytest.mark.parametrize("repeated", range(4))
def test_messages_that_a_broker_repeats_after_a_kill_count_once(repeated):
    rig, times = killed_after(5, is_timed=True)
    for time_ns in times[5 - repeated :]:
        send(rig, time_ns, is_redelivered=True)
    last = [(6, MARKED)] if repeated else []  # another message may have had the same time
    assert [(record.value, record.quality) for record in rig.records("kg")] == [*last, (7, 0), (8, 0)]


def test_a_possible_repeat_without_a_time_counts_and_is_marked_for_a_moment():
    rig, _ = killed_after(5, is_timed=False)
    send(rig, None, is_redelivered=True)
    assert rig.current("kg") == (7, MARKED)
    rig.wait(2000)
    assert rig.current("kg") == (7, 0)
