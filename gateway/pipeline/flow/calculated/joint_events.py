"""Lets the tags with several inputs wait for the other events that have the same time.

A tag with inputs in several layouts waits from the start. If an event arrives after its instant was
calculated, any tag waits from then on for twice the time that this event needed.

The events are stored at once, and only the calculation is pending. Further events, scans and other readings
join the queue of `JointEvents`, and are hidden while an earlier instant is calculated.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import groupby, islice
from typing import Final

from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.point import Layout
from gateway.core.quality import COMM_LOST
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.event_queue import WAIT_NS_MAX, Event, EventInstant, JointEvents
from gateway.pipeline.flow.calculated.instants import Instant, dated_from, event_at, instant_of, is_state
from gateway.pipeline.flow.calculated.network import Network
from gateway.pipeline.flow.calculated.results import ResultBlock
from gateway.pipeline.flow.calculated.slots import SlotState
from gateway.pipeline.flow.calculated.triggers import ORDER, Dependants, InputLayout
from gateway.pipeline.flow.reporting.batch_rows import item_at

WAIT_NS: Final = 100_000_000  # the shortest wait for the other events of an instant


class PendingInstants:
    """Opens and ends the instants of `JointEvents`. The caller must put each result before the next."""

    def __init__(self, network: Network, has_times: Callable[[Layout], bool]) -> None:
        """`has_times` returns whether the events of a layout can have the device's time."""
        self.open: Final[dict[JointEvents, None]] = {}
        # May correct the times in a batch of results. It gets the times of the events that have caused them,
        # by slot, and the slots of the later events.
        self.date: Callable[[Batch, Mapping[int, int], Collection[int]], None] = lambda *_: None
        self._network: Final = network
        self._slots: Final = network.slots
        self._has_times: Final = has_times
        self._layout_of: Final[dict[int, Layout]] = {}  # of the inputs that are not polled

    @cached_property
    def _by_input(self) -> dict[int, list[JointEvents]]:
        """Group the tags at the first timed event, so that other sites do not pay for it."""
        behind: dict[int, frozenset[int]] = {}
        for layout, source in self._network.inputs.items():
            behind.update({slot: frozenset([slot]) for slot in source.slot_of.values()})
            self._layout_of.update({} if source.every_ns else dict.fromkeys(source.slot_of.values(), layout))
        joints, of_slot = dict[frozenset[int], JointEvents | None](), dict[int, JointEvents]()
        remembering = set[int]()
        for tag in self._network.tags:
            tag.remembers |= not remembering.isdisjoint(tag.slots)
            remembering.update([tag.index] if tag.remembers and not tag.has_own_scan else ())
            inputs = _union([behind[slot] for slot in tag.slots])
            behind[tag.index] = frozenset() if tag.has_own_scan else inputs
            if inputs not in joints:
                layouts = [self._layout_of[slot] for slot in inputs if slot in self._layout_of]
                joints[inputs] = (
                    JointEvents(inputs, frozenset(layouts), self._slots) if len(layouts) > 1 else None
                )
            if (joint := joints[inputs]) is not None:
                joint.tags.append(tag)
                joint.uses.update({of_slot[at]: None for at in tag.slots if of_slot.get(at, joint) != joint})
                joint.has_clock |= tag.has_scan or tag.detector is not None
                joint.has_clock |= any(used.has_clock for used in joint.uses)
                tag.events = joint
                of_slot.update({} if tag.has_own_scan else {tag.index: joint})
        by_input: dict[int, list[JointEvents]] = {}
        for joint in filter(None, joints.values()):
            joint.reported = sorted(joint.inputs & self._layout_of.keys())
            for slot in joint.inputs:
                by_input.setdefault(slot, []).append(joint)
        for joint in filter(None, joints.values()):
            if (wait_ns := max(tag.wait_ns for tag in joint.tags)) > joint.wait_ns:
                _extend_wait(joint, by_input[joint.reported[0]], wait_ns)
        return by_input

    def _events_of(self, source: InputLayout, batch: Batch) -> dict[JointEvents, list[Event]] | None:
        """Return the inputs in a batch by their users, or None unless all are events with a time."""
        is_event = batch.kind is BatchKind.EVENT and batch.cause is BatchCause.EVENT
        if not is_event or batch.source_time_ns is None or batch.columns is None or source.every_ns:
            return None
        events: dict[JointEvents, list[Event]] = {}
        for row, column in enumerate(batch.columns if self._by_input else ()):
            if (slot := source.slot_of.get(column, -1)) in self._by_input:
                if (time_ns := item_at(batch.source_time_ns, row)) is None:
                    return None
                event = Event(slot, time_ns, is_state(batch.layout.points[column]))
                for joint in self._by_input[slot]:
                    events.setdefault(joint, []).append(event)
        return events

    def add(self, source: InputLayout, batch: Batch) -> Collection[JointEvents]:
        """Add timed events to their instants, and return those. Call it before the events are stored."""
        by_joint, now_ns = self._events_of(source, batch) or {}, batch.monotonic_ns
        for joint, events in by_joint.items():
            last = joint.last
            if last and last.has_missed(events, now_ns) and self._has_times(batch.layout):
                wait_ns = min(max(2 * (now_ns - last.opened_ns), WAIT_NS), WAIT_NS_MAX)
                _extend_wait(joint, by_joint, wait_ns)
        joints = dict.fromkeys(filter(self._waits, by_joint))
        for joint, events in by_joint.items():
            if joint in joints:
                own = joint.add(events, instant_of(batch))
                if joint.inner_totals:
                    affected = source.affected_by(columns_of(batch)).tags
                    totals = [t for t in joint.inner_totals if t in affected and t.events not in joints]
                    joint.keep(own, {tag.index: self._slots.state(tag.index) for tag in totals})
                self.open[joint] = None
                self._note_unsaved(joint)
            else:
                read = {event.slot: event.time_ns for event in events}
                joint.last = EventInstant(events[0].time_ns, now_ns, now_ns, instant_of(batch), read)
        return joints

    def calculate(
        self, dependants: Dependants, instant: Instant, before: Mapping[int, SlotState]
    ) -> Iterator[Batch]:
        """Like `Network.calculate`, for a reading without timed events. It has replaced `before`."""
        joints = self.add_reading(dependants, instant, before)
        self._network.evaluate(Dependants(dependants.tags, dependants.accumulators), instant)
        yield from self.report(dependants.blocks, instant)
        yield from self.end_due(joints, instant.monotonic_ns)

    def add_reading(
        self, dependants: Dependants, instant: Instant, before: Mapping[int, SlotState]
    ) -> list[JointEvents]:
        """Queue such a reading where instants are pending, before any tag is calculated for it."""
        used = dict.fromkeys(tag.events for tag in (*dependants.tags, *dependants.accumulators))
        joints = [joint for joint in used if joint is not None and joint.queue]
        results = {t.index for t in dependants.tags if t.has_own_scan or t.events not in self.open}
        for joint in joints:
            states = {slot: self._slots.state(slot) for slot in results & joint.kept}
            joint.add_reading(dependants, instant, {**states, **before})
        return joints

    def report(self, blocks: Iterable[ResultBlock], instant: Instant) -> Iterator[Batch]:
        """Yield results. Only the last group of a layout that takes a scan reports all values."""
        changes = event_at(instant.received_ns, instant.monotonic_ns, instant.cause)
        for block in blocks:
            is_behind = instant.kind is BatchKind.SCAN and any(
                each.dependants and each.opened_ns <= instant.monotonic_ns and block in each.dependants.blocks
                for joint in self.open
                for each in joint.queue
            )
            if (batch := block.batch(changes if is_behind else instant)) is not None:
                yield batch

    def _waits(self, joint: JointEvents) -> bool:
        if not joint.wait_ns and len(joint.layouts) > 1:
            timed = (layout for layout in joint.layouts if self._has_times(layout))
            joint.wait_ns = WAIT_NS if len(list(islice(timed, 2))) == 2 else 0
        return bool(joint.wait_ns)

    def end_due(self, joints: Iterable[JointEvents], now_ns: int) -> Iterator[Batch]:
        """Yield the results of the instants that are complete or overdue. Their events must be stored."""
        return self.end(joints, lambda joint: now_ns >= joint.end_ns or self._is_complete(joint))

    def _is_complete(self, joint: JointEvents) -> bool:
        first = joint.queue[0]
        while first.checked < len(joint.reported):
            slot = joint.reported[first.checked]
            time_ns = self._slots.source_ns[slot]
            is_behind = slot not in joint.replaced and (time_ns is None or time_ns < first.time_ns)
            is_lost = self._slots.qualities[slot] & COMM_LOST
            if is_behind and not is_lost and self._has_times(self._layout_of[slot]):
                return False
            first.checked += 1
        return True

    def _note_unsaved(self, joint: JointEvents) -> None:
        """Have the tags saved with a mark, or without it again, that a crash would deprive of the events."""
        for tag in joint.with_state:
            can_lose = tag.adds_each_value or bool(tag.edges) or (tag.is_discrete and joint.has_state)
            lacks_events = can_lose and joint.instant is not None and not tag.has_own_scan
            if tag.lacks_events != lacks_events:
                tag.lacks_events = lacks_events
                self._network.evaluator.note_unsaved(tag, is_urgent=True)

    def follow(self, other: Instant, joints: Iterable[JointEvents] | None = None) -> None:
        """Date some pending instants no earlier than `other`: by default, those whose tags time advances."""
        for joint in [joint for joint in self.open if joint.has_clock] if joints is None else joints:
            if joint.instant is not None:
                joint.instant = dated_from(joint.instant, other)

    def overtake(self, name: str, other: Instant) -> None:
        """Date the pending results of a tag no earlier than a result that has the gateway's time."""
        if (tag := self._network.named.get(name)) and tag.events and tag.events.queue:
            tag.gateway_time_ns = other.received_ns
            self.follow(other, [tag.events])

    def times_of(self, name: str) -> set[int]:
        """Return the times of the events for which a tag is not calculated yet."""
        joint = tag.events if (tag := self._network.named.get(name)) else None
        return {time_ns for each in joint.queue for time_ns in each.read.values()} if joint else set()

    def call_when_calculated(self, name: str, callback: Callable[[], None], time_ns: int | None) -> bool:
        """Call back once a tag is calculated for its events up to a device time, or for all so far.

        Return False, and never call back, if that is so already.
        """
        tag = self._network.named.get(name) if self.open else None
        for each in reversed(tag.events.queue) if tag and tag.events and not tag.has_own_scan else ():
            if time_ns is None or any(at_ns <= time_ns for at_ns in each.read.values()):
                each.callbacks.append(callback)
                return True
        return False

    def end_if(self, is_wanted: Callable[[CalculatedTag], object]) -> Iterator[Batch]:
        """Yield the results of the pending instants of the tags that pass a test."""
        return self.end([joint for joint in self.open if any(map(is_wanted, joint.tags))])

    def end(
        self, joints: Iterable[JointEvents], is_due: Callable[[JointEvents], bool] = lambda _: True
    ) -> Iterator[Batch]:
        """Yield the results of the first instants while they are due, after the results that they use."""
        wanted = list(dict.fromkeys(joints))
        while wanted := [j for j in wanted if j.queue and (j.queue[0].dependants or is_due(j))]:
            ending, known = wanted.copy(), set(wanted)
            for joint in ending:  # it grows
                used = [other for other in _preceding(joint) if other not in known]
                known.update(used)
                ending += used
            ending.sort(key=lambda joint: (_date(joint), len(joint.inputs)))
            for together in [list(group) for _, group in groupby(ending, key=_date)]:
                yield from self._calculate(together)
            wanted += [j for j in ending[len(wanted) :] if j.queue and j.queue[0].dependants]

    def _calculate(self, joints: Sequence[JointEvents]) -> Iterator[Batch]:
        read, later, blocks, instant = dict[int, int](), set[int](), set[ResultBlock](), None
        callbacks: list[Callable[[], None]] = []
        for joint in joints:
            if joint.instant is None or _preceding(joint):
                continue
            first = joint.queue[0]
            read, dependants = read | first.read, first.dependants or joint.dependants
            self._keep_totals(joint, first, dependants)
            instant, joint.instant, earlier = joint.instant, None, joint.pop()
            if joint.queue:
                with self._network.rewound(earlier, joint.between, instant):
                    self._network.evaluate(dependants, instant)
                    joint.hold()
                joint.instant = dated_from(joint.queue[0].newest, instant)
            else:
                del self.open[joint]
                self._network.evaluate(dependants, instant)
            self._note_unsaved(joint)
            later.update(earlier)
            blocks.update(dependants.blocks)
            callbacks += first.callbacks
        for result in self.report(sorted(blocks, key=ORDER), instant) if instant is not None else ():
            self.date(result, read, later)
            yield result
        for callback in callbacks:
            callback()

    def _keep_totals(self, joint: JointEvents, first: EventInstant, dependants: Dependants) -> None:
        """Keep the totals that an instant is about to change, for the groups that have yet to reach it."""
        for outer in self.open if joint.with_state else ():
            totals = [tag.index for tag in outer.inner_totals if tag in dependants.tags]
            for each in outer.queue if totals else ():
                if each.includes(first) and each.others.isdisjoint(totals):
                    outer.keep(each, {slot: self._slots.state(slot) for slot in totals})
                    break


