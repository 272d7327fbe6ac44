"""Comparing scans with the ranges in which no alarm changes is equivalent to evaluating every value."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from gateway.core.alarms import AlarmState
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST, UNCERTAIN
from gateway.features.alarms.evaluation.alarm import AlarmSpec, ClockReading, Limit, Rate, State
from gateway.features.alarms.evaluation.layout_alarms import LayoutAlarms, reading_at
from gateway.features.alarms.evaluation.register import AlarmRegister

S = 1_000_000_000
LOST = BAD | COMM_LOST
COUNT = 3
LAYOUT = Layout(
    device="d",
    scan="s",
    points=[Point(device="d", tag=f"t{number}", type=ValueType.INT) for number in range(COUNT)],
)


def specs(column: int, on_delay_ns: int = 0) -> list[AlarmSpec]:
    checks: dict[str, Limit | State | Rate] = {
        "high_high": Limit(at=8, clears_at=7, is_above=True),
        "high": Limit(at=6, clears_at=4, is_above=True),
        "low": Limit(at=2, clears_at=3, is_above=False),
    }
    if column == 1:
        checks = {"high": Limit(at=8, clears_at=7, is_above=True), "state": State(values=(5,))}
    if column == 2:
        checks = {"rate": Rate(limit=3, over_ns=3 * S), "state": State(bits=4)}
    return [
        AlarmSpec(source=f"d/t{column}", condition=name, check=check, on_delay_ns=on_delay_ns * (2 - column))
        for name, check in checks.items()
    ]


class LayoutRig:
    def __init__(self, on_delay_ns: int) -> None:
        self.changes: list[tuple[str, bool, Any, int]] = []
        self.register = AlarmRegister(self._on_change)
        specs_by_column = [specs(column, on_delay_ns) for column in range(COUNT)]
        self.register.set(
            [spec for column_specs in specs_by_column for spec in column_specs], ClockReading(0, 0)
        )
        alarms = [[self.register.get(spec.name) for spec in column_specs] for column_specs in specs_by_column]
        self.layout = LayoutAlarms(self.register, range(COUNT), alarms)

    def _on_change(self, state: AlarmState, _before: AlarmState) -> None:
        self.changes.append((state.name, state.is_active, state.value, state.quality))


class ReferenceRig(LayoutRig):
    """The reference implementation, which evaluates every value of every scan."""

    def process(self, batch: Batch, now: ClockReading) -> None:
        columns = batch.columns or range(COUNT)
        for row, column in enumerate(columns):
            self.layout._evaluate(column, reading_at(batch, row), now)


VALUES = st.integers(0, 10)
QUALITIES = st.sampled_from([0, 0, 0, UNCERTAIN, LOST])
SCAN = st.tuples(*[st.tuples(VALUES, QUALITIES)] * COUNT).map(lambda cells: ("scan", cells))
EVENT = st.tuples(st.integers(0, COUNT - 1), VALUES, QUALITIES).map(lambda cell: ("event", cell))


@given(st.lists(st.one_of(SCAN, SCAN, EVENT), max_size=25), st.sampled_from([0, S]))
def test_range_comparison_matches_evaluating_every_value(steps: list[Any], on_delay_ns: int) -> None:
    quick, slow = LayoutRig(on_delay_ns), ReferenceRig(on_delay_ns)
    for number, (kind, payload) in enumerate(steps, 1):
        now = ClockReading(number * S, number * S)
        if kind == "scan":
            cells, columns = payload, None
        else:
            cells, columns = [payload[1:]], (payload[0],)
        qualities = tuple(quality for _, quality in cells)
        batch = Batch(
            layout=LAYOUT,
            values=tuple(None if quality & BAD else value for value, quality in cells),
            quality=qualities if len(set(qualities)) > 1 else qualities[0],
            columns=columns,
            kind=BatchKind.SCAN if kind == "scan" else BatchKind.EVENT,
            cause=BatchCause.CYCLIC,
            received_ns=now.wall_ns,
        )
        quick.register.due(now)
        slow.register.due(now)
        quick.layout.process(batch, lambda now=now: now)
        slow.process(batch, now)
        assert quick.changes == slow.changes


def test_string_state_alarm_tolerates_values_of_other_types() -> None:
    changes: list[AlarmState] = []
    register = AlarmRegister(lambda state, _: changes.append(state))
    spec = AlarmSpec(source="d/t", condition="state", check=State(values=("fault", "")))
    register.set([spec], ClockReading(0, 0))
    layout = LayoutAlarms(register, [0], [[register.get(spec.name)]])
    for number, value in enumerate(["ok", "fault", "ok", 5, "fault", float("nan"), float("nan"), None, ""]):
        batch = Batch(layout=LAYOUT, values=(value,), received_ns=0, quality=LOST if value is None else 0)
        layout.process(batch, lambda number=number: ClockReading(number, number))
    assert len(changes) == 5  # consecutive bad values are reported once
    assert [(change.value, change.is_active) for change in changes[:4]] == [
        ("fault", True), ("ok", False), ("fault", True), ("fault", True)
    ]  # fmt: skip


def test_rate_alarm_clears_when_the_value_is_steady_for_its_window() -> None:
    changes: list[AlarmState] = []
    register = AlarmRegister(lambda state, _: changes.append(state))
    spec = AlarmSpec(source="d/t", condition="rate", check=Rate(limit=5, over_ns=60 * S))
    register.set([spec], ClockReading(0, 0))
    layout = LayoutAlarms(register, [0], [[register.get(spec.name)]])

    def event(value: float, seconds: int) -> None:
        batch = Batch(layout=LAYOUT, values=(value,), received_ns=0, kind=BatchKind.EVENT, columns=(0,))
        layout.process(batch, lambda: ClockReading(seconds * S, seconds * S))

    for second in range(0, 120, 10):
        event(second * 0.05, second)  # 3 per minute
    assert changes == []
    event(12.0, 120)
    assert [change.is_active for change in changes] == [True]
    for second in range(121, 200):
        layout.each_second(ClockReading(second * S, second * S))
    assert [change.is_active for change in changes] == [True, False]
    assert 179 * S <= changes[1].changed_ns <= 182 * S


def test_slow_change_during_an_outage_raises_no_rate_alarm() -> None:
    """A tank cools by 20 °C during a one-hour connection loss."""
    register = AlarmRegister(lambda _state, _before: None)
    spec = AlarmSpec(source="d/t", condition="rate", check=Rate(limit=5, over_ns=60 * S))
    register.set([spec], ClockReading(0, 0))
    alarms = LayoutAlarms(register, (0,), [[register.get(spec.name)]])
    for at_s, value, quality in ((0, 80, 0), (10, None, LOST), (3600, 60, 0), (3610, 60, 0)):
        now = ClockReading(at_s * S, at_s * S)
        batch = Batch(layout=LAYOUT, values=(value, 0, 0), received_ns=now.wall_ns, quality=quality)
        alarms.process(batch, lambda now=now: now)
        assert not register.get(spec.name).state.is_active
    now = ClockReading(3620 * S, 3620 * S)
    alarms.process(Batch(layout=LAYOUT, values=(66, 0, 0), received_ns=now.wall_ns), lambda: now)
    assert register.get(spec.name).state.is_active
