"""Windows, the history and OPC UA aggregates give the same results for the same samples."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from typing import Any

import msgspec
import pytest

from drivers.opcua.history.history_reading import HistoryReading
from drivers.opcua.wire.status_codes import SEVERITY_MASK
from drivers.opcua.wire.values import NodeId
from gateway.core.aggregates.time_functions import FunctionCall
from gateway.core.history import HistoryPage, HistoryQuery
from gateway.core.quality import BAD, COMM_LOST, OUT_OF_RANGE, UNCERTAIN, level
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.views.history import SpanRow, build_response
from tests.drivers.opcua.history.history_rig import Client, Space
from tests.pipeline.journal.historian_model import PUMP, HistoryModel
from tests.pipeline.windows.windows_rig import SECOND, WindowsRig
from tests.support.seeds import seeds
from tests.support.timeouts import scaled_timeout

EVERY_S, SPANS = 20, 12
CALLS = {
    **{name: FunctionCall(name) for name in ("mean", "min", "max", "std", "count", "first", "last", "delta")},
    **{name: FunctionCall(name) for name in ("total", "slope")},
    "percentile": FunctionCall("percentile", 80),
}
OPC_UA = {
    "mean": (11285, 1),
    "min": (11286, 1),
    "max": (11287, 1),
    "count": (2352, 1),
    "total": (11304, 3600),
}
"""The aggregate that equals a function, and the factor between them."""


def readings(seed: int) -> list[tuple[int, Any, int]]:
    """Return (seconds until the next reading, value, quality) for a counter with every kind of fault."""
    dice, counter, result = random.Random(seed), 60_000, list[tuple[int, Any, int]]()
    while sum(seconds for seconds, _, _ in result) <= EVERY_S * SPANS:
        counter = (counter + dice.choice([0, 0, 1, 7, 400])) % 65_536
        seconds, roll = dice.choice([1, 1, 2, 5, 10, 45]), dice.random()
        if roll < 0.08:
            result.append((seconds, None, BAD | COMM_LOST))
        elif roll < 0.11:
            result.append((seconds, counter, UNCERTAIN | OUT_OF_RANGE))
        else:
            counter = 3 if roll < 0.13 else counter
            values = [(0,), (0, 1, 2), (2**32 - 1,)][seed // 4] if roll > 0.93 else (counter,)
            result.extend((seconds, value, 0) for value in values)
    return result


async def opc_ua_results(
    past: HistoryModel, aggregates: dict[str, tuple[int, int]] = OPC_UA
) -> dict[str, list[Any]]:
    service = HistoryService(past.bench.journal, clock=past.clock)
    reading = HistoryReading(Space(), launch=lambda _, work: client.tasks.append(asyncio.ensure_future(work)))
    reading.recall_from(service)
    client = Client(reading, past)
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            return {
                name: (
                    await client.read_processed(NodeId(0, node), 0, EVERY_S * SPANS, EVERY_S)
                ).history_data.data_values
                for name, (node, _) in aggregates.items()
            }
    finally:
        service.close()


def test_opc_ua_delta_is_the_last_raw_value_minus_the_first() -> None:
    """Part 13 §5.4.3.27 has no notion of counters: the result is negative and Good across a reset."""
    past = HistoryModel()
    for value in (5_000, 5_010, 0, 4):
        past.put(PUMP, (value, 0.0))
        past.wait(EVERY_S // 4 * SECOND)
    result = asyncio.run(opc_ua_results(past, {"Delta": (2359, 1)}))["Delta"][0]
    assert (result.value.value, result.status & SEVERITY_MASK) == (-4_996, 0)


def play(
    folder: Path, series: list[tuple[int, Any, int]], limit: int
) -> tuple[WindowsRig, HistoryModel, list[Any], list[Any]]:
    """Give the readings to windows and to a history. Return both, and the history's rows.

    The second list has each row as it was when its span ended, which is all that a window can know.
    """
    tags = [
        f'{name}{suffix}: {{expr: "{name}(rtu/u{", 80" * bool(call.argument)})", every: {EVERY_S}s{late}}}'
        for name, call in CALLS.items()
        for suffix, late in (("", ""), ("-late", ", late: 1m"))
    ]
    site, past = WindowsRig(folder, *tags), HistoryModel()
    start_ns = past.clock.wall_ns()

    def rows(first: int, end: int) -> list[Any]:
        query: dict[str, Any] = {
            "wanted": lambda _device, tag: tag == "t0",
            "from_ns": start_ns + first * EVERY_S * SECOND,
            "to_ns": start_ns + end * EVERY_S * SECOND,
            "every_ns": EVERY_S * SECOND,
            "functions": tuple(CALLS.values()),
        }
        buckets = past.query(**query, limit=limit)  # each page continues from the preceding values
        return list(build_response(HistoryQuery(**query), HistoryPage(rows=buckets, after="")).rows)

    at_ends = []
    for seconds, value, quality in series:
        site.put_events(("u", value, site.now_ns), quality=quality)
        past.put(PUMP, (value, 0.0), quality=quality)
        for _ in range(seconds):
            past.wait(SECOND)
            site.wait(1)
            ended, rest_ns = divmod(past.clock.wall_ns() - start_ns, EVERY_S * SECOND)
            at_ends += rows(ended - 1, ended) if ended <= SPANS and not rest_ns else []
    return site, past, rows(0, SPANS), at_ends


def differing_deltas(site: WindowsRig, rows: list[Any]) -> list[int]:
    """Return the spans whose `delta` has another value or mark in the history than in the window."""
    return [
        index
        for index, (row, (value, quality, _)) in enumerate(
            zip(rows, site.published["hall/delta"], strict=False)
        )
        if row.more["delta"] != value or (row.reason is msgspec.UNSET) == bool(quality)
    ]


IDLE = [(2, 100, 0), (1, 500, 0), (45, None, BAD | COMM_LOST), (EVERY_S * SPANS, 500, 0)]


def test_only_the_history_revises_the_spans_that_end_in_an_outage_of_an_idle_meter(tmp_path: Path) -> None:
    site, _, rows, at_ends = play(tmp_path, IDLE, limit=1000)
    assert differing_deltas(site, at_ends[:2]) == []
    assert (rows[1].more["delta"], rows[1].reason) == (0, msgspec.UNSET)


def test_a_window_and_the_history_agree_on_the_span_in_which_that_outage_ends(tmp_path: Path) -> None:
    site, _, _, at_ends = play(tmp_path, IDLE, limit=1000)
    assert differing_deltas(site, at_ends) == []


KNOWN_DIFFERENCES = {3: [7], 4: [7], 5: [2], 6: [0], 7: [1, 3, 8]}
"""By seed, the spans that a window marks although they are right, or in which it undoes a wrong reading."""


@seeds(3, of=12)
def test_windows_history_and_opc_ua_agree(tmp_path: Path, seed: int) -> None:
    site, past, rows, at_ends = play(tmp_path, readings(seed), limit=(1, 5, 1000)[seed % 3])
    differing = [index for index in differing_deltas(site, rows) if index in differing_deltas(site, at_ends)]
    assert differing == KNOWN_DIFFERENCES.get(seed, [])
    assert all(site.published["hall/delta"][index][1] for index in differing)
    opc_ua = asyncio.run(opc_ua_results(past))
    assert len(rows) == SPANS
    for index, row in enumerate(rows):
        assert isinstance(row, SpanRow)
        assert isinstance(row.more, dict)
        for name, call in CALLS.items():
            value, quality, _ = site.published[f"hall/{name}"][index]
            expected = None if value is None else pytest.approx(value, rel=1e-5, abs=1e-3)
            assert site.published[f"hall/{name}-late"][index][:2] == (expected, quality), (index, name)
            if name != "delta":
                assert row.more[str(call)] == expected, (index, name)
            if name in {"mean", "min", "max", "first", "last"}:
                assert getattr(row, name) == expected, (index, name)
            if name in OPC_UA and value is not None:
                result = opc_ua[name][index]
                assert result.value.value / OPC_UA[name][1] == expected, (index, name)
                assert bool(result.status & SEVERITY_MASK) == bool(level(quality)), (index, name)
