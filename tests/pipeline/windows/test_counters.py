"""`delta` of counters that wrap, drop out, are reset, or rise during an outage."""

from __future__ import annotations

import random
from functools import partial, reduce
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from gateway.core.aggregates.delta_state import unpack
from gateway.core.aggregates.meter import Meter, advance_all
from gateway.core.aggregates.time_functions import (
    FUNCTIONS,
    FunctionCall,
    Times,
    join_backfill,
    join_states,
    upgrade_state,
)
from gateway.core.history import Bucket
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, UNCERTAIN
from tests.pipeline.journal.historian_model import FAN, HistoryModel
from tests.pipeline.windows.windows_rig import SECOND, WindowsRig

PARTIAL_QUALITY = UNCERTAIN | PARTIAL
LATE = pytest.mark.parametrize("late", ["", ", late: 1h"])


def results(directory: Path, keys: str, readings: list[Any], function: str = "delta(pump-1/u)") -> list[Any]:
    """Return (value, quality) of each result, with a reading every 2 s. None is an outage."""
    site = WindowsRig(directory, f"made: {{expr: {function}, {keys}}}")
    for value in readings:
        site.read(value, 0, bool(value), quality=BAD | COMM_LOST if value is None else 0)
        site.wait(2)
    return [result[:2] for result in site.published["hall/made"]]


@LATE
@pytest.mark.parametrize(
    ("readings", "rise"),
    [
        ([65_000, 65_400, 264, 664, 664], 1200),
        ([2**31 - 5, 2**31 - 1, -(2**31) + 3, -(2**31) + 7, -(2**31) + 7], 12),
        ([32_760, 32_767, -32_768, -32_760, -32_760], 16),
        ([2**32 - 2, 0, 1, 2, 3], 5),
        ([2**64 - 2, 0, 1, 2, 3], 5),
        ([1_000, 1_020, 3, 13, 23], 43),
        ([50_000, 49_000, 49_000, 49_000, 49_001], -999),
        ([50_000, 46_000, 46_000, 46_000, 46_001], 1),
        ([412, 413, 8_123, 414, 415], 3),
        ([12_000, 12_010, 50_000, 50_010, 50_020], 38_020),
    ],
)
def test_a_jump_gives_an_estimate_that_is_not_good(
    tmp_path: Path, readings: list[int], rise: int, late: str
) -> None:
    actual = results(tmp_path, f"every: 10s{late}", [*readings, *[readings[-1]] * 5])
    assert actual == [(rise, PARTIAL_QUALITY), (0, 0)]


@LATE
@pytest.mark.parametrize(
    "readings",
    [
        [50_000, 0, 0, 50_001, 50_002],
        [50_000, 20_000, 50_000, 50_001, 50_002],
        [50_000, 2**32 - 1, 50_001, 2**32 - 1, 50_002],
        [50_000, 2**64 - 1, 0, 50_001, 50_002],
        [50_000, 0, 1, 2, 50_002],
    ],
)
def test_a_dropout_within_a_span_leaves_it_exact(tmp_path: Path, readings: list[int], late: str) -> None:
    assert results(tmp_path, f"every: 10s{late}", [*readings, *[50_002] * 5]) == [(2, 0), (0, 0)]


@LATE
def test_a_dropout_across_a_boundary_is_no_rise(tmp_path: Path, late: str) -> None:
    readings = [*[50_000] * 4, *[0] * 7, *[50_002] * 4]
    assert results(tmp_path, f"every: 10s{late}", readings) == [
        (0, PARTIAL_QUALITY),
        (0, 0),
        (2, PARTIAL_QUALITY),
    ]


@LATE
@pytest.mark.parametrize(
    ("before", "after", "rises"),
    [
        ([50_000, 2**32 - 1], 50_002, (0, 2)),
        ([0, 2**31 - 1], 2, (0, 2)),
        ([50_000, 65_535], 50_002, (0, 2)),
        ([500.0, 65_535 * 0.1], 502.0, (0, 2)),
        ([50_000, 50_000 << 16], 50_002, (0, 2)),  # swapped words
        ([50_000, 0, 1], 50_002, (1, 1)),
        ([50_000, 20_000, 20_001, 20_002], 50_002, (20_002, -20_000)),
        ([80_000_000, 79_934_464], 80_000_002, (-65_536, 65_538)),
        ([0x04C4_FFFF, 0x04C4_0000], 0x04C5_0001, (-65_535, 65_537)),
        ([0x04C4_FFFF, 0x04C5_FFFF], 0x04C5_0001, (0, 2)),
        ([8e6, 8e6 - 6553.5], 8e6 + 2, (-6553.5, 6555.5)),
    ],
)
def test_neither_side_of_an_implausible_jump_is_good(
    tmp_path: Path, before: list[float], after: float, rises: tuple[float, float], late: str
) -> None:
    readings = [*[before[0]] * (5 - len(before)), *before, *[after] * 10]
    assert results(tmp_path, f"every: 10s{late}", readings) == [
        *[(rise, PARTIAL_QUALITY) for rise in rises],
        (0, 0),
    ]


