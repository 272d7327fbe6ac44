"""Decides what becomes of a running shift, day or month when the clock is set, or is wrong after a boot."""

from __future__ import annotations

from datetime import tzinfo
from typing import Final

from gateway.core.aggregates.time_functions import Function, State, forget_level
from gateway.core.aggregates.time_spans import Every
from gateway.core.clock import NS_PER_S
from gateway.pipeline.windows.saved import NEVER_NS, SavedTag, has_ended
from gateway.pipeline.windows.snapshot import Resumption

SHORT_SPAN_S: Final = 3600  # a clock step splits spans up to this length
_SET_BACK_NS_MAX: Final = 3600 * NS_PER_S  # a synchronised clock that is further behind starts another span
_UNSET_BEFORE_NS: Final = 1_577_836_800 * NS_PER_S  # 2020-01-01: an earlier date is never right
_TREND_STEP_SHARE: Final = 1000  # a step within this fraction of the span hardly changes a fitted line


def is_long(every: Every | None) -> bool:
    """Return whether spans of this length continue across a clock step."""
    return every is not None and every.nominal_s > SHORT_SPAN_S


def continued_end_ns(
    every: Every, zone: tzinfo, *, start_ns: int, left_ns: int, wall_ns: int, is_synchronised: bool
) -> int | None:
    """Return the end of a running span by a clock that now shows `wall_ns`, or None if the span is over.

    If a doubtful clock is far behind, the span lasts for the time that it had left, so that a clock that is
    never set does not keep it open for years.
    """
    if not is_long(every):
        return None
    first_ns, end_ns = every.bounds_ns(start_ns, zone)
    if wall_ns >= first_ns - _SET_BACK_NS_MAX:
        return end_ns if wall_ns < end_ns else None
    return None if is_synchronised and wall_ns >= _UNSET_BEFORE_NS else wall_ns + max(left_ns, 0)


def is_interrupted(saved: SavedTag, every: Every, zone: tzinfo, at: Resumption) -> bool:
    """Return whether a saved span has begun, and the previous run did not live to publish its result."""
    return saved.start_ns <= at.wall_ns and not has_ended(saved, every, zone, at.stopped_ns)


def span_ahead(saved: SavedTag, every: Every, zone: tzinfo, at: Resumption) -> tuple[int, int] | None:
    """Return the start and end of a saved span that continues although the clock is before its start."""
    if not at.wall_ns < saved.start_ns < NEVER_NS:
        return None
    left_ns = every.bounds_ns(saved.start_ns, zone)[1] - max(saved.until_ns, at.stopped_ns)
    end_ns = continued_end_ns(
        every,
        zone,
        start_ns=saved.start_ns,
        left_ns=left_ns,
        wall_ns=at.wall_ns,
        is_synchronised=at.is_synchronised,
    )
    return None if end_ns is None or left_ns <= 0 else (saved.start_ns, end_ns)


def saved_level(function: Function, column: int, saved: SavedTag, at: Resumption) -> State:
    """Return the state with which a counter starts a span other than its saved one.

    If its history goes far beyond the save, the clock may have been behind. The saved reading can then be
    newer than the backfill, which would look like a dropout.
    """
    is_misdated = column in at.from_history and at.stopped_ns - saved.until_ns > _SET_BACK_NS_MAX
    return None if is_misdated else forget_level(function, saved.state)


def survives_step(function: Function, every: Every, step_ns: int) -> bool:
    """Return whether a function's state is still valid after a step. That of a trend contains times."""
    return not function.needs_begins or abs(step_ns) * _TREND_STEP_SHARE <= every.nominal_s * NS_PER_S
