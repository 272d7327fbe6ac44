"""Tags that no device has: calculated from others whenever one of those is read, or with a scan class.

A batch makes each tag that depends on it be calculated once, however many of its values are in it. What comes
out is a batch like any other: shown, judged, journaled and published.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Value
from gateway.core.quality import BAD, INVALID, NOT_YET_READ, STALE, UNCERTAIN, Quality, of_value, worst
from gateway.pipeline.flow.counters import Count, start_of, what
from gateway.pipeline.flow.expressions import CLASSES
from gateway.pipeline.flow.image import Image, stale_after_ns
from gateway.pipeline.flow.virtual_memory import Memory, Sample
from gateway.pipeline.flow.virtual_parts import CalculatedTag, CombinedTags, ResultBlock, Steps, UpdateContext
from gateway.pipeline.flow.virtual_plan import Source, VirtualPlan

if TYPE_CHECKING:
    from gateway.pipeline.flow.detectors import DetectorAtWork

NEVER_READ: Final = BAD | NOT_YET_READ
LOOK_EVERY_NS: Final = 1_000_000_000  # for values that nobody reads any more
IN_TRANSIT_NS: Final = 1_000_000_000  # how long an event may be on its way without counting as late
TOGETHER_SHARE: Final = 4  # tags are calculated alone where less than a quarter of them may have changed
_STALE: Final = UNCERTAIN | STALE


class VirtualTags:
    """Remembers what its tags are made from. Pure: batches come in, batches come out."""

    def __init__(self, plan: VirtualPlan, *, now_ns: int, counts: Iterable[Count] = ()) -> None:
        """`now_ns`: the monotonic time from which scan classes count. `counts`: of before a restart."""
        self._counts = {one.tag: one for one in counts if "/" in one.tag}  # others are not of single tags
        self.plan: Final = plan
        self._place: dict[str, int] = {}
        names = [one.tag for point in plan.points for one in point.inputs]
        for name in (*names, *(point.shown.point.name for point in plan.points)):
            self._place.setdefault(name, len(self._place))
        count = len(self._place)
        self._values: list[Value] = [None] * count
        self._quality: list[Quality] = [NEVER_READ] * count
        self._source_ns: list[int | None] = [None] * count
        self._our_time_ns = [0] * count  # of results that are dated by our clock; else 0
        self._time_quality: list[Quality] = [0] * count
        self._has_times = False  # whether any device ever gave one
        self._classes: dict[int, type | tuple[type, ...]] = {}  # of what devices give
        self._forced: dict[int, tuple[Value, Quality]] = {}
        self._true: dict[int, tuple[Value, Quality]] = {}  # what these would be
        self._set_anew: set[int] = set()  # what `force` changed and nothing followed yet
        self._steps: dict[Source, Steps] = {}
        self._blocks: list[ResultBlock] = []
        self._tags = [
            CalculatedTag(
                point, self._place[point.shown.point.name], tuple([self._place[i.tag] for i in point.inputs])
            )
            for point in plan.points
        ]
        for tag in self._tags:
            kept = self._counts.get(tag.point.shown.point.name) if tag.detector is not None else None
            if kept is not None and tag.detector is not None and kept.of == what(tag.point):
                tag.detector.restore(str(kept.value))
        self._detectors = [(tag, tag.detector) for tag in self._tags if tag.detector is not None]
        self._arrange()
        self._due_ns: dict[str, int] = {
            source: _next_ns(now_ns, plan.every_ns[source])
            for source in self._steps
            if isinstance(source, str)
        }
        self._look_ns = now_ns + LOOK_EVERY_NS

    def _arrange(self) -> None:
        for layout in self.plan.read:
            picks = [(column, self._place[point.name]) for column, point in enumerate(layout.points)
                     if point.name in self._place]  # fmt: skip
            self._steps[layout] = Steps(picks)
            for column, place in picks:
                self._classes[place] = CLASSES.get(layout.points[column].type, ())
        for tag in self._tags:
            for source in tag.point.sources:
                self._steps.setdefault(source, Steps(())).tags.append(tag)
        sources = {tag.point.shown.point.name: tag.point.sources for tag in self._tags}
        for layout in self.plan.layouts:
            block = ResultBlock(layout, tuple([self._place[point.name] for point in layout.points]))
            self._blocks.append(block)
            for source in sources[layout.points[0].name]:
                self._steps[source].blocks.append(block)
        self._arrange_accumulators()
        for steps in self._steps.values():
            alone = [tag for tag in steps.tags if tag.is_plain and self._classes.keys() >= set(tag.slots)]
            steps.put_together(alone)

    def _arrange_accumulators(self) -> None:
        """Register each accumulator that has a scan class with the other sources that change its inputs."""
        waiting = [tag for tag in self._tags if tag.has_scanned_dt and "prev" in tag.point.names]
        if not waiting:
            return
        sources: dict[int, Collection[Source]] = {tag.place: tag.point.sources for tag in self._tags}
        for layout in self.plan.read:
            sources.update(dict.fromkeys(self._steps[layout].picks.values(), (layout,)))
        for tag in waiting:
            for source in {one for slot in tag.slots for one in sources.get(slot, ())} - tag.point.sources:
                self._steps[source].waiting.append(tag)

    def counts(self) -> list[Count]:
        """What tags with a `prev` of their own say, to be kept; of those without a value yet as it was.

        And what detectors have learned.
        """
        found: list[Count] = []
        for tag in self._tags:
            name = tag.point.shown.point.name
            if tag.detector is not None:
                found.append(Count(name, what(tag.point), tag.detector.kept()))
            if "prev" in tag.point.names:
                of = what(tag.point)
                value = start_of(tag.point, self._counts) if tag.memory is None else tag.memory.result
                if isinstance(value, bool | int | float | str):
                    found.append(Count(name, of, value))
        return found

    def adopt(self, other: VirtualTags | None, image: Image) -> None:
        """After a reload: what is known of the tags, and what stays the same remembers."""
        for layout in self.plan.read:
            steps = self._steps[layout]
            for reading in image.snapshot(layout).view().readings():
                place = self._place.get(reading.point.name)
                if place is not None:
                    self._values[place], self._quality[place] = reading.value, of_value(reading.quality)
                    self._source_ns[place] = reading.source_time_ns
                    self._has_times |= reading.source_time_ns is not None
                    steps.monotonic_ns = max(steps.monotonic_ns, reading.monotonic_ns)
        if other is not None:
            self._remember(other)

    def _remember(self, other: VirtualTags) -> None:
        self._counts = {one.tag: one for one in other.counts()} | self._counts
        known = {tag.point.shown.point.name: tag for tag in other._tags}
        for tag in self._tags:
            before = known.get(tag.point.shown.point.name)
            if before is not None and what(before.point) == what(tag.point):
                tag.remember(before)
                self._values[tag.place] = other._values[before.place]
                self._quality[tag.place] = other._quality[before.place]
                if before.place in other._forced:
                    self._forced[tag.place] = other._forced[before.place]
                    self._true[tag.place] = other._true[before.place]

        blocks = {block.layout: block for block in other._blocks}
        for block in self._blocks:
            if block.layout in blocks:
                block.is_known = blocks[block.layout].is_known

    def begin(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """After `adopt`: what can be said at once of tags that are new, or stand among others now."""
        moment = UpdateContext(received_ns, monotonic_ns)
        for tag in self._tags:
            if tag.is_new and tag.is_fixed:
                self._renew((tag,), set(), moment)
        for block in self._blocks:
            if not block.is_known and (batch := self._batch(block, set(), moment)) is not None:
                yield batch

    def force(self, values: Mapping[str, tuple[Value, Quality]]) -> None:
        """Calculated tags, by device/tag, that people set: others are made from these values.

        The tags themselves go on in the batches: whoever shows them puts the values in place. `follow` says
        what changes with it.
        """
        true, self._forced, self._true = self._true, {}, {}
        for tag in self._tags:
            shown = (self._values[tag.place], self._quality[tag.place])
            now = true.get(tag.place, shown)
            forced = values.get(tag.point.shown.point.name)
            if forced is not None:
                self._forced[tag.place], self._true[tag.place] = forced, now
            self._values[tag.place], self._quality[tag.place] = forced or now
            tag.is_new = True
            if shown != (forced or now):
                self._set_anew.add(tag.place)

    def follow(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """After `force`: what is made of the tags that show something else now."""
        set_anew, self._set_anew = self._set_anew, set()
        if set_anew:
            moment = UpdateContext(received_ns, monotonic_ns, Cause.EVENT, Kind.EVENT)
            yield from self._propagate(set(set_anew), moment, unreported=set_anew)

    def _propagate(
        self, changed: set[int], moment: UpdateContext, *, unreported: Collection[int] = ()
    ) -> Iterator[Batch]:
        """Recalculate the tags that depend on `changed`, and yield all changes as events."""
        for tag in self._tags:
            if not (tag.is_timed or changed.isdisjoint(tag.slots)):
                if self._has_times:
                    self._date(tag)
                self._renew((tag,), changed, moment)
            elif tag.has_scanned_dt and "prev" in tag.point.names and not changed.isdisjoint(tag.slots):
                tag.advance(self._values, self._quality, moment)
        reported = changed.difference(unreported)
        for block in self._blocks:
            if (batch := self._batch(block, reported, moment)) is not None:
                yield batch

    # What happens

    def after(self, batch: Batch) -> Iterator[Batch]:
        """What changes with a batch, which is whole now: the results it brings about."""
        steps = self._steps.get(batch.layout)
        if steps is None:
            return
        steps.monotonic_ns, steps.is_stale = batch.monotonic_ns, False
        moment = UpdateContext(batch.received_ns, batch.monotonic_ns, batch.cause, batch.kind)
        if batch.source_time_ns is not None:
            self._has_times = True
        if batch.columns is None:
            changed = set() if _is_same(steps.latest, batch) else self._take(batch, steps.picks.items())
            steps.latest = batch
            yield from self._calculate(steps, changed, moment)
            return
        steps.latest = None
        rows: list[tuple[int, int]] = []
        seen: set[int] = set()
        for row, column in enumerate(batch.columns):
            place = steps.picks.get(column)
            if place is None:
                continue
            if place in seen:  # the next event of the same point: what comes of this one must not be skipped
                yield from self._calculate(steps, self._take(batch, rows), moment)
                rows, seen = [], set()
            rows.append((row, place))
            seen.add(place)
        if rows:
            yield from self._calculate(steps, self._take(batch, rows), moment)

    def due(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Scan classes whose time has come, and tags whose values grew old: to be called at `deadline_ns`."""
        moment = UpdateContext(received_ns, monotonic_ns)
        for name, due_ns in self._due_ns.items():
            if due_ns <= monotonic_ns:
                self._due_ns[name] = _next_ns(monotonic_ns, self.plan.every_ns[name])
                yield from self._calculate(self._steps[name], set(), moment)
        if monotonic_ns >= self._look_ns:
            self._look_ns = monotonic_ns + LOOK_EVERY_NS
            for layout in self.plan.read:
                every_ns, steps = self.plan.every_ns.get(layout.scan), self._steps[layout]
                if every_ns is None or steps.is_stale or not steps.monotonic_ns:
                    continue
                if monotonic_ns - steps.monotonic_ns > stale_after_ns(every_ns):
                    steps.is_stale, steps.latest = True, None
                    yield from self._calculate(steps, self._age(steps.picks.values()), moment)
            yield from self._repeat_held(received_ns, monotonic_ns)

    def _repeat_held(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Let time pass for the detectors of devices that report only changes."""
        changed: set[int] = set()
        for tag, detector in self._detectors:
            judged = detector.repeat(received_ns, monotonic_ns)
            if judged is None:
                continue
            score, quality = judged
            result = (None, quality) if score is None else tag.point.shown.fitted(score, quality)
            self._store(tag, *result, changed)
            if tag.place in changed:  # the device has no timestamp for this result
                self._source_ns[tag.place], self._time_quality[tag.place] = None, 0
                self._our_time_ns[tag.place] = received_ns
        if changed:
            moment = UpdateContext(received_ns, monotonic_ns, Cause.EVENT, Kind.EVENT)
            yield from self._propagate(changed, moment)

    def deadline_ns(self) -> int:
        """When `due` has something to do, by the monotonic clock."""
        return min([self._look_ns, *self._due_ns.values()])

    # Inside

    def _take(self, batch: Batch, rows: Iterable[tuple[int, int]]) -> set[int]:
        """Note (row, place) of a batch; the places where value or quality are new."""
        values, quality, sources, doubts = (
            self._values,
            batch.quality,
            batch.source_time_ns,
            batch.time_quality,
        )
        changed = set()
        for row, place in rows:
            value = batch.values[row]
            own = of_value(quality[row] if isinstance(quality, tuple) else quality)
            if value != values[place] or own != self._quality[place]:
                if not own & BAD and not isinstance(value, self._classes[place]):
                    value, own = None, worst(own, BAD | INVALID)
                values[place], self._quality[place] = value, own
                changed.add(place)
            if self._has_times:
                self._source_ns[place] = sources[row] if isinstance(sources, tuple) else sources
                self._time_quality[place] = doubts[row] if isinstance(doubts, tuple) else doubts
        return changed

    def _age(self, places: Collection[int]) -> set[int]:
        fresh = {place for place in places if not self._quality[place] & BAD}
        for place in fresh:
            self._quality[place] = worst(self._quality[place], _STALE)
        return fresh

    def _calculate(self, steps: Steps, changed: set[int], moment: UpdateContext) -> Iterator[Batch]:
        tags = steps.tags
        if steps.quick is not None and self._calculate_together(steps.quick, changed):
            tags = steps.rest
        if self._has_times:
            for tag in steps.tags:
                self._date(tag)
        self._renew(tags, changed, moment)
        for tag in steps.waiting:
            if not changed.isdisjoint(tag.slots):
                tag.advance(self._values, self._quality, moment)
        if self._has_times:
            for tag in steps.tags:
                is_ours = self._source_ns[tag.place] is None and not self._quality[tag.place] & BAD
                self._our_time_ns[tag.place] = moment.received_ns if is_ours else 0
        for block in steps.blocks:
            batch = self._batch(block, changed, moment)
            if batch is not None:
                yield batch

    def _renew(self, tags: Iterable[CalculatedTag], changed: set[int], moment: UpdateContext) -> None:
        """Calculate those that may be different now; `changed` grows with those that are."""
        values, qualities = self._values, self._quality
        for tag in tags:
            # A detector must not count an unchanged value again because another point had an event.
            is_settled = tag.is_fixed or (
                tag.detector is not None and tag.detector.is_held and moment.is_held
            )
            if is_settled and not tag.is_new and changed.isdisjoint(tag.slots):
                continue
            value, quality = self._result(tag, moment)
            tag.is_new = False
            if tag.place in self._forced:
                self._store(tag, value, quality, changed)
            elif value != values[tag.place] or quality != qualities[tag.place]:  # `_store`, without the call
                values[tag.place], qualities[tag.place] = value, quality
                changed.add(tag.place)

    def _store(self, tag: CalculatedTag, value: Value, quality: Quality, changed: set[int]) -> None:
        """Store a result, and add its place to `changed` if it differs from the last one."""
        if tag.place in self._forced:
            if self._true.get(tag.place) != (value, quality):
                self._true[tag.place] = value, quality
                changed.add(tag.place)
            value, quality = self._forced[tag.place]
        if value != self._values[tag.place] or quality != self._quality[tag.place]:
            self._values[tag.place], self._quality[tag.place] = value, quality
            changed.add(tag.place)

    def _calculate_together(self, quick: CombinedTags, changed: set[int]) -> bool:
        """Whether that was possible, and worth it."""
        values, qualities = self._values, self._quality
        if len(changed) * TOGETHER_SHARE < len(quick.tags) or self._forced:
            return False
        if any([qualities[slot] for slot in quick.inputs]):  # noqa: C419 - a generator costs twice as much
            return False
        made = quick.all.results(values)
        if made is None:
            return False
        for tag, place, value in zip(quick.tags, quick.places, made, strict=True):
            tag.is_new = False
            if value != values[place] or qualities[place]:
                values[place], qualities[place] = value, 0
                changed.add(place)
        return True

    def _date(self, tag: CalculatedTag) -> None:
        """The newest of the devices' times, where each of its tags has one: none is made up."""
        times = [None if slot in self._forced else self._source_ns[slot] for slot in tag.slots]
        known = [time for time in times if time is not None]
        newest_ns = max(known) if known and len(known) == len(times) else None
        if tag.has_scanned_dt and not tag.keeps_device_time(newest_ns):
            self._source_ns[tag.place], self._time_quality[tag.place] = None, 0
            return
        # An event that was on its way would date this result before the one that it replaces.
        if newest_ns is not None and 0 < self._our_time_ns[tag.place] - newest_ns <= IN_TRANSIT_NS:
            newest_ns = None
        self._source_ns[tag.place] = newest_ns
        doubt = 0
        for slot in tag.slots:
            doubt = worst(doubt, self._time_quality[slot])
        self._time_quality[tag.place] = doubt

    def _result(self, tag: CalculatedTag, moment: UpdateContext) -> tuple[Value, Quality]:
        values, qualities = self._values, self._quality
        if tag.point.redundant is not None:
            made, quality = tag.point.redundant.result(
                [values[slot] for slot in tag.slots], [qualities[slot] for slot in tag.slots]
            )
            return (made, quality) if quality & BAD else tag.point.shown.fitted(made, quality)
        quality = 0
        for slot in tag.slots:
            if qualities[slot]:
                quality = worst(quality, qualities[slot])
        if quality & BAD:
            tag.interrupt(moment)
            return None, quality
        used = tuple([values[slot] for slot in tag.slots])
        if tag.is_fixed:
            return tag.point.shown.judged(used, quality)
        if tag.detector is not None:
            return self._detected(tag, tag.detector, used, quality, moment)
        return self._with_memory(tag, used, quality, moment)

    def _detected(
        self,
        tag: CalculatedTag,
        detector: DetectorAtWork,
        used: tuple[Value, ...],
        quality: Quality,
        moment: UpdateContext,
    ) -> tuple[Value, Quality]:
        """From good values alone: it would learn the others."""
        if quality:
            detector.interrupt()
            return None, worst(quality, BAD)
        try:
            values = tag.point.shown.expression.call(*used)
        except (ArithmeticError, ValueError):  # a division by zero, the root of a negative number
            detector.interrupt()
            return None, BAD | INVALID
        score, quality = detector.judge(
            values, moment.received_ns, moment.monotonic_ns, is_held=moment.is_held
        )
        return (None, quality) if score is None else tag.point.shown.fitted(score, quality)

    def _with_memory(
        self, tag: CalculatedTag, used: tuple[Value, ...], quality: Quality, moment: UpdateContext
    ) -> tuple[Value, Quality]:
        sample = Sample(
            used, self._source_ns[tag.place], moment.received_ns, moment.monotonic_ns, moment.is_held
        )
        if tag.memory is None:
            tag.memory = Memory(tag.point, start_of(tag.point, self._counts), sample)
            if tag.point.looks_back:
                return None, worst(quality, NEVER_READ)
        return tag.memory.update(sample, quality)

    def _batch(self, block: ResultBlock, changed: set[int], moment: UpdateContext) -> Batch | None:
        places: Sequence[int] = block.places
        columns = None
        if moment.kind is Kind.EVENT:
            columns = tuple([column for column, place in enumerate(block.places) if place in changed])
            if not columns:
                return None
            places = [block.places[column] for column in columns]
        true = self._true
        quality = tuple([true[place][1] if place in true else self._quality[place] for place in places])
        if not block.is_known:
            if all(one & NOT_YET_READ for one in quality):
                return None  # nobody expects more of what was not read since start
            block.is_known = True
        if columns is not None or block.latest is None or not changed.isdisjoint(places):
            values = tuple([true[place][0] if place in true else self._values[place] for place in places])
            block.latest = values if columns is None else None
        else:
            values = block.latest  # the same object, so that the next comparison is one of identity
        times: tuple[int | None, ...] | None = None
        doubts: tuple[Quality, ...] | int = 0
        if self._has_times:
            times = tuple([self._source_ns[place] for place in places])
            doubts = tuple([self._time_quality[place] for place in places])
        return Batch(
            layout=block.layout,
            values=values,
            received_ns=moment.received_ns,
            monotonic_ns=moment.monotonic_ns,
            quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
            columns=columns,
            kind=moment.kind,
            cause=moment.cause,
            source_time_ns=times if times is not None and any(times) else None,
            time_quality=doubts,
        )


def _is_same(before: Batch | None, now: Batch) -> bool:
    """Whether nothing is to be noted of a batch but that it came."""
    if before is None or now.source_time_ns is not None or before.source_time_ns is not None:
        return False
    return before.values == now.values and before.quality == now.quality


def _next_ns(now_ns: int, every_ns: int) -> int:
    """The next time on the grid of a period: late is late, and nothing is made up for."""
    return (now_ns // every_ns + 1) * every_ns
