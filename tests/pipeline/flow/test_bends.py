"""Corners: as few as there are, and never further from the truth than the deadband."""

from __future__ import annotations

import itertools
import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch, Kind
from gateway.core.point import ValueType
from gateway.core.quality import BAD
from gateway.pipeline.flow.bends import BendReporter
from gateway.pipeline.flow.report import ReportOn, ReportPolicy
from tests.pipeline.flow.series_rig import S, layout, reported, scan


def test_of_a_triangle_its_corners_go():
    rows = [(abs((second + 10) % 20 - 10),) for second in range(50)]
    corners = [(0, 0), (10, 10), (20, 0), (30, 10), (40, 0)]
    assert reported(layout(0.1), rows) == [(at, "t0", value) for at, value in corners]


def test_of_a_step_both_ends_go_and_of_what_stands_still_nothing():
    rows = [(0,)] * 10 + [(5,)] * 10
    assert reported(layout(0), rows) == [(0, "t0", 0), (9, "t0", 0), (10, "t0", 5)]


@given(
    st.lists(st.floats(-100, 100, allow_nan=False), min_size=2, max_size=200),
    st.floats(0, 20),
)
def test_lines_between_what_is_sent_are_within_the_deadband(steps, band):
    values, value = [], 0.0
    for step in steps:
        value += step
        values.append(value)
    sent = [(at, value) for at, _tag, value in reported(layout(band), [(value,) for value in values])]
    for (begin, first), (end, last) in itertools.pairwise(sent):
        for at in range(begin, end + 1):
            line = first + (last - first) * (at - begin) / (end - begin)
            assert abs(line - values[at]) <= band + 1e-6


def test_a_slow_wave_needs_a_tenth_of_its_values():
    rows = [(math.sin(second / 100) * 50,) for second in range(10_000)]
    assert len(reported(layout(0.5), rows)) < 400


def test_a_change_of_quality_goes_at_once_behind_the_corner_before_it():
    where = layout(0.1)
    rows = [(0,), (1,), (2,), scan(where, 3, None, quality=BAD), scan(where, 4, None, quality=BAD), (5,)]
    assert reported(where, rows) == [(0, "t0", 0), (2, "t0", 2), (3, "t0", None), (5, "t0", 5)]


def test_switches_go_as_they_change():
    rows = [(False,), (True,), (True,), (False,)]
    where = layout(0, kind=ValueType.BOOL)
    assert reported(where, rows) == [(0, "t0", False), (1, "t0", True), (3, "t0", False)]


def test_heartbeats_show_the_value_of_now():
    rows = [(second, 7) for second in range(25)]
    sent = reported(layout(0.1, 0.1), rows, heartbeat_ns=10 * S)
    assert [(at, tag) for at, tag, _ in sent] == [
        (0, "t0"), (0, "t1"), (10, "t0"), (10, "t1"), (20, "t0"), (20, "t1"),
    ]  # fmt: skip
    assert sent[2] == (10, "t0", 10)


def test_events_go_as_they_are():
    where = layout(5)
    reporter = BendReporter(where, policy=ReportPolicy(on=ReportOn.BEND))
    event = Batch(layout=where, values=(1,), columns=(0,), received_ns=0, kind=Kind.EVENT)
    assert reporter.offer(event, 0) is not None


def test_a_part_of_a_layout():
    where = layout(0.1, 0.1, 0.1)
    reporter = BendReporter(where, policy=ReportPolicy(on=ReportOn.BEND), columns=(2, 0))
    out = [reporter.offer(scan(where, at, at, 0, -abs(at - 5)), at * S) for at in range(10)]
    assert out[0].columns == (2, 0)
    assert [one.columns for one in out[1:] if one] == [(2,)]


@pytest.mark.parametrize("spared", [False, True])
def test_while_spared_it_sends_changes_at_most_so_often(spared):
    where = layout(0.1)
    reporter = BendReporter(where, policy=ReportPolicy(on=ReportOn.BEND))
    if spared:
        reporter.spare(10 * S, 0)
    sent = [at for at in range(100) if reporter.offer(scan(where, at, at % 2), at * S)]
    assert len(sent) <= 11 if spared else len(sent) > 90
    reporter.spare(0, 100 * S)
    assert reporter.offer(scan(where, 100, 1), 100 * S) or not spared
