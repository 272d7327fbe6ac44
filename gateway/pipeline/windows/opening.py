"""The first value of a `so_far` figure, at the instant at which its span starts."""

from __future__ import annotations

from typing import Final

from gateway.core.aggregates.time_functions import Times, join_states
from gateway.core.point import Point, Value
from gateway.core.quality import BAD, LEVEL_MASK, NOT_YET_READ, Quality
from gateway.pipeline.windows.running import RunningTag, result

_INTEGRALS: Final = ("total", "hours")


def opening_result(
    running: RunningTag, point: Point, value: Value, quality: Quality
) -> tuple[Value, Quality]:
    """Return a tag's result from the input value that is in effect, without changing its state."""
    function, name = running.function, running.tag.function
    if running.spans is not None:
        return running.result(point)
    if function.needs_begins:  # one value has no trend
        return None, BAD | NOT_YET_READ
    state = running.combined_state()
    if not quality & LEVEL_MASK and value == value:
        times = Times((0.0 if name in _INTEGRALS else 1.0,))
        state = join_states(function, state, function.of((value,), times, ()))
    return result(
        running.tag, point, function, state, quality, is_whole=not running.is_partial and name != "stuck"
    )
