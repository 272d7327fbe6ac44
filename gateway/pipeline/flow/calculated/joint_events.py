"""Lets the tags with several inputs wait for the other events that have the same time.

A tag with inputs in several layouts waits from the start. If an event arrives after its instant was
calculated, any tag waits from then on for twice the time that this event needed.

The events are stored at once, and only the calculation is pending. Further events join the queue of
`JointEvents`, and are hidden while an earlier instant is calculated. A scan waits for the queue (see
`JointTags`), and any other reading ends it first.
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
from gateway.pipeline.flow.calculated.instants import NEVER_NS, Instant, dated_from, instant_of, is_state
from gateway.pipeline.flow.calculated.network import Network, report
from gateway.pipeline.flow.calculated.results import ResultBlock
from gateway.pipeline.flow.calculated.triggers import ORDER, InputLayout, JointTags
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
        for tag in self._network.tags:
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

    def before(self, source: InputLayout, batch: Batch, *, is_scan: bool) -> Iterator[Batch]:
        """Yield the results of the pending instants for which the readings of a batch cannot wait."""
        if (events := self._events_of(source, batch)) is not None:
            joints = [joint for joint in events if joint.queue and not joint.can_queue]
            return self.end([joint for joint in joints if joint.accepting(events[joint]) is None])
        columns = columns_of(batch) if batch.part is None else source.slot_of
        slots = [source.slot_of[column] for column in columns if column in source.slot_of]
        joints = [joint for slot in slots for joint in self._by_input.get(slot, ())]
        return self.end([joint for joint in joints if not (is_scan and joint.delays_scans)])

    def is_awaited(self, source: InputLayout, batch: Batch, scanned: JointTags) -> bool:
        """Return whether a batch has further events of an instant for which a scan waits."""
        events = self._events_of(source, batch) or {}
        return any(joint in events and joint.accepting(events[joint]) for joint in self.delaying(scanned))

    def delaying(self, scanned: JointTags) -> list[JointEvents]:
        """Return the instants for which a complete scan waits: of its tags, or of those that they may use."""
        return [joint for joint in self.open if joint.delays_scans and joint.layouts <= scanned.layouts]

    def add(self, source: InputLayout, batch: Batch) -> Collection[JointEvents]:
        """Add timed events to their instants, and return those. Call it before the events are stored."""
        by_joint, now_ns = self._events_of(source, batch) or {}, batch.monotonic_ns
        joints = []
        for joint, events in by_joint.items():
            last = joint.last
            if last and last.has_missed(events, now_ns) and self._has_times(batch.layout):
                wait_ns = min(max(2 * (now_ns - last.opened_ns), WAIT_NS), WAIT_NS_MAX)
                _extend_wait(joint, by_joint, wait_ns)
        for joint, events in by_joint.items():
            if self._waits(joint):
                joints.append(joint)
                joint.add(events, instant_of(batch))
                self.open[joint] = None
                self._note_unsaved(joint)
            else:
                read = {event.slot: event.time_ns for event in events}
                joint.last = EventInstant(events[0].time_ns, now_ns, now_ns, instant_of(batch), read)
        return joints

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
            is_behind = slot not in first.read and (time_ns is None or time_ns < first.time_ns)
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

    def follow(self, other: Instant) -> None:
        """Date the pending instants no earlier than one at which time advances their tags."""
        for joint in self.open:
            if joint.has_clock and joint.instant is not None:
                joint.instant = dated_from(joint.instant, other)

    def end_for(self, tags: Iterable[CalculatedTag]) -> Iterable[Batch]:
        """Return the results of the pending instants of some tags."""
        return self.end([tag.events for tag in tags if tag.events is not None]) if self.open else ()

    def end_if(self, is_wanted: Callable[[CalculatedTag], bool]) -> Iterator[Batch]:
        """Like `end_for`, for the tags that pass a test."""
        return self.end([joint for joint in self.open if any(map(is_wanted, joint.tags))])

    def end(
        self, joints: Iterable[JointEvents], is_due: Callable[[JointEvents], bool] = lambda _: True
    ) -> Iterator[Batch]:
        """Yield the results of the first instants while they are due, after the results that they use."""
        wanted = list(dict.fromkeys(joints))
        while wanted := [joint for joint in wanted if joint.queue and is_due(joint)]:
            ending, known = wanted.copy(), set(wanted)
            for joint in ending:  # it grows
                used = [other for other in _preceding(joint) if other not in known]
                known.update(used)
                ending += used
            ending.sort(key=lambda joint: (_date(joint), len(joint.inputs)))
            for together in [list(group) for _, group in groupby(ending, key=_date)]:
                yield from self._calculate(together)

    def _calculate(self, joints: Sequence[JointEvents]) -> Iterator[Batch]:
        read, later, blocks, instant = dict[int, int](), set[int](), set[ResultBlock](), None
        for joint in joints:
            if joint.instant is None or _preceding(joint):
                continue
            read |= joint.queue[0].read
            instant, joint.instant, earlier = joint.instant, None, joint.pop()
            if earlier:
                with self._network.rewound(earlier, joint.between, instant):
                    self._network.evaluate(joint.dependants, instant)
                    joint.hold()
                joint.instant = dated_from(joint.queue[0].newest, instant)
            else:
                del self.open[joint]
                self._network.evaluate(joint.dependants, instant)
            self._note_unsaved(joint)
            later.update(earlier)
            blocks.update(joint.dependants.blocks)
        for result in report(sorted(blocks, key=ORDER), instant) if instant is not None else ():
            self.date(result, read, later)
            yield result


def _preceding(joint: JointEvents) -> list[JointEvents]:
    """Return the used groups whose first instant must be calculated before that of `joint`."""
    is_last, time_ns = len(joint.queue) == 1, joint.queue[0].time_ns
    return [used for used in joint.uses if used.queue and (is_last or used.queue[0].time_ns <= time_ns)]


def _extend_wait(joint: JointEvents, others: Iterable[JointEvents], wait_ns: int) -> None:
    """Extend the wait of those `others` that have all inputs of `joint`, so that they wait for its tags."""
    for other in others:
        if other.wait_ns < wait_ns and joint.inputs <= other.inputs:
            other.wait_ns = wait_ns
            for tag in other.tags:
                tag.wait_ns = wait_ns


def _date(joint: JointEvents) -> tuple[int, int]:
    return NEVER_NS if joint.instant is None else joint.instant.monotonic_ns, joint.queue[0].time_ns


def _union(sets: Sequence[frozenset[int]]) -> frozenset[int]:
    """Return the largest itself if it contains the others, so that the users of a total share its set."""
    largest = max(sets, key=len, default=frozenset[int]())
    others = [other for other in sets if other is not largest and not other <= largest]
    return largest.union(*others) if others else largest