@pytest.mark.parametrize(
    "readings",
    [
        [0, 0, 1, 5_000, 900_000],
        [0, 10**9, 2 * 10**9, 3 * 10**9, 4 * 10**9],
        [7, 7, 7, 7, 80_000],
        [100, 200, 300, 10_300, 20_300],
        [65_000, 65_400, 65_535, 65_900, 70_000],
        [100_000, 100_050, 99_990, 99_927, 100_020],
    ],
)
def test_ordinary_changes_are_good(tmp_path: Path, readings: list[int]) -> None:
    assert results(tmp_path, "every: 10s", readings) == [(readings[-1] - readings[0], 0)]


def test_a_counter_that_counts_past_its_level_before_a_reset_is_good(tmp_path: Path) -> None:
    readings = [100, 100, 0, 1, 2, 5, 40, 80, 101, 130]
    assert results(tmp_path, "every: 10s", readings) == [(2, PARTIAL_QUALITY), (128, 0)]


def test_a_sliding_window_undoes_a_restart_once(tmp_path: Path) -> None:
    actual = results(tmp_path, "over: 10s", [*[50_000] * 8, 0, 1, *[50_002] * 10])
    assert {value for value, _ in actual} == {0, 1, 2}
    assert actual[-1] == (0, 0)


def test_a_sliding_window_stays_right_after_many_dropouts(tmp_path: Path) -> None:
    readings = [reading for count in range(0, 240, 3) for reading in (50_000 + count, 0, 1)]
    actual = results(tmp_path, "over: 4m", readings)
    assert all(0 <= value <= 123 for value, _ in actual if value is not None)


def test_the_history_finds_a_drop_before_the_query() -> None:
    past = HistoryModel()
    for value in (50_000, 0, *range(1, 20), 50_020):
        past.put(FAN, (float(value),))
        past.wait(SECOND)
        past.restart(0)
    end_ns = past.clock.wall_ns()
    query: dict[str, Any] = {"from_ns": end_ns - SECOND, "to_ns": end_ns, "every_ns": SECOND}
    [span] = past.query(**query, functions=(FunctionCall("delta"),))
    assert isinstance(span, Bucket)
    assert (span.consumption.amount, span.consumption.doubt is not None) == (1, True)


def test_a_sliding_window_that_starts_in_a_dropout_shows_no_false_rise(tmp_path: Path) -> None:
    actual = results(tmp_path, "over: 10s", [*[50_000] * 8, 0, 0, *[50_002] * 10])
    assert {value for value, _ in actual} == {0, 2}
    assert actual[-1] == (0, 0)


@LATE
def test_rise_during_an_outage_counts_in_the_span_in_which_it_ends(tmp_path: Path, late: str) -> None:
    readings = [10, 10, 10, *[None] * 9, 110, 110, 110]
    actual = results(tmp_path, f"every: 10s{late}", readings)
    assert actual == [(0, PARTIAL_QUALITY), (None, BAD | COMM_LOST), (100, PARTIAL_QUALITY)]
    actual = results(tmp_path, f"every: 10s{late}", [10, 10, 10, None, None, *[110] * 5])
    assert actual == [(0, PARTIAL_QUALITY), (100, PARTIAL_QUALITY)], "the rise may be of the first span"
    actual = results(
        tmp_path, f"every: 10s{late}", [0, 0, 0, None, None, None, *[1] * 4], "starts(pump-1/on)"
    )
    assert actual == [(0, PARTIAL_QUALITY), (1, PARTIAL_QUALITY)]


@pytest.mark.parametrize("seed", range(60))
def test_the_state_does_not_depend_on_how_the_values_are_split(seed: int) -> None:
    dice, delta = random.Random(seed), FUNCTIONS["delta"]
    levels = [0, 0, 1, 5, 900, 1000, 1001, 65_500, 65_535, 10**9, 2**32 - 1]
    run_length = 1 + seed % 5
    values = [value for _ in range(30) for value in sorted(dice.choices(levels, k=run_length))][:30]
    cuts = [0, *sorted(dice.sample(range(1, 30), 12)), 30]
    states = [delta.of(values[start:end], Times(()), ()) for start, end in pairwise(cuts)]
    end = advance_all(Meter(values[0]), values[1:])
    for state in (
        delta.of(values, Times(()), ()),
        reduce(partial(join_states, delta), states),
        reduce(lambda newer, older: join_states(delta, older, newer), reversed(states)),
    ):
        assert unpack(state).meter == end


@pytest.mark.parametrize(
    ("name", "stored", "result"),
    [("delta", (100, 150, 50), 60), ("starts", (0, 0, 2), 3), ("first", (7,), 7)],
)
def test_states_of_the_previous_format_continue(name: str, stored: tuple[int, ...], result: int) -> None:
    function = FUNCTIONS[name]
    state = join_states(function, upgrade_state(function, stored), function.of((160,), Times((1.0,)), (160,)))
    assert function.result(state, 0) == result


def test_a_backfill_that_repeats_saved_readings_counts_them_once() -> None:
    delta = FUNCTIONS["delta"]
    saved, stored = (delta.of(values, Times(()), ()) for values in ((10, 200), (150, 200, 230)))
    assert delta.result(join_backfill(delta, saved, stored), 0) == 220
