"""Behaviour shared by all groups of window tags.

The kinds are `CalendarGroup` (`every`), `SlidingGroup` (`over`), `ConditionGroup` (`while`) and `LateGroup`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping
from datetime import tzinfo
from operator import attrgetter
from typing import Final, Self

from gateway.core.aggregates.time_functions import (
    State,
)
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.windows.missing import BackfillRequest
from gateway.pipeline.windows.past_state import Past
from gateway.pipeline.windows.plan import WindowGroup
from gateway.pipeline.windows.saved import NEVER_NS, SavedTag, has_ended
from gateway.pipeline.windows.snapshot import Resumption, SharedTag
from gateway.pipeline.windows.span_results import SpanResults

CLOCK_CHECK_NS: Final = 10 * NS_PER_S  # longest interval between checks for a clock change
_NO_COLUMNS: Final[frozenset[int]] = frozenset()


class Group(ABC):
    """The tags of a device that share spans. Times are wall-clock times unless marked as monotonic."""

    def __init__(self, plan: WindowGroup, *, clock_offset_ns: int, zone: tzinfo) -> None:
        """`clock_offset_ns` is the wall clock minus the monotonic clock."""
        self.plan: Final = plan
        self.results: Final = SpanResults(plan)
        self.clock_offset_ns = clock_offset_ns
        self.start_ns = self.end_ns = NEVER_NS  # of the current span
        self.next_ns = NEVER_NS  # when `due` must be called
        self._zone: Final = zone
        self._covered_ns = 0  # the latest time that the span reached before a clock step or a restart
        self._followed: frozenset[int] = (
            _NO_COLUMNS  # they have a partner's state, which a backfill would double
        )

    @abstractmethod
    def due(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the results that are due, and advance the span. Call it at `next_ns` or later."""

    @abstractmethod
    def clock_was_set(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:
        """Continue or end the current span after a clock step. It is then partial."""

    @abstractmethod
    def mark_partial(self, column: int) -> None:
        """Mark the current span of one tag as partial."""

    @abstractmethod
    def change_inputs(self, columns: Collection[int], wall_ns: int) -> None:
        """Continue the spans of tags whose inputs have changed, as partial and without a counter's step."""

    @abstractmethod
    def missing(self) -> Iterator[BackfillRequest]:
        """Yield each time range that is missing before the tags' first values, once."""

    def aggregate_until(self, monotonic_ns: int) -> None:  # noqa: B027 - not every group buffers values
        """Add the buffered values up to a time to the tags."""

    def pack(self) -> None:  # noqa: B027 - not every group can
        """Pack the tags to save memory until they are needed again."""

    # State

    @abstractmethod
    def snapshot(self, monotonic_ns: int) -> dict[int, SharedTag]:
        """Return the state of the tags, which must have been aggregated up to this time."""

    def resume(self, tags: Mapping[int, SharedTag], at: Resumption) -> None:
        """Continue from a snapshot: each tag's state replaces what it has counted so far.

        A takeover continues the current span. Otherwise the saved span is opened again unless it is known to
        have been published, and is due at once if it has ended in the meantime. The last result is shown
        again unless the previous run may have published a later one.
        """
        if not tags:
            return
        if at.cause is Cause.TAKEOVER:
            self._followed = self._followed.union(tags)
        else:
            # A tag that is not committed with its group may be of an earlier span.
            first = max([tag.saved for tag in tags.values()], key=attrgetter("until_ns"))
            saved = {at: tag.saved for at, tag in tags.items() if tag.saved.start_ns == first.start_ns}
            is_superseded = has_ended(first, self.plan.every, self._zone, min(at.stopped_ns, at.wall_ns))
            if not (is_superseded or (at.is_behind and self.plan.has_unscheduled_results)):
                self.results.correct(
                    {column: tag.told for column, tag in saved.items() if tag.told is not None}
                )
            self._resume_span(first, saved, at)
        for column, tag in tags.items():
            self._resume_tag(column, tag, at)

    @abstractmethod
    def _resume_span(self, first: SavedTag, saved: Mapping[int, SavedTag], at: Resumption) -> None:
        """Decide which span is current. All `saved` tags are of the same span as the `first`."""

    @abstractmethod
    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        """Give one tag its state, or only the level of its counter if that state is of another span."""

    def _saved_tag(
        self, key: StateKey, column: int, state: State, *, now_ns: int, spans_until_ns: int
    ) -> SavedTag:
        return SavedTag.of(
            key,
            start_ns=self.start_ns,
            until_ns=max(self._covered_ns, now_ns),
            spans_until_ns=spans_until_ns,
            state=state,
            told=self.results.of(column),
        )

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """Carry over unchanged tags after a reload. `columns` maps new columns to those in `old`.

        Unlike a snapshot, this passes on single values and steps, so that the tags do not notice.
        """
        self._covered_ns = old._covered_ns
        self._followed = frozenset(column for column, before in columns.items() if before in old._followed)
        results = {column: old.results.of(before) for column, before in columns.items()}
        self.results.correct({column: result for column, result in results.items() if result is not None})

    # The past that a window still uses, which only a pair exchanges

    def lacks_past(self, _column: int) -> bool:
        """Return whether the past of a tag has a gap that the partner's may not have."""
        return False

    def past(self, _column: int, key: StateKey) -> Past:
        """Return the past of a tag."""
        return Past(key)

    def follow_past(self, column: int, past: Past) -> None:  # noqa: B027 - most groups have none
        """Fill the gaps of a tag from the partner's past."""
