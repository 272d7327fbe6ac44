"""Reduces the events that a source buffered during an outage to their last state."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from gateway.core.point import Value
from gateway.core.quality import COMM_LOST, NOT_YET_READ, STALE, Quality
from gateway.pipeline.bridges.active_route import ActiveRoute
from gateway.pipeline.bridges.route import TargetKind

CURRENT_NS: Final = 5_000_000_000  # a younger event is current
_PAUSE_NS: Final = 1_000_000_000  # a pause this long ends a backlog
_HOLD_NS_MAX: Final = 10_000_000_000  # ends the backlog of a source that never pauses
_UNREACHABLE: Final = COMM_LOST | NOT_YET_READ


class _Held(NamedTuple):
    value: Value
    quality: Quality
    first_ns: int
    last_ns: int


class Backlog:
    """Holds the newest past event of each route whose source has just connected. Times are monotonic."""

    def __init__(self, started_ns: int) -> None:
        self._started_ns: Final = started_ns
        self._held: Final[dict[ActiveRoute, _Held]] = {}
        # A backlog can follow a short pause, or the response to an interrogation.
        self._open_until_ns: dict[ActiveRoute, int] = {}

    def on_report(self, active: ActiveRoute, now_ns: int) -> None:
        """Expect a backlog if the source was unreachable or stale until this report. Call before `hold`."""
        if active.seen is None or active.seen[1] & (_UNREACHABLE | STALE):
            self._open_until_ns[active] = now_ns + _HOLD_NS_MAX

    def hold(
        self, active: ActiveRoute, value: Value, quality: Quality, *, age_ns: int | None, now_ns: int
    ) -> bool:
        """Keep an event and return True if it is from before the connection.

        `age_ns` is 0 for an event without a time, and None for a report that cannot count as current.
        """
        route, seen = active.route, active.seen
        can_be_past = route.has_true_events or route.has_buffered_inputs
        if quality & _UNREACHABLE or route.kind is TargetKind.SET_POINT or not can_be_past:
            return False
        # The previous process may have executed an event from before the start. The age of an event from
        # the future is unknown, because one of the clocks is wrong.
        is_current = age_ns is not None and abs(age_ns) < CURRENT_NS and age_ns <= now_ns - self._started_ns
        is_returning = seen is None or seen[1] & _UNREACHABLE
        if is_current and not (is_returning and route.sends_backlog_first):
            return False
        if not is_current and now_ns >= self._open_until_ns.get(active, now_ns):
            return False  # one of the clocks is wrong
        if age_ns is None or not 0 <= age_ns <= now_ns - self._started_ns:
            active.continue_first_backlog()
        earlier = self._held.get(active)
        active.replaced += earlier is not None
        self._held[active] = _Held(value, quality, now_ns if earlier is None else earlier.first_ns, now_ns)
        return True

    def discard(self, active: ActiveRoute) -> None:
        """Forget the route's past event, because it has a newer report or was removed."""
        self._held.pop(active, None)

    def pop_ended(self, now_ns: int | None) -> Iterator[tuple[ActiveRoute, Value, Quality]]:
        """Remove and yield the last state of each backlog that has ended. None ends them all."""
        if now_ns is not None:
            self._open_until_ns = {active: ns for active, ns in self._open_until_ns.items() if now_ns < ns}
        for active, held in list(self._held.items()):
            if now_ns is None or now_ns - held.last_ns >= _PAUSE_NS or now_ns - held.first_ns >= _HOLD_NS_MAX:
                del self._held[active]
                yield active, held.value, held.quality
