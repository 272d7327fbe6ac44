"""Supplies the results of windows to the calculated tags.

`SpanJoin` calculates the tags that have a span grid. For the others, the window results of one time are one
instant, so that no tag combines a new result with an outdated one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

import msgspec

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.instants import Instant, event_at, instant_of
from gateway.pipeline.flow.calculated.joint_events import PendingInstants
from gateway.pipeline.flow.calculated.network import Network
from gateway.pipeline.flow.calculated.slots import SlotState
from gateway.pipeline.flow.calculated.span_join import SpanJoin
from gateway.pipeline.flow.calculated.triggers import ORDER, Dependants
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan


def without_span_grids(plan: VirtualPlan) -> VirtualPlan:
    """Return the plan of the tags that `SpanJoin` does not calculate. Its results are inputs there."""
    return msgspec.structs.replace(
        plan,
        points=tuple([point for point in plan.points if point.grid is None]),
        layouts=tuple([layout for layout in plan.layouts if not layout.is_of_spans]),
        read=(*plan.read, *(layout for layout in plan.layouts if layout.is_of_spans)),
    )


class WindowInputs:
    """Takes the batches of spans and of combined windows. Its results must come back to `after`."""

    def __init__(self, plan: VirtualPlan, network: Network, pending: PendingInstants) -> None:
        """`network` is that of `without_span_grids(plan)`."""
        self.join: Final = SpanJoin(plan)
        self.calculated: Final = frozenset(plan.layouts)
        self.held: Final[dict[Layout, Instant]] = {}  # stored results that wait for `release`
        self.layouts: Final = plan.combined | {layout for layout in network.inputs if layout.is_of_spans}
        self._combined: Final = plan.combined
        self._network: Final = network
        self._pending: Final = pending
        self._replaced: Final[dict[Layout, dict[int, SlotState]]] = {}  # by the held results
        self._corrected: Final[set[int]] = set()  # slots whose users wait for `flush`
        self._per_span: Final = {  # the tags whose inputs are all results of spans, but of different ones
            tag
            for tag in network.tags
            if tag.is_stateless and all(isinstance(s, Layout) and s.is_of_spans for s in tag.point.sources)
        }

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Process a batch of one of `layouts`. A correction waits, because others may follow."""
        layout, source = batch.layout, self._network.inputs[batch.layout]
        if layout in self.held:
            yield from self.release()
        is_first, rows = layout.is_of_spans and self.join.add(batch), source.rows_of(batch)
        replaced = rows if self._pending.open else ()
        self._replaced[layout] = {slot: self._network.slots.state(slot) for _, slot in replaced}
        self._network.slots.store(batch, rows)
        source.read_ns, source.is_stale = batch.monotonic_ns, False
        if is_first:
            yield from self.join.results(batch.received_ns, batch.monotonic_ns)
        elif layout in self.calculated or not self.join.inputs.get(layout, {}).keys().isdisjoint(
            columns_of(batch)
        ):
            self._corrected.update(slot for _, slot in rows)
            return
        if rows or is_first:
            self.held[layout] = instant_of(batch)
            if layout not in self._combined:
                yield from self._calculate([layout], repeats=False)

    def release(self, needed: Collection[Layout] | None = None) -> Iterator[Batch]:
        """Yield the effects of the held results: of all, or of those on which the `needed` layouts depend."""
        inputs = self._network.inputs
        layouts = [
            layout
            for layout in self.held
            if needed is None or any(block.layout in needed for block in inputs[layout].dependants.blocks)
        ]
        return self._calculate(layouts, repeats=True)

    def _calculate(self, layouts: Collection[Layout], *, repeats: bool) -> Iterator[Batch]:
        """With `repeats`, an equal result of spans is reported, because it is new for further windows."""
        network, slots = self._network, self._network.slots
        due = [(network.inputs[layout].dependants, self.held.pop(layout)) for layout in layouts]
        due.sort(key=lambda pair: pair[1].kind, reverse=True)  # a scan reports more than an event
        tags = {tag: instant for dependants, instant in due for tag in dependants.tags}
        if due and self._pending.open:
            before = {slot: state for layout in layouts for slot, state in self._replaced[layout].items()}
            accumulators = list({tag: None for dependants, _ in due for tag in dependants.accumulators})
            self._pending.add_reading(Dependants(sorted(tags, key=ORDER), accumulators), due[-1][1], before)
        for tag in sorted(tags, key=ORDER):
            network.evaluator.calculate((tag,), tags[tag])
            if repeats and tag in self._per_span and slots.source_ns[tag.index] is not None:
                slots.unreported.add(tag.index)
        for dependants, instant in due:
            network.evaluate(Dependants((), dependants.accumulators), instant)
        for block, instant in {block: at for dependants, at in due for block in dependants.blocks}.items():
            yield from self._pending.report((block,), instant)

    def flush(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the effects of corrections. Call it when the windows have published all that is due."""
        yield from self.join.results(received_ns, monotonic_ns)
        yield from self.release()
        users = self._network.slots.users
        changed = [slot for slot in self._corrected if any(tag.is_outdated for tag in users[slot])]
        self._corrected.clear()
        if changed:
            yield from self._network.propagate(changed, event_at(received_ns, monotonic_ns))
