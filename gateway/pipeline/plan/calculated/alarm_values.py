"""Finds the values that a calculated tag shows despite a bad input, because they raise an alarm."""

from __future__ import annotations

import math

from msgspec.structs import replace

from gateway.config.keys.alarms import TagAlarm
from gateway.core.point import Point
from gateway.pipeline.flow.calculated.virtual_plan import AlarmValues, VirtualPoint


def with_alarm_values(point: VirtualPoint, values: AlarmValues) -> VirtualPoint:
    """Set the `alarm` of a tag that is a plain function of its inputs, or a latch."""
    # A test of quality or a vote has its own rule for bad inputs.
    if point.rule is not None or (point.is_stateful and not point.is_latch) or values == AlarmValues():
        return point
    return replace(point, alarm=values)


def alarm_values(alarm: TagAlarm | None, point: Point) -> AlarmValues:
    """Return the values that raise the alarm of a tag."""
    if alarm is None:
        return AlarmValues()
    limits = dict(alarm.limits())
    states, bits = alarm.states(point)
    return AlarmValues(
        above=min((limits[name].limit for name in limits if name.startswith("high")), default=math.inf),
        below=max((limits[name].limit for name in limits if name.startswith("low")), default=-math.inf),
        states=states,
        bits=bits,
    )


def argument_values(function: str, window: AlarmValues, *, uses_bound: bool) -> AlarmValues:
    """Return the values of a window's argument that contribute to the window's alarm.

    `uses_bound` is true if a tag behind the argument can show a bound. Otherwise an average gets none,
    because it would consist of only the times at which the known inputs were beyond the limit.
    """
    is_wanted = uses_bound or window.above < math.inf
    match function:
        case "hours" if is_wanted:
            return AlarmValues(states=(True,))
        case "total" if is_wanted:
            return AlarmValues(above=0)
        case "share" if uses_bound:
            return AlarmValues(states=(True, False))
        case "mean" | "percentile" | "min" | "max" if uses_bound:
            return AlarmValues(above=window.above, below=window.below)
        case "max":
            return AlarmValues(above=window.above)
        case "min":
            return AlarmValues(below=window.below)
        case _:
            return AlarmValues()
