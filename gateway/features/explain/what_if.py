"""Computes what calculated tags would be if other tags had different values, without changing the gateway."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import INTERNAL_PREFIX, Layout, Value
from gateway.core.quality import BAD, NOT_YET_READ, Quality
from gateway.pipeline.flow.calculated.engine import Calculator
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.windows.plan import WindowPlan

ValueAndQuality: TypeAlias = tuple[Value, Quality]
_NEVER_READ: Final[ValueAndQuality] = (None, BAD | NOT_YET_READ)


class Change(msgspec.Struct, frozen=True):
    """The change of one calculated tag."""

    tag: str  # device/tag
    before: ValueAndQuality
    after: ValueAndQuality


class WhatIfResult(msgspec.Struct, frozen=True):
    """The result of a what-if calculation."""

    changes: tuple[Change, ...]
    unknown: tuple[str, ...]  # tags that would change unpredictably, since they depend on earlier values


def what_if(
    plan: VirtualPlan,
    now: Mapping[str, ValueAndQuality],
    overrides: Mapping[str, Value],
    windows: WindowPlan | None = None,
) -> WhatIfResult:
    """Return how the calculated tags would change if `overrides` replaced the current values in `now`.

    Both are keyed by device/tag. `windows` is the plan of the time-window tags.
    """
    inputs_after = dict(now) | {tag: (value, 0) for tag, value in overrides.items()}
    stateful = {point.shown.point.name for point in plan.points if point.is_stateful}
    before = _evaluate_tags(plan, now, {tag: now.get(tag, _NEVER_READ) for tag in stateful})
    forced = {point.shown.point.name for point in plan.points if point.shown.point.name in overrides}
    after = _evaluate_tags(
        plan, inputs_after, {tag: inputs_after.get(tag, _NEVER_READ) for tag in stateful | forced}
    )
    changed = {tag for tag in after if before[tag] != after[tag]} - stateful - forced
    needs = {point.shown.point.name: {source.tag for source in point.inputs} for point in plan.points}
    over_time = {} if windows is None else dict(_window_inputs(windows))
    needs |= over_time
    unknown = _unknown(needs, stateful | over_time.keys(), changed | overrides.keys(), set(overrides))
    within = {tag for inputs in over_time.values() for tag in inputs if tag.startswith(INTERNAL_PREFIX)}
    return WhatIfResult(
        tuple([Change(tag, before[tag], after[tag]) for tag in after if tag in changed - unknown - within]),
        tuple([tag for tag in needs if tag in unknown - within]),
    )


def _window_inputs(windows: WindowPlan) -> Iterator[tuple[str, set[str]]]:
    """Yield the name of each time-window tag with the names of its inputs."""
    for group in windows.groups:
        conditions = [] if group.condition is None else [group.condition]
        condition = {ref.layout.points[ref.column].name for ref in conditions}
        for point, tag in group.named_tags():
            yield point.name, {group.sources[tag.source].points[tag.column].name} | condition


def _unknown(
    needs: Mapping[str, set[str]], stateful: set[str], touched: set[str], overrides: set[str]
) -> set[str]:
    """Return the stateful tags that have a changed input, and all tags derived from them."""
    unknown = set[str]()
    fresh = {name for name in stateful - overrides if needs[name] & touched}
    while fresh:
        unknown |= fresh
        fresh = {name for name in needs.keys() - unknown - overrides if needs[name] & unknown}
    return unknown


def _evaluate_tags(
    plan: VirtualPlan, inputs: Mapping[str, ValueAndQuality], forced: Mapping[str, ValueAndQuality]
) -> dict[str, ValueAndQuality]:
    """Evaluate all calculated tags from `inputs`. The tags in `forced` keep their given values."""
    virtual = Calculator(plan, now_ns=0)
    virtual.force(forced)
    results = {point.shown.point.name: _NEVER_READ for point in plan.points}
    _collect(results, virtual.initial_values(0, 0))
    for layout in plan.read:
        _collect(results, virtual.read(_batch(layout, inputs)))
    _collect(results, virtual.stop_waiting(0, only_overdue=False))
    for scan_class in virtual.network.scan_classes.values():
        _collect(results, virtual.network.calculate(scan_class, Instant(0, 0)))
    return results


def _collect(results: dict[str, ValueAndQuality], batches: Iterable[Batch]) -> None:
    for batch in batches:
        results.update({point.name: (value, quality) for point, value, quality, _ in batch.rows()})


def _batch(layout: Layout, inputs: Mapping[str, ValueAndQuality]) -> Batch:
    values, qualities = zip(*[inputs.get(point.name, _NEVER_READ) for point in layout.points], strict=True)
    return Batch(layout=layout, values=values, quality=qualities, received_ns=0, monotonic_ns=0)
