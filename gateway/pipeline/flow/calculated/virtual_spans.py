"""Calculated tags with inputs from windows.

`SpanJoin` calculates those that have a span grid. The others wait for all window results of one instant, so
that they never combine a new result with an outdated one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.snapshot import Cause, StateSnapshot
from gateway.pipeline.flow.calculated.span_join import SpanJoin
from gateway.pipeline.flow.calculated.virtual import VirtualTags
from gateway.pipeline.flow.calculated.virtual_parts import UpdateContext
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.flow.values.image import Image


class VirtualTagsWithSpans(VirtualTags):
    """The calculated tags of a site in which some have a span grid or combine windows.

    The caller must pass each yielded batch to `after` before it fetches the next.
    """

    def __init__(self, plan: VirtualPlan, *, now_ns: int) -> None:
        others = msgspec.structs.replace(
            plan,
            points=tuple([point for point in plan.points if point.grid is None]),
            layouts=tuple([layout for layout in plan.layouts if not layout.is_of_spans]),
            read=(*plan.read, *(layout for layout in plan.layouts if layout.is_of_spans)),
        )
        super().__init__(others, now_ns=now_ns)
        self.join: Final = SpanJoin(plan)
        self._changed: set[int] = set()  # slots of span results that the other tags have not used yet
        self.calculated: Final = frozenset(plan.layouts)
        self.held: Final[dict[Layout, UpdateContext]] = {}  # stored window results that wait for `release`
        self._held_changes: set[int] = set()
        self._per_span: Final = {  # the tags whose inputs are all results of spans, but of different ones
            tag
            for tag in self._tags
            if tag.is_stateless and all(isinstance(s, Layout) and s.is_of_spans for s in tag.point.sources)
        }
        # by layout of windows: the slots of its results, and of those that the join calculates from them
        self._slots: Final = {
            layout: set(self._steps[layout].slot_by_column.values()) for layout in self.join.inputs
        }
        sources = {point.shown.point.name: point.sources for point in plan.points}
        for layout in others.read[len(plan.read) :]:
            for source in sources[layout.points[0].name]:
                assert isinstance(source, Layout)
                self._slots[source].update(self._steps[layout].slot_by_column.values())
                self._steps[source].waiting += self._steps[layout].waiting

    def after(self, batch: Batch) -> Iterator[Batch]:
        """As `VirtualTags.after`. Corrections wait for `flush`, because other inputs may be corrected too."""
        if batch.layout.is_of_spans and batch.layout in self._steps:
            return self._after_spans(batch)
        if batch.layout in self.plan.combined:
            return self._after_running(batch)
        return VirtualTags.after(self, batch)

    def _rows(self, batch: Batch) -> list[tuple[int, int]]:
        slot_of = self._steps[batch.layout].slot_by_column
        return [(row, slot_of[column]) for row, column in enumerate(columns_of(batch)) if column in slot_of]

    def _after_running(self, batch: Batch) -> Iterator[Batch]:
        """Hold the values of `over` or `so_far` windows."""
        if batch.layout in self.held:
            yield from self.release()
        steps = self._steps[batch.layout]
        steps.monotonic_ns, steps.is_stale = batch.monotonic_ns, False
        if rows := self._rows(batch):
            self._held_changes |= self._store_inputs(batch, rows)
            self.held[batch.layout] = _context(batch)

    def _after_spans(self, batch: Batch) -> Iterator[Batch]:
        if batch.layout in self.held:
            yield from self.release()
        is_first, rows = self.join.add(batch), self._rows(batch)
        self._has_times |= bool(rows)
        self._changed |= self._store_inputs(batch, rows)
        if is_first:
            yield from self.join.results(batch.received_ns, batch.monotonic_ns)
        elif batch.layout not in self.join.inputs or not self.join.inputs[batch.layout].keys().isdisjoint(
            columns_of(batch)
        ):
            return  # a result of the join, or a correction
        changed = self._changed & self._slots[batch.layout]
        self._changed -= changed
        if not (rows or is_first):
            return
        if batch.layout in self.plan.combined:
            self._held_changes |= changed
            self.held[batch.layout] = _context(batch)
        else:
            yield from self._calculate(self._steps[batch.layout], changed, _context(batch))

    def release(self, needed: Collection[Layout] | None = None) -> Iterator[Batch]:
        """Yield the effects of the held results: of all, or of those on which the `needed` layouts depend."""
        due = [
            (self._steps[layout], self.held.pop(layout))
            for layout in tuple(self.held)
            if needed is None or any(block.layout in needed for block in self._steps[layout].blocks)
        ]
        if not due:
            return
        changed = self._held_changes
        if not self.held:
            self._held_changes = set()
        affected = {tag for steps, _ in due for tag in steps.tags if tag.is_stateless}
        if len(due) > 1:  # intermediate tags must be current before the first result is published
            self._recalculate([tag for tag in self._tags if tag in affected], changed, due[0][1])
        for tag in [tag for tag in self._tags if tag in affected] if affected & self._per_span else ():
            self._set_source_time(tag)
            if tag in self._per_span and self._source_ns[tag.index] is not None:
                changed.add(tag.index)  # an equal result is a new span for further windows
        for steps, context in due:
            yield from self._calculate(steps, changed, context)
            for block in steps.blocks:
                changed.difference_update(block.places)

    def flush(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the effects of corrections. Call it when the windows have published all that is due."""
        yield from self.join.results(received_ns, monotonic_ns)
        changed, self._changed = self._changed, set()
        yield from self.release()
        if changed:
            yield from self._propagate(
                changed, UpdateContext(received_ns, monotonic_ns, BatchCause.EVENT, BatchKind.EVENT)
            )

    def due(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """As `VirtualTags.due`, and yield the spans whose inputs did not arrive in time."""
        self.join.check_waiting()
        yield from self.flush(received_ns, monotonic_ns)
        yield from super().due(received_ns, monotonic_ns)
        yield from self.release()  # those tags may have ended `while` spans

    def snapshot(self, cause: Cause, now_ns: int) -> StateSnapshot:
        """As `VirtualTags.snapshot`."""
        return self.join.add_to(super().snapshot(cause, now_ns))

    def resume(
        self, snapshot: StateSnapshot, cause: Cause, image: Image, received_ns: int, monotonic_ns: int
    ) -> Iterable[Batch]:
        """As `VirtualTags.resume`. A total of spans is published with its next span."""
        self.join.resume(snapshot, cause, image)
        return super().resume(snapshot, cause, image, received_ns, monotonic_ns)

    def set_unsaved(self, received_ns: int, monotonic_ns: int, *, is_unsaved: bool) -> Iterator[Batch]:
        """As `VirtualTags.set_unsaved`. A total of spans changes its quality with its next span."""
        self.join.is_unsaved = is_unsaved
        return super().set_unsaved(received_ns, monotonic_ns, is_unsaved=is_unsaved)

    def initial_values(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """As `VirtualTags.initial_values`."""
        yield from self.join.results(received_ns, monotonic_ns)
        changed, self._changed = self._changed, set()
        yield from super().initial_values(received_ns, monotonic_ns)
        for tag in self._tags:
            tag.is_new |= not changed.isdisjoint(tag.slots)

    def force(self, values: Mapping[str, ValueAndQuality]) -> None:
        """As `VirtualTags.force`."""
        super().force(values)
        self.join.force(values)

    def propagate_overrides(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """As `VirtualTags.propagate_overrides`."""
        yield from self.join.override_results(received_ns, monotonic_ns)
        yield from self.flush(received_ns, monotonic_ns)
        yield from super().propagate_overrides(received_ns, monotonic_ns)


def _context(batch: Batch) -> UpdateContext:
    return UpdateContext(batch.received_ns, batch.monotonic_ns, batch.cause, batch.kind)
