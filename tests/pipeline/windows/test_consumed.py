"""`delta` tags and a served counter agree with what was consumed, or are marked; and only then."""

from __future__ import annotations

import random

import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.ports import FrozenCounter
from gateway.pipeline.flow.calculated.resettable_counters import CounterBlock, ResettableCounters
from tests.pipeline.windows.span_rig import SpanSite

SPAN, END = 10, 200
WEIGHTS = {
    "a/energy": {"a": 1},
    "a/energy + b/energy": {"a": 1, "b": 1},
    "a/energy - 3 * b/energy": {"a": 1, "b": -3},
}
FAULTS = ("outage", "dropout", "marker", "reset", "restart")


def readings(seed):
    """Return the use and the reading of each meter in each second, and the faults by the start of their span.

    Each fault lies within a span. A reading of None is an outage.
    """
    rng = random.Random(seed)
    used = {meter: [rng.randrange(1, 9) for _ in range(END)] for meter in "ab"}
    registers, shown, faults = {"a": 9_000_000, "b": 4000}, {"a": [], "b": []}, {}
    for start in range(20, END, 20):
        faults[start] = FAULTS[(seed + start // 20) % 5], rng.choice("ab"), start + rng.randrange(2, 6)
    for second in range(END):
        fault, faulty, at = faults.get(second // SPAN * SPAN, ("", "", 0))
        for meter in "ab":
            registers[meter] += used[meter][second]
            if (fault, faulty, at) == ("reset", meter, second):
                registers[meter] = used[meter][second]
            reading = registers[meter]
            if meter == faulty and at <= second < at + 2 and (reading > 1000 or fault == "outage"):
                reading = {"outage": None, "dropout": 0, "marker": 2**32 - 1}.get(fault, reading)
            shown[meter].append(reading)
    return used, shown, faults


@pytest.mark.parametrize("late", ["", ", late: 1m"])
@pytest.mark.parametrize("seed", range(5))
def test_delta_tags(tmp_path, seed, late):
    used, shown, faults = readings(seed)
    tags = {f"x/t{at}": f"expr: delta({text}), every: {SPAN}s{late}" for at, text in enumerate(WEIGHTS)}
    site = SpanSite(tmp_path, tags)
    for second in range(END):
        if ("restart", second) in {(fault, at) for fault, _, at in faults.values()}:
            site.restart()
        site.run(1, **{m: None if shown[m][second] is None else {"energy": shown[m][second]} for m in "ab"})
    for name, weights in zip(tags, WEIGHTS.values(), strict=True):
        results = {start: (value, not quality) for start, value, quality in site.series(name)}
        for start in range(SPAN, END, SPAN):
            fault, meter, _ = faults.get(start, ("", "", 0))
            consumed = sum(weight * sum(used[m][start : start + SPAN]) for m, weight in weights.items())
            assert results[start] == (consumed, fault != "reset" or meter not in weights), (
                name,
                start,
                fault,
            )


@pytest.mark.parametrize("meter", "ab")
@pytest.mark.parametrize("seed", range(5))
def test_served_counter(seed, meter):
    used, shown, faults = readings(seed)
    source, served = (
        Layout(device=device, scan="", points=[Point(device=device, tag="energy", type=ValueType.INT)])
        for device in ("meter", "bridge:meter")
    )
    name, block = served.points[0].name, CounterBlock(served, source, (0,), (0,))
    counters = ResettableCounters([block])
    for second, reading in enumerate(shown[meter]):
        batch = Batch(layout=source, values=(reading,), received_ns=0, monotonic_ns=0)
        (count,) = list(counters.after(batch))[-1].values
        counters = ResettableCounters([block], counters.to_save())
        if second % SPAN == SPAN - 1:
            start = second + 1 - SPAN
            if start:
                is_reset = faults.get(start, ())[:2] == ("reset", meter)
                assert (count, counters.counts[name].has_jumped) == (
                    sum(used[meter][start : second + 1]),
                    is_reset,
                )
            frozen = counters.with_frozen({name: FrozenCounter(value=count, quality=0, at_ns=0)}, clear=True)
            list(counters.set([name], frozen, 0, 0))