def _preceding(joint: JointEvents) -> list[JointEvents]:
    """Return the used groups whose first instant must be calculated before that of `joint`."""
    is_last, first = len(joint.queue) == 1, joint.queue[0]
    return [
        used
        for used in joint.uses
        if used.queue and (is_last or used.queue[0].time_ns <= first.time_ns or first.includes(used.queue[0]))
    ]


def _extend_wait(joint: JointEvents, others: Iterable[JointEvents], wait_ns: int) -> None:
    """Extend the wait of those `others` that have all inputs of `joint`, so that they wait for its tags."""
    for other in others:
        if other.wait_ns < wait_ns and joint.inputs <= other.inputs:
            other.wait_ns = wait_ns
            for tag in other.tags:
                tag.wait_ns = wait_ns


def _date(joint: JointEvents) -> tuple[int, int, bool]:
    assert joint.instant is not None
    return joint.instant.monotonic_ns, joint.queue[0].time_ns, joint.queue[0].dependants is not None


def _union(sets: Sequence[frozenset[int]]) -> frozenset[int]:
    """Return the largest itself if it contains the others, so that the users of a total share its set."""
    largest = max(sets, key=len, default=frozenset[int]())
    others = [other for other in sets if other is not largest and not other <= largest]
    return largest.union(*others) if others else largest
