"""Tags with the same spans: when these begin and end, and what is told of them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from datetime import tzinfo
from functools import partial
from typing import Final

from gateway.core.batch import Batch, Cause, Kind, all_columns
from gateway.core.clock import NS_PER_S
from gateway.core.compact_values import compact
from gateway.core.point import Layout
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.core.time_functions import carried
from gateway.pipeline.windows.missing import Known, Missing, MissingTag
from gateway.pipeline.windows.plan import SO_FAR_NS, WindowGroup
from gateway.pipeline.windows.resting import RunningTags
from gateway.pipeline.windows.running import LongRunningTag, RunningTag, running_tag
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    LastSpan,
    Names,
    Resting,
    Saved,
    SpanResult,
    interrupted_start,
    last_results,
    told_again,
    told_together,
)
from gateway.pipeline.windows.scans import Source

LOOK_NS: Final = 10 * NS_PER_S  # at the latest then it is seen that the clock was set


class SpanGroup:
    """By `every`, `over` or `while`. Times that are not said to be monotonic are the wall's."""

    def __init__(
        self,
        plan: WindowGroup,
        *,
        wall_ns: int,
        monotonic_ns: int,
        zone: tzinfo,
        of_spans: Mapping[Layout, float],
    ) -> None:
        """`of_spans`: as in `WindowPlan`."""
        self.plan: Final = plan
        self._zone: Final = zone
        self.apart_ns = wall_ns - monotonic_ns
        self._slides: Final = max(1, plan.over_ns // plan.step_ns) if plan.over_ns else 0
        made = [
            running_tag(tag, slides=self._slides, span_s=of_spans.get(plan.sources[tag.source], 0.0))
            for tag in plan.tags
        ]
        self.tags: Final = RunningTags(plan.tags, made)
        self.sources: list[Source] = []
        self.start_ns = self.end_ns = self.next_ns = NEVER_NS
        self._told: dict[int, SpanResult] = {}  # by column: what another run, or configuration, told last
        self._last: LastSpan | None = None  # what was told last since
        self.has_early_result = False  # `over`: there is something to publish before the next step
        self._is_true: bool | None = None  # `while`; None: not known
        self._from_history: Collection[int] = ()  # columns whose next span continues from the history
        if plan.condition is None:
            self.begin(wall_ns)
            for running in self.running:
                running.is_partial = running.spans is not None and wall_ns > self.start_ns

    @property
    def running(self) -> list[RunningTag]:
        """By column of the layout."""
        return self.tags.awake

    def rest(self) -> None:
        """Nobody needs its tags for now."""
        for source in self.sources:
            source.rest()

    # Spans by the clock

    def begin(self, wall_ns: int, *, is_partial: bool = False) -> None:
        """The span that a moment is in."""
        plan = self.plan
        if plan.every is not None:
            self.start_ns, self.end_ns = plan.every.bounds_ns(wall_ns, self._zone)
        elif plan.over_ns:
            self.start_ns = wall_ns // plan.step_ns * plan.step_ns
            self.end_ns = self.start_ns + plan.step_ns
        else:
            self.start_ns, self.end_ns = wall_ns, NEVER_NS
        self.next_ns = self._next_ns(wall_ns)
        begins_ns = self.start_ns - self.apart_ns - plan.over_ns
        for running in self.running:
            if not plan.over_ns:
                running.begin(begins_ns, is_partial=is_partial)
                if plan.condition is not None and running.quality & LEVEL_MASK:
                    running.before = None  # what happened during the outage may be of no span
                continue
            running.begins_ns = begins_ns
            if running.spans is not None:
                running.spans.forget(self.end_ns - plan.over_ns)
        for column in self._from_history:
            self.running[column].before = None
        self._from_history = ()

    def _next_ns(self, wall_ns: int) -> int:
        """When something is told again."""
        so_far_ns = wall_ns // SO_FAR_NS * SO_FAR_NS + SO_FAR_NS if self.plan.so_far else NEVER_NS
        return min(self.end_ns, so_far_ns)

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch:
        """At `next_ns` or later."""
        at_ns = self.next_ns
        self._settle(at_ns - self.apart_ns)
        for running in self.running:
            running.slide(at_ns - self.apart_ns)
        is_finished = at_ns >= self.end_ns
        made = self._batch(wall_ns, monotonic_ns, is_finished=is_finished)
        if is_finished:
            has_slept = wall_ns - at_ns > LOOK_NS  # then nobody knows what was meanwhile
            self.begin(wall_ns if has_slept else at_ns, is_partial=has_slept)
        else:
            self.next_ns = self._next_ns(at_ns)
        return made

    def _settle(self, monotonic_ns: int) -> None:
        for source in self.sources:
            source.settle(monotonic_ns)

    def clock_was_set(self, wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """It ends a span, and neither part is whole."""
        self._settle(monotonic_ns)
        is_open = self.start_ns != NEVER_NS
        for running in self.running:
            running.is_partial = True
        has_begun = monotonic_ns > self.start_ns - self.apart_ns
        if is_open and has_begun and not self.plan.over_ns:
            yield self._batch(wall_ns, monotonic_ns, is_finished=True)
        self.apart_ns = wall_ns - monotonic_ns
        if is_open:
            self.begin(wall_ns, is_partial=True)
        if self.plan.every is not None:
            self.start_ns = wall_ns  # else both parts could have the same time
        for running in self.running:
            if isinstance(running, LongRunningTag):
                running.spans_until_ns = -1
            if running.function.needs_begins:
                running.begin_anew()

    # Spans by a condition

    def follow(self, batch: Batch) -> Iterator[Batch]:
        """What `while` says is new."""
        place = self.plan.condition
        assert place is not None
        for row, column in enumerate(range(len(batch.values)) if batch.columns is None else batch.columns):
            if column == place.column:
                quality = batch.quality[row] if isinstance(batch.quality, tuple) else batch.quality
                is_true = None if of_value(quality) & LEVEL_MASK else bool(batch.values[row])
                yield from self._turn(batch, self._happened_ns(batch, row), is_true=is_true)

    def _happened_ns(self, batch: Batch, row: int) -> int:
        """By the monotonic clock."""
        times = batch.source_time_ns
        time_ns = times[row] if isinstance(times, tuple) else times
        if time_ns is None or batch.columns is None:
            return batch.monotonic_ns
        return min(time_ns - self.apart_ns, batch.monotonic_ns)

    def _turn(self, batch: Batch, at_ns: int, *, is_true: bool | None) -> Iterator[Batch]:
        before, self._is_true = self._is_true, is_true
        is_open = self.start_ns != NEVER_NS
        if is_true is None:  # it may end meanwhile
            for running in self.running:
                running.is_partial = True
        elif is_true and not is_open:
            self._settle(at_ns)
            self.begin(at_ns + self.apart_ns, is_partial=before is None)
        elif is_open and not is_true:
            self._settle(at_ns)
            yield self._batch(batch.received_ns, batch.monotonic_ns, is_finished=True)
            self.start_ns = self.end_ns = self.next_ns = NEVER_NS

    # What is missing

    def missing(self) -> Iterator[Missing]:
        """What was before the first values; each is said once."""
        plan, firsts = self.plan, self.tags.take_firsts()
        for (to_ns, unknown_from_ns), places in firsts.items() if plan.condition is None else ():
            from_ns, step_ns, span_ns = unknown_from_ns or self.start_ns, 0, self.start_ns
            if plan.over_ns:
                step_ns = plan.step_ns
                from_ns = span_ns = (to_ns // step_ns + 1) * step_ns - self._slides * step_ns
            if from_ns < to_ns:
                tags = [(place, plan.tags[place]) for place in places]
                yield Missing(
                    [MissingTag(place, plan.sources[tag.source], tag.column, tag.function)
                     for place, tag in tags],
                    from_ns=from_ns,
                    to_ns=to_ns,
                    step_ns=step_ns,
                    span_ns=span_ns,
                    put=partial(self._fill, self.start_ns, from_ns, to_ns, step_ns),
                )  # fmt: skip

    def _fill(
        self, start_ns: int, from_ns: int, to_ns: int, step_ns: int, found: Mapping[int, Known]
    ) -> None:
        if self.plan.every is not None and start_ns != self.start_ns:
            return  # that span has ended meanwhile
        step_ns = step_ns or to_ns - from_ns
        lengths = [min(step_ns, to_ns - at_ns) for at_ns in range(from_ns, to_ns, step_ns)]
        for place, known in found.items():
            are_whole = [one >= length for one, length in zip(known.known_ns, lengths, strict=True)]
            self.running[place].fill(known.states, are_whole)
        self.has_early_result = bool(self.plan.over_ns)
        self.rest()

    # What is told

    def early_batch(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the values of `over` without waiting for its next step, or None if there are none."""
        made = self._batch(wall_ns, monotonic_ns, is_finished=False, is_early=True)
        return None if all(value is None for value in made.values) else made

    def _batch(self, wall_ns: int, monotonic_ns: int, *, is_finished: bool, is_early: bool = False) -> Batch:
        """A finished span is an event, dated at its beginning; what is under way is a scan like others."""
        points = self.plan.layout.points
        self.has_early_result = False
        result_of = RunningTag.early_result if is_early else RunningTag.result
        results = [result_of(running, point) for running, point in zip(self.running, points, strict=True)]
        quality = tuple([quality for _, quality in results])
        is_event = is_finished and self.plan.is_of_spans
        made = Batch(
            layout=self.plan.layout,
            values=tuple([value for value, _ in results]),
            quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
            received_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            columns=all_columns(len(results)) if is_event else None,
            kind=Kind.EVENT if is_event else Kind.SCAN,
            cause=Cause.EVENT if is_event else Cause.CYCLIC,
            source_time_ns=self.start_ns if is_event else None,
        )
        if is_event:
            self._told, self._last = {}, LastSpan(self.start_ns, compact(made.values), made.quality)
        return made

    def correct(self, results: Mapping[int, SpanResult]) -> None:
        """Replace results of the last finished span, by column, in what is saved for a restart."""
        last = {column: self._told_of(column) for column in range(len(self.plan.tags))}
        self._told, self._last = {column: told for column, told in last.items() if told is not None}, None
        self._told |= results

    def _told_of(self, column: int) -> SpanResult | None:
        return self._told.get(column) if self._last is None else self._last.told(column)

    # Over reloads and restarts

    def begin_among(self) -> None:
        """After a reload: what the sources know already is where new tags begin."""
        for running in self.running if self.plan.condition is None else ():
            for source in self.sources:
                if source.layout is self.plan.sources[running.tag.source] and source.rows:
                    from_ns = source.rows[0].from_ns
                    running.is_known_from(from_ns, from_ns + self.apart_ns)

    def adopt(self, old: SpanGroup, columns: Mapping[int, int]) -> None:
        """After a reload: tags that stay the same, by column here and there."""
        if self.plan.condition is not None:
            self.start_ns, self.end_ns, self._is_true = old.start_ns, old.end_ns, old._is_true
            self.next_ns = self._next_ns(self.next_ns) if self.next_ns != NEVER_NS else old.next_ns
        elif self.plan.every is not None and self.end_ns != old.end_ns:
            return
        self.start_ns = old.start_ns
        if self.plan.over_ns:  # a new layout has no values yet
            self.has_early_result = old.has_early_result or self.plan.layout is not old.plan.layout
        for column, before in columns.items():
            running, other = self.running[column], old.running[before]
            running.begins_ns = other.begins_ns
            running.adopt(other)
            if (told := old._told_of(before)) is not None:
                self._told[column] = told

    def mark_partial(self, column: int) -> None:
        """Mark the span under way of one tag as partial."""
        self.running[column].is_partial = True

    def names(self) -> Names:
        """For `resting`."""
        tags = self.plan.tags
        texts, functions = [tag.text for tag in tags], [tag.function for tag in tags]
        return Names(tuple(self.plan.layout.index), texts, functions)

    def resting(self, monotonic_ns: int, names: int) -> Resting | None:
        """As `counts`, without waking anybody; None where somebody is awake."""
        packed = self.tags.packed()
        if packed is None:
            return None
        return Resting(
            names=names,
            start_ns=self.start_ns,
            until_ns=monotonic_ns + self.apart_ns,
            befores=packed[0],
            states=packed[1],
            told=told_together(self._last, self._told, len(self.plan.tags)),
        )

    def counts(self, monotonic_ns: int) -> Iterator[Saved]:
        """What is to be kept; everything up to this time is settled."""
        if self.plan.over_ns:
            return
        for column, running in enumerate(self.running):
            until_ns = running.spans_until_ns if running.spans is None else running.spans.until_ns
            yield Saved(
                tag=self.plan.layout.points[column].tag,
                text=running.tag.text,
                start_ns=self.start_ns,
                until_ns=monotonic_ns + self.apart_ns,
                spans_until_ns=max(until_ns, running.spans_until_ns),
                state=running.whole_state(),
                told=self._told_of(column),
            )

    def restore(
        self,
        found: Mapping[int, Saved],
        wall_ns: int,
        monotonic_ns: int,
        *,
        stopped_ns: int,
        from_history: Collection[int],
    ) -> Batch | None:
        """Continue from the saved tags, by column, and return their last results.

        A span that has ended meanwhile is due at once. `stopped_ns`: as for `interrupted_start`.
        `from_history`: columns of which the history knows more than was saved.
        """
        self._told = last_results(found, self.plan.every, self._zone, stopped_ns=min(stopped_ns, wall_ns))
        if self.plan.condition is not None and found:
            start_ns = next(iter(found.values())).start_ns
            if start_ns != NEVER_NS:
                self.begin(start_ns, is_partial=True)
        saved_ns = interrupted_start(
            found, self.plan.every, self._zone, stopped_ns=stopped_ns, wall_ns=wall_ns
        )
        if saved_ns is not None and saved_ns != self.start_ns:
            if saved_ns > self.start_ns or not self.plan.so_far:
                self.begin(saved_ns, is_partial=True)
                self.start_ns = saved_ns
                self._from_history = from_history if self.end_ns <= wall_ns else ()
            else:
                for column in found.keys() - from_history:
                    running = self.running[column]
                    if running.spans is None:
                        running.before = carried(running.function, found[column].state, is_stale=True)
        for column, saved in found.items():
            running = self.running[column]
            if isinstance(running, LongRunningTag):
                running.spans_until_ns = saved.spans_until_ns
            if saved.start_ns == self.start_ns != NEVER_NS:
                running.before, running.unknown_from_ns = saved.state, saved.until_ns
                running.known_from_ns = monotonic_ns  # at the earliest: the span may end without a value
                running.is_partial = running.spans is not None
        return None if self.plan.so_far else told_again(self.plan.layout, self._told, wall_ns, monotonic_ns)
