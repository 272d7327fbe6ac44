"""Lets the tags with several inputs wait for the other events that have the same time.

A tag with inputs in several layouts waits from the start. If an event arrives after its instant was
calculated, any tag waits from then on for twice the time that this event needed.

The events are stored at once, and only the calculation is pending. A tag sees its readings in the order of
their arrival: a scan waits for the instant (see `JointTags`), and any other reading ends it first.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby, islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.point import Layout
from gateway.core.quality import COMM_LOST
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import NEVER_NS, SAME_SAMPLE_NS, Instant, instant_of, is_state
from gateway.pipeline.flow.calculated.network import Network, report
from gateway.pipeline.flow.calculated.triggers import ORDER, Dependants, InputLayout, JointTags
from gateway.pipeline.flow.reporting.batch_rows import item_at

WAIT_NS: Final = 100_000_000  # the shortest wait for the other events of an instant
WAIT_NS_MAX: Final = 1_000_000_000


class _Event(NamedTuple):
    slot: int
    time_ns: int
    is_state: bool


class JointEvents:
    """The tags that depend on the same device tags, and their pending instant."""

    def __init__(self, inputs: frozenset[int], layouts: frozenset[Layout]) -> None:
        self.inputs: Final = inputs
        self.layouts: Final = layouts  # those that are not polled
        self.tags: Final[list[CalculatedTag]] = []
        self.uses: Final[dict[JointEvents, None]] = {}  # the others, as far as its tags use them directly
        self.has_clock = False  # time alone can advance one of its tags, or one that they use
        self.wait_ns = 0
        self.instant: Instant | None = None  # that of the newest event, while others are awaited
        # of the last instant: the device's time, and the monotonic times of its first event and its deadline
        self.time_ns = self.opened_ns = self.end_ns = NEVER_NS
        self.has_state = False  # not all events are measurements
        self.read: set[int] = set()
        self.reported: list[int] = []  # the inputs that are not polled
        self.checked = 0  # how many of the first ones are known not to be awaited

    @cached_property
    def dependants(self) -> Dependants:
        """What the end of an instant calculates."""
        tags = self.tags
        return Dependants([t for t in tags if not t.has_own_scan], [t for t in tags if t.follows_changes])

    @cached_property
    def with_state(self) -> list[CalculatedTag]:
        """The tags whose saved state or scan class must take a pending instant into account."""
        return [tag for tag in self.tags if not tag.is_stateless]

    @cached_property
    def delays_scans(self) -> bool:
        """Whether its tags can still see the previous scans while they wait."""
        return all(tag.joint is not None and self.layouts <= tag.joint.layouts for tag in self.tags)

    def accepts(self, events: Iterable[_Event]) -> bool:
        """Return whether events belong to the pending instant."""
        return all(
            event.slot not in self.read
            and abs(event.time_ns - self.time_ns) <= SAME_SAMPLE_NS * (not (event.is_state or self.has_state))
            for event in events
        )

    def has_missed(self, events: Iterable[_Event], now_ns: int) -> bool:
        """Return whether events belong to the last instant, and a longer wait would have included them."""
        return now_ns - self.opened_ns < WAIT_NS_MAX and all(
            event.time_ns == self.time_ns and event.slot not in self.read for event in events
        )


class PendingInstants:
    """Opens and ends the instants of `JointEvents`. The caller must put each result before the next."""

    def __init__(self, network: Network, has_times: Callable[[Layout], bool]) -> None:
        """`has_times` returns whether the events of a layout can have the device's time."""
        self.open: Final[dict[JointEvents, None]] = {}
        # may correct the times in a batch of results, which the events of these slots have caused
        self.date: Callable[[Batch, Collection[int]], None] = lambda _batch, _slots: None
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
                joints[inputs] = JointEvents(inputs, frozenset(layouts)) if len(layouts) > 1 else None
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

    def _events_of(self, source: InputLayout, batch: Batch) -> dict[JointEvents, list[_Event]] | None:
        """Return the inputs in a batch by their users, or None unless all are events with a time."""
        is_event = batch.kind is BatchKind.EVENT and batch.cause is BatchCause.EVENT
        if not is_event or batch.source_time_ns is None or batch.columns is None or source.every_ns:
            return None
        events: dict[JointEvents, list[_Event]] = {}
        for row, column in enumerate(batch.columns if self._by_input else ()):
            if (slot := source.slot_of.get(column, -1)) in self._by_input:
                if (time_ns := item_at(batch.source_time_ns, row)) is None:
                    return None
                event = _Event(slot, time_ns, is_state(batch.layout.points[column]))
                for joint in self._by_input[slot]:
                    events.setdefault(joint, []).append(event)
        return events

    def before(self, source: InputLayout, batch: Batch, *, is_scan: bool) -> Iterator[Batch]:
        """Yield the results of the pending instants to which the readings of a batch do not belong."""
        if (events := self._events_of(source, batch)) is not None:
            return self.end([joint for joint in events if not joint.accepts(events[joint])])
        columns = columns_of(batch) if batch.part is None else source.slot_of
        slots = [source.slot_of[column] for column in columns if column in source.slot_of]
        joints = [joint for slot in slots for joint in self._by_input.get(slot, ())]
        return self.end([joint for joint in joints if not (is_scan and joint.delays_scans)])

    def is_awaited(self, source: InputLayout, batch: Batch, scanned: JointTags) -> bool:
        """Return whether a batch has further events of an instant for which a scan waits."""
        events = self._events_of(source, batch) or {}
        return any(joint in events and joint.accepts(events[joint]) for joint in self.delaying(scanned))

    def delaying(self, scanned: JointTags) -> list[JointEvents]:
        """Return the instants for which a complete scan waits: of its tags, or of those that they may use."""
        return [joint for joint in self.open if joint.delays_scans and joint.layouts <= scanned.layouts]

    def add(self, source: InputLayout, batch: Batch) -> Collection[JointEvents]:
        """Add timed events to their instants, and return those. Call it before the events are stored."""
        by_joint, now_ns = self._events_of(source, batch) or {}, batch.monotonic_ns
        for joint, events in by_joint.items():
            if joint.instant is None:
                if joint.has_missed(events, now_ns) and self._has_times(batch.layout):
                    wait_ns = min(max(2 * (now_ns - joint.opened_ns), WAIT_NS), WAIT_NS_MAX)
                    _extend_wait(joint, by_joint, wait_ns)
                joint.time_ns, joint.opened_ns, joint.read = events[0].time_ns, now_ns, set()
            joint.read.update(event.slot for event in events)
        joints = {joint: events for joint, events in by_joint.items() if self._waits(joint)}
        for joint, events in joints.items():
            instant = instant_of(batch)
            if joint.instant is None:
                self._open(joint)
            else:
                instant.is_retained &= joint.instant.is_retained
                instant.is_redelivered |= joint.instant.is_redelivered
            joint.instant = instant
            joint.has_state |= any(event.is_state for event in events)
            self._note_unsaved(joint)
        return joints

    def _waits(self, joint: JointEvents) -> bool:
        if not joint.wait_ns and len(joint.layouts) > 1:
            timed = (layout for layout in joint.layouts if self._has_times(layout))
            joint.wait_ns = WAIT_NS if len(list(islice(timed, 2))) == 2 else 0
        return bool(joint.wait_ns)

    def _open(self, joint: JointEvents) -> None:
        self.open[joint] = None
        joint.end_ns, joint.has_state, joint.checked = joint.opened_ns + joint.wait_ns, False, 0
        for tag in joint.with_state:
            if tag.has_own_scan:
                tag.held = tag.pick(self._slots.values), tag.pick(self._slots.qualities)

    def after(self, joints: Collection[JointEvents]) -> Iterator[Batch]:
        """Yield the results of those instants from `add` that are complete, once their events are stored."""
        complete = [joint for joint in joints if joint.instant is not None and self._is_complete(joint)]
        return self.end(complete)

    def _is_complete(self, joint: JointEvents) -> bool:
        while joint.checked < len(joint.reported):
            slot = joint.reported[joint.checked]
            time_ns = self._slots.source_ns[slot]
            is_behind = slot not in joint.read and (time_ns is None or time_ns < joint.time_ns)
            is_lost = self._slots.qualities[slot] & COMM_LOST
            if is_behind and not is_lost and self._has_times(self._layout_of[slot]):
                return False
            joint.checked += 1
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
                joint.instant = replace(
                    joint.instant, received_ns=other.received_ns, monotonic_ns=other.monotonic_ns
                )

    def end_for(self, tags: Iterable[CalculatedTag]) -> Iterable[Batch]:
        """Return the results of the pending instants of some tags."""
        return self.end([tag.events for tag in tags if tag.events is not None]) if self.open else ()

    def end_if(self, is_wanted: Callable[[CalculatedTag], bool]) -> Iterator[Batch]:
        """Like `end_for`, for the tags that pass a test."""
        return self.end([joint for joint in self.open if any(map(is_wanted, joint.tags))])

    def end(self, joints: Iterable[JointEvents]) -> Iterator[Batch]:
        """Yield the results of those that are pending, after the results that they use."""
        ending = list(dict.fromkeys(joint for joint in joints if joint in self.open))
        known = set(ending)
        for joint in ending:  # it grows
            used = [other for other in joint.uses if other in self.open and other not in known]
            known.update(used)
            ending += used
        ending.sort(key=lambda joint: (_arrival_ns(joint), len(joint.inputs)))
        for together in [list(group) for _, group in groupby(ending, key=_arrival_ns)]:
            yield from self._calculate(together)

    def _calculate(self, joints: Sequence[JointEvents]) -> Iterator[Batch]:
        ended = [(joint, joint.instant) for joint in joints if joint.instant is not None]
        for joint, instant in ended:
            del self.open[joint]
            joint.instant = None
            self._note_unsaved(joint)
            self._network.evaluate(joint.dependants, instant)
        read = set[int]().union(*[joint.read for joint, _ in ended])
        blocks = sorted({block for joint, _ in ended for block in joint.dependants.blocks}, key=ORDER)
        for result in report(blocks, ended[-1][1]) if ended else ():
            self.date(result, read)
            yield result


def _extend_wait(joint: JointEvents, others: Iterable[JointEvents], wait_ns: int) -> None:
    """Extend the wait of those `others` that have all inputs of `joint`, so that they wait for its tags."""
    for other in others:
        if other.wait_ns < wait_ns and joint.inputs <= other.inputs:
            other.wait_ns = wait_ns
            for tag in other.tags:
                tag.wait_ns = wait_ns


def _arrival_ns(joint: JointEvents) -> int:
    return NEVER_NS if joint.instant is None else joint.instant.monotonic_ns


def _union(sets: Sequence[frozenset[int]]) -> frozenset[int]:
    """Return the largest itself if it contains the others, so that the users of a total share its set."""
    largest = max(sets, key=len, default=frozenset[int]())
    others = [other for other in sets if other is not largest and not other <= largest]
    return largest.union(*others) if others else largest
