"""Tags over time: the mean of each quarter of an hour, the highest value of the last hour."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch, Cause
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN
from gateway.core.time_functions import FUNCTIONS, upgraded
from gateway.pipeline.flow.counters import Count
from gateway.pipeline.windows.group import LOOK_NS, SpanGroup
from gateway.pipeline.windows.interrupted import InterruptedSpan
from gateway.pipeline.windows.late import LateGroup
from gateway.pipeline.windows.missing import Missing, MissingTag
from gateway.pipeline.windows.plan import OF_READINGS, WindowGroup, WindowPlan
from gateway.pipeline.windows.reloading import PreviousSources, redefined_columns
from gateway.pipeline.windows.saved import Saved, SavedSpans, SpanResult, count_of, names_count, told_again
from gateway.pipeline.windows.scans import Source
from gateway.pipeline.windows.stored_arguments import derived_batches

CLOCK_STEP_NS: Final = NS_PER_S
Group: TypeAlias = SpanGroup | LateGroup


class TimeWindows:
    """Batches come in; what they say of spans comes out when these end. Pure."""

    def __init__(
        self,
        plan: WindowPlan,
        *,
        wall_ns: int,
        monotonic_ns: int,
        is_sure: bool = True,
        counts: Iterable[Count] = (),
        stopped_ns: int = 0,
    ) -> None:
        """`is_sure`: as for `due`. `counts`: of spans that a restart interrupted.

        `stopped_ns`: when the previous run last wrote to the journal, by the wall clock; 0 if unknown.
        """
        self.plan: Final = plan
        self._apart_ns = wall_ns - monotonic_ns
        self._is_sure = is_sure
        self._sources: Final[dict[Layout, Source]] = {}
        self._conditions: Final[dict[Layout, list[SpanGroup]]] = {}
        self._late: Final[dict[Layout, list[LateGroup]]] = {}
        self._groups: Final = [self._made(group, wall_ns, monotonic_ns) for group in plan.groups]
        self._sliding: Final = [
            one for one in self._groups if isinstance(one, SpanGroup) and one.plan.over_ns
        ]
        self._ready: Final[deque[Batch]] = deque()
        self._to_ask: Final[deque[Group | InterruptedSpan]] = (
            deque()
        )  # whose spans under way may miss their beginning
        self._completed: Final[deque[tuple[Group, int, Mapping[int, SpanResult]]]] = deque()
        self._due_ns = 0
        self._end_ns = 0  # of the first span that ends
        self._finished_ns = 0  # for `take_finished_ns`
        self._restore(SavedSpans(counts), wall_ns, monotonic_ns, stopped_ns)
        self._plan_next(wall_ns, monotonic_ns)

    def _made(self, plan: WindowGroup, wall_ns: int, monotonic_ns: int) -> Group:
        zone, of_spans, holds_ns = self.plan.zone, self.plan.of_spans, self.plan.holds_ns
        if plan.late_ns:
            late = LateGroup(
                plan,
                wall_ns=wall_ns,
                monotonic_ns=monotonic_ns,
                zone=zone,
                of_spans=of_spans,
                holds_ns=holds_ns,
            )
            for layout in plan.sources:
                self._late.setdefault(layout, []).append(late)
            return late
        group = SpanGroup(plan, wall_ns=wall_ns, monotonic_ns=monotonic_ns, zone=zone, of_spans=of_spans)
        if plan.condition is not None:
            self._conditions.setdefault(plan.condition.layout, []).append(group)
        for number, layout in enumerate(plan.sources):
            source = self._sources.get(layout)
            if source is None:
                source = self._sources[layout] = Source(
                    layout,
                    holds_ns.get(layout, 0),
                    apart_ns=self._apart_ns,
                    is_of_spans=layout in of_spans,
                    number=len(self._sources),
                )
            source.add(group.tags, [tag for tag in plan.tags if tag.source == number], number)
            group.sources.append(source)
        group.rest()
        return group

    # Over reloads and restarts

    def adopt(self, before: TimeWindows, monotonic_ns: int) -> None:
        """After a reload: what stays the same remembers."""
        self._ready.extend(before.due(monotonic_ns + before._apart_ns, monotonic_ns, is_sure=before._is_sure))
        self._adopt_sources(before, monotonic_ns)
        known = {
            (point.name, tag.text): (group, column)
            for group in before._groups
            for column, (point, tag) in enumerate(group.plan.named_tags())
        }
        for group in self._groups:
            columns: dict[int, int] = {}
            old: Group | None = None
            for column, (point, tag) in enumerate(group.plan.named_tags()):
                found = known.get((point.name, tag.text))
                if found is not None:
                    old, columns[column] = found
            if isinstance(group, SpanGroup):
                group.begin_among()
                if isinstance(old, SpanGroup):
                    group.adopt(old, columns)
            elif isinstance(old, LateGroup):
                group.adopt(old, columns)
            for column in columns.keys() & redefined_columns(group.plan, self.plan, before.plan):
                group.mark_partial(column)
            group.rest()
            if old is not None:
                old.rest()
        self._to_ask.extend(self._groups)
        self._is_sure = before._is_sure

    def _adopt_sources(self, before: TimeWindows, monotonic_ns: int) -> None:
        """Continue from the values read so far. Otherwise the next scan would count as the first one."""
        for source in before._sources.values():
            source.settle(monotonic_ns)
        replaced = [source for layout, source in before._sources.items() if layout not in self._sources]
        previous = PreviousSources(replaced, before.plan)
        for layout, source in self._sources.items():
            if layout in before._sources:
                source.adopt(before._sources[layout])
            else:
                source.adopt_columns(previous.origins(layout, self.plan))

    def counts(self, monotonic_ns: Callable[[], int]) -> Iterator[Count]:
        """Spans that are under way, for a restart: each as it is when it is taken."""
        named: dict[tuple[int, int], int] = {}
        for number, group in enumerate(self._groups):
            first_end_ns = self._end_ns - self._apart_ns  # what comes after it is of another span
            until_ns = min(monotonic_ns(), first_end_ns)
            for layout in group.plan.sources:
                if layout in self._sources:
                    self._sources[layout].settle(until_ns)
            resting = None
            if isinstance(group, SpanGroup):
                key = id(group.plan.tags), id(group.plan.layout.index)  # devices of a template share them
                if key not in named:
                    named[key] = number
                    yield names_count(number, group.names())
                resting = group.resting(until_ns, named[key])
            saved = count_of(group.plan.layout.device, number, resting or group.counts(until_ns))
            group.rest()
            yield saved

    def take_finished_ns(self) -> int:
        """Return the length of the longest `every` span that has ended since the last call, or 0."""
        finished_ns, self._finished_ns = self._finished_ns, 0
        return finished_ns

    def _note_finished(self, group: Group) -> None:
        if group.plan.every is not None:
            self._finished_ns = max(self._finished_ns, group.plan.every.about_s * NS_PER_S)

    def _restore(self, saved: SavedSpans, wall_ns: int, monotonic_ns: int, stopped_ns: int) -> None:
        for group in self._groups:
            plan, known = group.plan, saved.of_device(group.plan.layout.device)
            found = {
                column: msgspec.structs.replace(old, state=upgraded(FUNCTIONS[tag.function], old.state))
                for column, (point, tag) in enumerate(plan.named_tags())
                if (old := known.get((point.tag, tag.text))) is not None
            }
            recorded = []
            if stopped_ns > max([tag.until_ns for tag in found.values()], default=0):  # after a crash
                recorded = [
                    column
                    for column, tag in enumerate(plan.tags)
                    if tag.column in self.plan.recorded.get(plan.sources[tag.source], ())
                ]
            if recorded:
                self._complete(group, found, stopped_ns, wall_ns)
            told = group.restore(found, wall_ns, monotonic_ns, stopped_ns=stopped_ns, from_history=recorded)
            group.rest()
            if told is not None:
                told.time_quality = SPAN_START
                self._ready.append(told)

    def _complete(self, group: Group, saved: Mapping[int, Saved], stopped_ns: int, wall_ns: int) -> None:
        """Ask the history for the rest of the span in which the previous run ended, if that is over."""
        plan = group.plan
        if plan.every is not None and not plan.so_far:
            bounds_ns = plan.every.bounds_ns(stopped_ns, self.plan.zone)
            if bounds_ns[1] <= wall_ns:
                next_end_ns = group.end_ns

                def publish(results: Mapping[int, SpanResult]) -> None:
                    self._completed.append((group, next_end_ns, results))

                self._to_ask.append(InterruptedSpan(plan, bounds_ns, saved, publish))

    def _completed_batches(self, wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results that the history has completed. They do not replace those of a later span."""
        while self._completed:
            group, next_end_ns, results = self._completed.popleft()
            batch = told_again(group.plan.layout, results, wall_ns, monotonic_ns)
            assert batch is not None
            batch.cause = Cause.EVENT if group.end_ns == next_end_ns else Cause.HISTORY
            if batch.cause is Cause.EVENT:
                group.correct(results)
                self._note_finished(group)
            yield self._marked(batch)

    def _is_recorded(self, tag: MissingTag) -> bool:
        """Return whether the journal has all the values that the function of a tag depends on."""
        is_counted = tag.function in OF_READINGS and tag.source in self.plan.counted
        return tag.column in (self.plan.recorded_each_scan if is_counted else self.plan.recorded).get(
            tag.source, ()
        )

    def missing(self, rows_max: int) -> Sequence[Missing]:
        """What the history may know of spans under way: of some groups at a time, and each is said once.

        `rows_max`: about so many steps of points.
        """
        begun = {layout for layout, source in self._sources.items() if source.has_begun}
        if begun:
            self._to_ask.extend([one for one in self._groups if not begun.isdisjoint(one.plan.sources)])
            for layout in begun:
                self._sources[layout].has_begun = False
        self._to_ask.extend([one for late in self._late.values() for one in late if one.has_begun])
        found, rows = list[Missing](), 0
        while self._to_ask and rows < rows_max:
            group = self._to_ask.popleft()
            for one in group.missing():
                tags = [tag for tag in one.tags if self._is_recorded(tag)]
                if tags:
                    found.append(msgspec.structs.replace(one, tags=tags))
                    rows += len({(tag.source, tag.column) for tag in tags}) * one.steps
            group.rest()
        return found

    # What happens

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Note what was read; what ends with it."""
        for late in self._late.get(batch.layout, ()):
            late.take(batch)
        source = self._sources.get(batch.layout)
        if source is not None and source.is_of_spans:
            source.take_spans(batch)
        if batch.cause is Cause.HISTORY:  # it says nothing of now
            if source is not None and not source.is_of_spans:
                source.take_stored(batch)
            for derived in derived_batches(batch, self.plan.derived.get(batch.layout, ())):
                yield from self.after(derived)
            return
        for group in self._conditions.get(batch.layout, ()):
            for made in group.follow(batch):
                yield self._marked(made)
        if source is not None and not source.is_of_spans:
            source.take(batch)

    def deadline_ns(self) -> int:
        """When `due` has something to do, by the monotonic clock."""
        return self._due_ns

    def due(self, wall_ns: int, monotonic_ns: int, *, is_sure: bool = True) -> Iterator[Batch]:
        """What is to be told now. Take each before the next is made: one may be made of another.

        `is_sure`: the clock on the wall follows a reference.
        """
        if abs(wall_ns - monotonic_ns - self._apart_ns) > CLOCK_STEP_NS:
            for group in self._groups:
                for made in group.clock_was_set(wall_ns, monotonic_ns):
                    self._note_finished(group)
                    yield self._marked(made)
                group.rest()
        self._apart_ns, self._is_sure = wall_ns - monotonic_ns, is_sure
        for source in self._sources.values():
            source.apart_ns = self._apart_ns
        while self._ready:
            yield self._ready.popleft()
        while self._groups and (next_one := min(self._groups, key=_next)).next_ns <= wall_ns:
            if next_one.end_ns <= wall_ns:
                self._note_finished(next_one)
            batch_or_none = next_one.due(wall_ns, monotonic_ns)
            next_one.rest()
            if batch_or_none is not None:
                yield self._marked(batch_or_none)
        yield from self._completed_batches(wall_ns, monotonic_ns)
        for sliding in self._sliding:
            if sliding.has_early_result and (early := sliding.early_batch(wall_ns, monotonic_ns)) is not None:
                yield early
        self._plan_next(wall_ns, monotonic_ns)

    def _marked(self, batch: Batch) -> Batch:
        """The journal corrects beginnings that our clock could not be trusted with."""
        if batch.source_time_ns is not None:
            batch.time_quality = (
                SPAN_START if self._is_sure else SPAN_START | UNCERTAIN | CLOCK_NOT_SYNCHRONISED
            )
        return batch

    def _plan_next(self, wall_ns: int, monotonic_ns: int) -> None:
        self._end_ns = min([group.end_ns for group in self._groups], default=wall_ns)
        wait_ns = min([group.next_ns - wall_ns for group in self._groups], default=LOOK_NS)
        self._due_ns = monotonic_ns + min(max(wait_ns, 0), LOOK_NS)


def _next(group: Group) -> int:
    return group.next_ns
