"""A manual override holds until its end, and no longer ("Manual overrides" in docs/operate/operation.md)."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.oracle.transit import departure_s

SUBSTITUTE = 19_999
EXPIRY_S = 2.5  # ends are checked every second, and then stored


class Override(NamedTuple):
    action: str  # inhibit, block, substitute or release
    tag: str
    asked_s: float
    for_s: float


def _latest(timeline: Timeline, tag: str, from_s: float, to_s: float) -> Override | None:
    """Return the last request for a tag, if it was confirmed before a period and is the last one in it."""
    notes = [n for n in timeline.trace.noted("override") if n.data.tag == tag and n.data.asked_s < to_s]
    return notes[-1].data if notes and notes[-1].at_s <= from_s else None


def _must_hold(timeline: Timeline, override: Override, at_s: float) -> bool:
    gain_s = 0.0
    if timeline.run_at(at_s).from_s > override.asked_s:  # then only the clock tells the elapsed time
        clocks = timeline.clocks(override.asked_s, at_s)
        offsets = [c.offset_s for c in clocks if c.is_synchronised or override.action == "substitute"]
        gain_s = max((max(offsets[index:]) - offset for index, offset in enumerate(offsets)), default=0)
    return at_s + gain_s < override.asked_s + override.for_s


def _must_be_over(timeline: Timeline, override: Override, at_s: float) -> bool:
    due_s, run = at_s - EXPIRY_S, timeline.run_at(at_s)
    if override.action == "release":
        return True
    if due_s < run.from_s or timeline.faults("disk", due_s, at_s):  # the end is audited first
        return False
    clocks = timeline.clocks(override.asked_s, at_s)
    trusted = [clocks[0], *timeline.clocks(due_s, at_s), *(c for c in clocks if c.is_synchronised)]
    is_dated = all(clock.is_synchronised and not clock.offset_s for clock in trusted)
    return max(override.asked_s, -math.inf if is_dated else run.from_s) + override.for_s < due_s


def inhibited_outputs_stay(timeline: Timeline) -> Iterator[Violation]:
    """Nothing but the end of a pulse is sent to an inhibited or blocked output."""
    for at_s, _, _, write in timeline.trace.noted("output", "actuator"):
        override = _latest(timeline, write[0], departure_s(timeline, "actuator", at_s), at_s)
        is_guarded = override and override.action != "substitute" and _must_hold(timeline, override, at_s)
        if is_guarded and write != ("horn", 0):
            yield Violation("write to an inhibited output", f"{write} at {at_s:.3f} s despite {override}")


def overrides_last_as_ordered(timeline: Timeline) -> Iterator[Violation]:
    """The list of overrides and the tag's value show an override until its end."""
    for at_s, _, _, (listed, points) in timeline.trace.noted("overrides"):
        for tag, (value, quality) in points.items():
            if (override := _latest(timeline, tag, at_s, at_s)) is None:
                continue
            detail = f"at {at_s:.1f} s: {value}, {quality}, listed {listed}: {override}"
            shown = "block" if "blocked" in quality else "inhibit"
            shown = "substitute" if value == SUBSTITUTE and "substituted" in quality else shown
            if _must_hold(timeline, override, at_s) and (tag not in listed or shown != override.action):
                yield Violation("override ends early", detail)
            if _must_be_over(timeline, override, at_s) and (tag in listed or shown != "inhibit"):
                yield Violation("override outlasts its end", detail)


LAWS = (inhibited_outputs_stay, overrides_last_as_ordered)
