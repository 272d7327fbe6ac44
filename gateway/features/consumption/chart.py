"""Lays out the bar chart of the Consumption page. Positions are percentages of the plot."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.features.consumption.model import Figure, Row, Span, Table
from gateway.features.consumption.texts import figure_text, group_digits, period_title, prefixed_unit

COLOURS: Final = 8  # in console.css; the last one is for all further meters
_TICKS_MAX: Final = 5
_LINK_DATE_LENGTHS: Final = {"month": 7, "day": 10}


class Block(NamedTuple):
    """A rectangle of a bar."""

    top: float
    height: float
    colour: int = 0
    is_estimate: bool = False


class Bar(NamedTuple):
    """One step of the period."""

    label: str
    text: str  # its period and amounts in full
    date: str  # of the shorter period that it opens, if any
    state: str  # of its figure, or `future`
    blocks: list[Block]
    previous: Block | None


class Chart(NamedTuple):
    """The bars of one or several meters, beside those of the previous period."""

    unit: str
    ticks: list[tuple[float, str]]
    zero: float
    bars: list[Bar]
    legend: list[str]  # by colour


def lay_out(table: Table, rows: Sequence[Row], total: Row, earlier: Sequence[Figure]) -> Chart:
    """Stack the steps of `rows`, whose sum is `total`. `earlier` are the previous period's steps."""
    if len(rows) > COLOURS:  # the largest consumers get their own colours
        rows = sorted(rows, key=lambda row: -abs(row.current.consumption or 0))
    stacks = [_stack([row.steps[index] for row in rows]) for index in range(len(total.steps))]
    before = [figure.consumption for figure in earlier[: len(table.steps)]]
    ends = [0.0, *filter(None, before), *(end for stack in stacks for _, end, _, _ in stack)]
    ticks = _ticks(min(ends), max(ends))
    unit, divisor = prefixed_unit(max(map(abs, ticks)), total.unit)

    def position(value: float) -> float:
        return round(100 * (ticks[-1] - value) / (ticks[-1] - ticks[0]), 3)

    def block(start: float, end: float, colour: int, is_estimate: bool) -> Block:  # noqa: FBT001
        height = round(abs(position(start) - position(end)), 3)
        return Block(position(max(start, end)), height, colour, is_estimate)

    bars = []
    for index, step in enumerate(table.steps):
        figure = total.steps[index] if index < len(stacks) else None
        previous = earlier[index] if index < len(before) and before[index] is not None else None
        bars.append(
            Bar(
                label=_label(table, step),
                text=_describe(table, step, figure, previous, total.unit),
                date=step.from_[: _LINK_DATE_LENGTHS.get(table.step, 0)] if figure else "",
                state="future" if figure is None else figure.state,
                blocks=[block(*part) for part in stacks[index]] if figure else [],
                previous=None
                if previous is None
                else block(0, previous.consumption or 0, 0, previous.state == "estimate"),
            )
        )
    names = [row.description or row.tag for row in rows]
    legend = names if len(names) <= COLOURS else [*names[: COLOURS - 1], f"{len(names) - COLOURS + 1} others"]
    labels = [(position(tick), group_digits(f"{tick / divisor:.12g}")) for tick in ticks]
    return Chart(unit, labels, position(0), bars, legend)


def _stack(figures: Sequence[Figure]) -> list[tuple[float, float, int, bool]]:
    """Return the start, end, colour and estimate flag of each part. Negative parts hang below zero."""
    groups = [*([figure] for figure in figures[: COLOURS - 1]), figures[COLOURS - 1 :]]
    parts, levels = [], {True: 0.0, False: 0.0}
    for colour, group in enumerate(groups):
        if amount := sum([figure.consumption or 0 for figure in group]):
            start = levels[amount > 0]
            levels[amount > 0] += amount
            parts.append((start, start + amount, colour, any(item.state != "exact" for item in group)))
    return parts


def _ticks(low: float, high: float) -> list[float]:
    """Return round values that cover a range which includes zero."""
    if high - low < 1e-9:
        return [0.0, 1.0]
    rough = (high - low) / _TICKS_MAX
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10, 20) if factor * power >= rough)
    return [number * step for number in range(math.floor(low / step), math.ceil(high / step) + 1)]


def _label(table: Table, step: Span) -> str:
    if table.step == "month":
        return period_title(step.from_[:7])[:3]
    return step.from_[8:10].lstrip("0") if table.step == "day" else step.from_[11:13]


def step_title(table: Table, step: Span) -> str:
    """Return the name of a step, such as `24 December 2026` or `08:00 to 09:00`."""
    if table.step == "hour":
        return f"{step.from_[11:16]} to {step.to[11:16]}"
    return period_title(step.from_[: _LINK_DATE_LENGTHS[table.step]])


def _describe(table: Table, step: Span, figure: Figure | None, previous: Figure | None, unit: str) -> str:
    text = step_title(table, step)
    if figure is not None:
        amount = "no figure" if figure.consumption is None else f"{figure_text(figure, unit)} {unit}".strip()
        text += f": {amount}" + (f" ({figure.reason})" if figure.reason else "")
    if previous is not None:
        text += f". Previous {table.period}: {figure_text(previous, unit)} {unit}".rstrip()
    return text
