"""What calculated tags would be if others had other values. Nothing is written, and no gateway is changed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import INNER, Layout, Value
from gateway.core.quality import BAD, NOT_YET_READ, Quality
from gateway.pipeline.flow.virtual import VirtualTags
from gateway.pipeline.flow.virtual_plan import VirtualPlan
from gateway.pipeline.windows.plan import WindowPlan

Shown: TypeAlias = tuple[Value, Quality]
_NEVER_READ: Final[Shown] = (None, BAD | NOT_YET_READ)
_AT_LAST_NS: Final = 1 << 62  # then every scan class has been due


class Change(msgspec.Struct, frozen=True):
    """One calculated tag."""

    tag: str  # device/tag
    before: Shown
    after: Shown


class WhatIf(msgspec.Struct, frozen=True):
    """What would change."""

    changes: tuple[Change, ...]
    unknown: tuple[str, ...]  # tags that would change, but depend on earlier values: nobody can say how


def what_if(
    plan: VirtualPlan,
    now: Mapping[str, Shown],
    given: Mapping[str, Value],
    windows: WindowPlan | None = None,
) -> WhatIf:
    """`now` and `given` by device/tag; `given` takes the place of what is now. `windows`: tags over time."""
    known = dict(now) | {tag: (value, 0) for tag, value in given.items()}
    lasting = {one.shown.point.name for one in plan.points if one.remembers}
    before = _calculated(plan, now, {tag: now.get(tag, _NEVER_READ) for tag in lasting})
    held = {one.shown.point.name for one in plan.points if one.shown.point.name in given}
    after = _calculated(plan, known, {tag: known.get(tag, _NEVER_READ) for tag in lasting | held})
    changed = {tag for tag in after if before[tag] != after[tag]} - lasting - held
    needs = {one.shown.point.name: {made_of.tag for made_of in one.inputs} for one in plan.points}
    over_time = {} if windows is None else dict(_made_of(windows))
    needs |= over_time
    unknown = _unknown(needs, lasting | over_time.keys(), changed | given.keys(), set(given))
    within = {tag for inputs in over_time.values() for tag in inputs if tag.startswith(INNER)}
    return WhatIf(
        tuple([Change(tag, before[tag], after[tag]) for tag in after if tag in changed - unknown - within]),
        tuple([tag for tag in needs if tag in unknown - within]),
    )


def _made_of(windows: WindowPlan) -> Iterator[tuple[str, set[str]]]:
    """Each tag over time, and what it is made of."""
    for group in windows.groups:
        places = [] if group.condition is None else [group.condition]
        condition = {place.layout.points[place.column].name for place in places}
        for point, tag in group.named_tags():
            yield point.name, {group.sources[tag.source].points[tag.column].name} | condition


def _unknown(
    needs: Mapping[str, set[str]], lasting: set[str], touched: set[str], given: set[str]
) -> set[str]:
    """Tags that depend on earlier values, if what they need is touched, and all that is made of them."""
    unknown = set[str]()
    fresh = {name for name in lasting - given if needs[name] & touched}
    while fresh:
        unknown |= fresh
        fresh = {name for name in needs.keys() - unknown - given if needs[name] & unknown}
    return unknown


def _calculated(plan: VirtualPlan, shown: Mapping[str, Shown], held: Mapping[str, Shown]) -> dict[str, Shown]:
    """All calculated tags, made of these values; `held` stay as they are."""
    virtual = VirtualTags(plan, now_ns=0)
    virtual.force(held)
    found = {one.shown.point.name: _NEVER_READ for one in plan.points}
    _note(found, virtual.begin(0, 0))
    for layout in plan.read:
        _note(found, virtual.after(_batch(layout, shown)))
    _note(found, virtual.due(0, _AT_LAST_NS))
    return found


def _note(found: dict[str, Shown], batches: Iterable[Batch]) -> None:
    for batch in batches:
        found.update({point.name: (value, quality) for point, value, quality, _ in batch.rows()})


def _batch(layout: Layout, shown: Mapping[str, Shown]) -> Batch:
    values, qualities = zip(*[shown.get(point.name, _NEVER_READ) for point in layout.points], strict=True)
    return Batch(layout=layout, values=values, quality=qualities, received_ns=0, monotonic_ns=0)
