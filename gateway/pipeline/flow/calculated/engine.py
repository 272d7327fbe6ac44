"""The engine of calculated tags. It turns batches of readings into batches of results, and does no I/O.

Readings form instants (`instants.py`): the scans that were due together, or the events of one time. Each tag
is calculated once for each instant in which one of its inputs was read, after the tags that it uses:

    batch → `instants` → `before` → `after`: store the inputs → calculate their dependants → yield the results

A tag with inputs in several polled layouts waits for their scans, at most until its shortest period ends.
An event of another layout or a scan class that triggers such a tag meanwhile does not wait: it sees the
previous scans, which `JointTags` keeps. An event of a layout that the tag polls ends the wait, but an extra
read joins it. Likewise, a tag whose inputs have device times can wait for their other events of the same
time (`joint_events.py`), at most 1 s. Later readings wait with it.

A *layout* is the fixed list of a device's tags that are read together; a batch has values of one layout.
A *block* (`ResultBlock`) builds the batches of one layout of calculated tags. A *slot* is the index of an
input or a result in the lists of `Slots`, which hold its current value, quality and time.

`Network.evaluate` updates the slots of the tags that a trigger affects, and `Network.calculate` also yields
their batches. A change that is no reading has no trigger: `Network.spread` applies a given update to each
tag that it reaches, and `Network.propagate` spreads a recalculation and yields the batches.

Nothing is committed here. The evaluator notes the totals that have changed, and `runtime/calculated_state.py`
takes them (`take_unsaved`) when the journal writes, so they are in the same commit as their results.

Time and quality can change results too (`due`, `requalify`). `network.py` connects the tags, `evaluator.py`
calculates one, and `resuming.py` passes their state on. `window_inputs.py` and `replay` supply the results
of windows and the events of the past. The caller must put each result before it fetches the next.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart, columns_of
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, STALE, UNCERTAIN, Quality, of_value, worst
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import NEVER_NS, Instant, event_at, instant_of, split_events
from gateway.pipeline.flow.calculated.joint_events import PendingInstants
from gateway.pipeline.flow.calculated.network import Network, report
from gateway.pipeline.flow.calculated.slots import NEVER_READ, SlotState
from gateway.pipeline.flow.calculated.triggers import TOGETHER_SHARE, Dependants, InputLayout, JointTags
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.flow.scans.schedule import ScanGrid
from gateway.pipeline.flow.values.image import stale_after_ns

STALE_CHECK_NS: Final = 1_000_000_000  # interval of the check for stale inputs


class Calculator:
    """Decides when each calculated tag is calculated."""

    def __init__(
        self,
        plan: VirtualPlan,
        *,
        now_ns: int,
        grid: ScanGrid | None = None,
        has_times: Callable[[Layout], bool] = lambda _: False,
    ) -> None:
        """`now_ns` is monotonic. The links scan on `grid`. `has_times` is as for `PendingInstants`."""
        self.plan: Final = plan
        self.network: Final = Network(plan, grid or ScanGrid())
        self.pending: Final = PendingInstants(self.network, has_times)
        self.on_earlier_deadline: Callable[[], None] = lambda: None
        self._slots: Final = self.network.slots
        self._evaluator: Final = self.network.evaluator
        self._inputs: Final = self.network.inputs
        self._waiting: Final[dict[JointTags, None]] = {}  # the open ones
        self._is_stopping = False
        # the results from before a reload that only a message would replace, until `initial_values`
        self.held_results: dict[CalculatedTag, ValueAndQuality] = {}
        self._due_ns: Final = {
            name: _next_ns(now_ns, plan.every_ns[name]) for name in self.network.scan_classes
        }
        self._detectors: Final = [(tag, tag.detector) for tag in self.network.tags if tag.detector]
        self._check_ns = self._deadline_ns = now_ns + STALE_CHECK_NS

    # Readings

    def read(self, batch: Batch) -> Iterator[Batch]:
        """Yield all results of a batch, for callers that have nothing to do between its instants."""
        for instant in self.instants(batch):
            yield from self.before(instant)
            yield from self.after(instant)

    def instants(self, batch: Batch) -> Sequence[Batch]:
        """Divide a batch, so that no tag sees two instants at once."""
        source = self._inputs.get(batch.layout)
        if source is None or batch.columns is None or batch.part is not None or len(batch.columns) < 2:
            return (batch,)
        return split_events(batch, source.users_of, is_event_list=self._evaluator.replays(batch.layout))

    def before(self, batch: Batch) -> Iterator[Batch]:
        """Yield the results of the unfinished instants to which a reading does not belong."""
        if self._waiting and (source := self._inputs.get(batch.layout)) is not None:
            is_event = batch.part is None and not _is_scan(batch)
            for joint in source.joints:
                if joint.is_open and (is_event or batch.monotonic_ns >= joint.scan.end_ns):
                    yield from self._finish(joint, batch.monotonic_ns)

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Store the readings of one instant, and yield the results that need no other scan."""
        if (source := self._inputs.get(batch.layout)) is None:
            return
        if source.read_ns == NEVER_NS:  # results from before a reload may rest on inputs that are unread now
            for tag in [tag for slot in source.slot_of.values() for tag in self._slots.users[slot]]:
                tag.is_outdated = True
        instant = instant_of(batch)
        joints = source.joints if source.joints and _is_scan(batch) else ()
        for joint in joints:
            if not joint.is_open:
                joint.open()
        read = source.rows_of(batch) if self.pending.open else ()
        before = {slot: self._slots.state(slot) for _, slot in read}
        if batch.columns is None:
            if not _is_same(source.latest, batch):
                self._slots.store(batch, source.slot_of.items())
            source.latest = batch
            yield from self._calculate(source.dependants, instant, before)
        else:
            source.latest, rows = None, source.rows_of(batch)
            pending = () if batch.source_time_ns is None else self.pending.add(source, batch)
            self._slots.store(batch, rows)
            if batch.part is not None:
                yield from self._after_part(source, batch.part, {slot for _, slot in rows}, instant)
            if rows and (batch.part is None or (batch.part is ScanPart.NAMED and source.joints)):
                yield from self._after_events(source, batch, instant, None if pending else before)
            if pending:
                yield from self.pending.end_due(pending, batch.monotonic_ns)
                if ends_ns := [joint.end_ns for joint in pending if joint.queue]:
                    self._expect(min(ends_ns))
        source.read_ns, source.is_stale = batch.monotonic_ns, False
        if joints:
            source.is_silent = _is_lost(batch)
            yield from self._join(source, instant)

    def _calculate(
        self, dependants: Dependants, instant: Instant, before: Mapping[int, SlotState] | None
    ) -> Iterator[Batch]:
        """`before` has the states that a reading has replaced, or is None if it is queued already."""
        if before is None or not self.pending.open:
            return self.network.calculate(dependants, instant)
        return self.pending.calculate(dependants, instant, before)

    def _after_events(
        self, source: InputLayout, batch: Batch, instant: Instant, before: Mapping[int, SlotState] | None
    ) -> Iterator[Batch]:
        affected, combined = source.affected_by(columns_of(batch)), source.dependants.combined
        if batch.part is not None:  # an extra read; `_after_part` has calculated the tags of one layout
            tags = [tag for tag in affected.tags if tag.joint is not None and tag.is_stateless]
            affected, instant = Dependants(tags), event_at(instant.received_ns, instant.monotonic_ns)
        elif source.joints and _is_scan(batch):
            affected = Dependants([tag for tag in affected.tags if tag.joint is None], affected.accumulators)
        if combined and not self.pending.open and len(affected.tags) * TOGETHER_SHARE >= len(combined.tags):
            combined.calculate()  # only for speed
        return self._calculate(affected, instant, before)

    def _after_part(
        self, source: InputLayout, part: ScanPart, read: set[int], instant: Instant
    ) -> Iterator[Batch]:
        """Calculate the tags whose inputs a part of a scan completes, and yield their results as parts."""
        tags = source.due_in_part(part, read)
        self.network.evaluate(Dependants(tags, source.dependants.accumulators), instant)
        self._slots.unreported.update(tag.index for tag in tags)
        for block in source.dependants.blocks:
            result = block.batch(event_at(instant.received_ns, instant.monotonic_ns, instant.cause)) or Batch(
                layout=block.layout, values=(), columns=(), received_ns=instant.received_ns
            )
            result.kind, result.part = BatchKind.SCAN, part
            yield result

    def _join(self, source: InputLayout, instant: Instant) -> Iterator[Batch]:
        """Add a scan to the instants that it shares with other layouts."""
        for joint in source.joints:
            if joint.scan.add(source, instant):
                yield from self._finish(joint, instant.monotonic_ns)
            elif joint not in self._waiting:
                self.wait_for(joint)

    def wait_for(self, joint: JointTags) -> None:
        """Finish an open instant at the end of its period, unless its scans arrive before."""
        if self._is_stopping:
            return
        self._waiting[joint] = None
        self._expect(joint.scan.end_ns)

    def _expect(self, end_ns: int) -> None:
        if end_ns < self._deadline_ns and (self._waiting or self.pending.open):
            self._deadline_ns = end_ns
            self.on_earlier_deadline()

    def _finish(self, joint: JointTags, now_ns: int) -> Iterator[Batch]:
        self._waiting.pop(joint, None)
        joint.is_open = False
        before = self._slots.states_with(joint.before) if self.pending.open else None
        return self._calculate(joint.dependants, joint.scan.close(now_ns), before)

    def stop_waiting(self, now_ns: int, *, only_overdue: bool = True) -> Iterator[Batch]:
        """Yield the results of the instants that lack scans or events."""
        pending = self.pending
        yield from pending.end_due(pending.open, now_ns) if only_overdue else pending.end(pending.open)
        for joint in sorted(self._waiting, key=lambda joint: len(joint.layouts)):
            if joint.is_open and (now_ns >= joint.scan.end_ns or not only_overdue):
                yield from self._finish(joint, now_ns)

    def begin_stop(self) -> None:
        """Calculate only whole instants from now on. A scan that the stop cuts off is not overdue."""
        self._is_stopping = True
        self._waiting.clear()

    # Time

    def deadline_ns(self) -> int:
        """Return the monotonic time at which `stop_waiting` and `due` must next be called."""
        ends_ns = [joint.scan.end_ns for joint in self._waiting] + [at.end_ns for at in self.pending.open]
        self._deadline_ns = min([self._check_ns, *self._due_ns.values(), *ends_ns])
        return self._deadline_ns

    def due(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results of the scan classes that are due, and those that the passing of time changes."""
        scan, event = Instant(received_ns, monotonic_ns), event_at(received_ns, monotonic_ns)
        for name, due_ns in self._due_ns.items():
            if due_ns <= monotonic_ns:
                self._due_ns[name] = _next_ns(monotonic_ns, self.plan.every_ns[name])
                self.pending.follow(scan)
                yield from self._calculate(self.network.scan_classes[name], scan, {})
        if monotonic_ns >= self._check_ns:
            self.pending.follow(scan)
            self._check_ns = monotonic_ns + STALE_CHECK_NS
            yield from self._mark_stale(scan)
            yield from self._give_up_first_readings(event)
            yield from self._advance_detectors(event)
            yield from self._end_marks_of_gaps(event)

    def _mark_stale(self, instant: Instant) -> Iterator[Batch]:
        slots = self._slots
        for layout, source in self._inputs.items():
            if layout.scan not in self.plan.every_ns or source.is_stale or source.read_ns == NEVER_NS:
                continue
            if instant.monotonic_ns - source.read_ns > stale_after_ns(source.every_ns):
                source.is_stale, source.is_silent, source.latest = True, True, None
                for slot in source.slot_of.values():
                    if not slots.qualities[slot] & BAD:
                        slots.set(slot, slots.values[slot], worst(slots.qualities[slot], UNCERTAIN | STALE))
                yield from self.network.calculate(source.dependants, instant)
                for joint in source.joints:
                    if not joint.is_open:
                        yield from self.network.calculate(joint.dependants, instant)

    def _give_up_first_readings(self, instant: Instant) -> Iterable[Batch]:
        """Return the results that have waited for first readings which are now overdue."""
        awaited = self._evaluator.awaited_ns
        ended = [slot for slot, due_ns in awaited.items() if due_ns <= instant.monotonic_ns]
        for slot in ended:
            del awaited[slot]
        unread = [slot for slot in ended if self._slots.qualities[slot] == NEVER_READ]
        return self.network.propagate(unread, instant) if unread else ()

    def _advance_detectors(self, instant: Instant) -> Iterable[Batch]:
        """Advance the detectors of devices that report only changes, and return the changed results."""
        slots, changed = self._slots, list[int]()
        for tag, detector in self._detectors:
            if (outcome := detector.repeat(instant.received_ns, instant.monotonic_ns)) is not None:
                score, quality = outcome
                result = (None, quality) if score is None else tag.point.shown.coerce(score, quality)
                if result != slots.result(tag.index):
                    slots.set_result(tag.index, *result)
                    slots.set_gateway_time(tag.index)
                    tag.gateway_time_ns = instant.received_ns
                    changed.append(tag.index)
        return self.network.propagate(changed, instant) if changed else ()

    def _end_marks_of_gaps(self, instant: Instant) -> Iterator[Batch]:
        """Show totals as good again whose devices may send no further event for months."""
        totals = [tag for tag in self._evaluator.showing_gaps if tag.memory and tag.memory.end_mark()]
        self._evaluator.showing_gaps.clear()
        for result in self._requalify(totals, (), instant, ended=PARTIAL) if totals else ():
            result.is_repeated = True
            yield result

    # Changes without a reading

    def requalify(self, batch: Batch, received_ns: int, monotonic_ns: int) -> Iterable[Batch]:
        """Return the results for inputs that became stale or current again without being read."""
        if (source := self._inputs.get(batch.layout)) is None:
            return ()
        source.latest, slots, qualities = None, self._slots, batch.quality_column()
        changed = [
            slot
            for row, slot in source.rows_of(batch)
            if not slots.qualities[slot] & BAD
            and slots.set(slot, value := slots.values[slot], element_quality(value, of_value(qualities[row])))
        ]
        instant = Instant(received_ns, monotonic_ns)
        if batch.part is not None:  # `due` misses this gap, because other parts still arrive
            return self._requalify((), changed, instant, ended=STALE, interrupts=True)
        return self._requalify((), changed, instant, ended=STALE)

    def set_unsaved(self, received_ns: int, monotonic_ns: int, *, is_unsaved: bool) -> Iterable[Batch]:
        """Make the totals uncertain while they cannot be saved, and return the results that this changes."""
        self._evaluator.is_unsaved = is_unsaved
        totals = [tag for tag in self.network.tags if tag.point.is_total]
        return self._requalify(totals, (), Instant(received_ns, monotonic_ns), ended=0)

    def _requalify(
        self,
        tags: Sequence[CalculatedTag],
        inputs: Sequence[int],
        at: Instant,
        *,
        ended: Quality,
        interrupts: bool = False,
    ) -> Iterator[Batch]:
        """Apply `Evaluator.requalify` to some tags, and to whatever uses them or the changed `inputs`."""
        instant = event_at(at.received_ns, at.monotonic_ns, BatchCause.INTEGRITY)

        def update(tag: CalculatedTag) -> None:
            self._evaluator.requalify(tag, instant, ended=ended & ~PARTIAL if tag.is_partial else ended)
            if interrupts:
                tag.interrupt(instant)

        for tag in tags:
            update(tag)
        self.network.spread([*inputs, *(tag.index for tag in tags)], update)
        for result in report(self.network.blocks, instant):
            result.source_time_ns, result.time_quality = None, 0
            yield result

    def force(self, values: Mapping[str, ValueAndQuality]) -> list[int]:
        """Set the overrides of calculated tags, by device/tag. Return the slots to `propagate` afterwards.

        Batches still carry the calculated values; the caller substitutes and reports the overrides.
        """
        slots, changed = self._slots, list[int]()
        for tag in self.network.tags:
            own, forced = slots.result(tag.index), values.get(tag.point.shown.point.name)
            if forced is not None:
                slots.hidden[tag.index] = own
            elif slots.hidden.pop(tag.index, None) is not None:
                tag.block.forget_values()
            if slots.set(tag.index, *(forced or own)):
                changed.append(tag.index)
        return changed

    def initial_values(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results of tags that are new or in another layout, and the held ones that changed."""
        instant, slots = Instant(received_ns, monotonic_ns), self._slots
        tags = [tag for tag in self.network.tags if tag.is_stateless]
        self._evaluator.calculate((tag for tag in tags if tag.is_outdated), instant)
        new = [block for block in self.network.blocks if not block.has_published]
        held, self.held_results = self.held_results, {}
        changed = [tag for tag, result in held.items() if slots.result(tag.index) != result]
        for tag in changed:
            slots.unreported.add(tag.index)
            tag.block.has_published = True  # so even "not yet read" is news
        blocks = dict.fromkeys(tag.block for tag in changed)
        return chain(report(new, instant), report(blocks, event_at(received_ns, monotonic_ns)))


def _is_scan(batch: Batch) -> bool:
    """Return whether a batch of a polled layout ends a scan."""
    if batch.part is not None:
        return batch.part is ScanPart.LAST
    return batch.columns is None or batch.cause is BatchCause.CYCLIC or _is_lost(batch)


def _is_lost(batch: Batch) -> bool:
    return bool(batch.quality) and any(quality & COMM_LOST for quality in set(batch.quality_column()))


def _is_same(before: Batch | None, now: Batch) -> bool:
    """Return whether a batch repeats the previous values and qualities, and neither has device times."""
    if before is None or now.source_time_ns is not None or before.source_time_ns is not None:
        return False
    return before.values == now.values and before.quality == now.quality


def _next_ns(now_ns: int, every_ns: int) -> int:
    """Return the next multiple of the period after `now_ns`. Missed periods are skipped."""
    return (now_ns // every_ns + 1) * every_ns
