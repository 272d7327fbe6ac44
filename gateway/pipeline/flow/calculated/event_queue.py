"""The instants for which a group of tags is not calculated yet: timed events, and what has followed them."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import SAME_SAMPLE_NS, Instant
from gateway.pipeline.flow.calculated.slots import Slots, SlotState
from gateway.pipeline.flow.calculated.triggers import Dependants, dependants_of
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality

WAIT_NS_MAX: Final = 1_000_000_000
_TIME: Final = attrgetter("time_ns")


class Event(NamedTuple):
    """An event of one input."""

    slot: int
    time_ns: int
    is_state: bool


class EventInstant(msgspec.Struct):
    """The events of one time, or another reading that waits behind them."""

    time_ns: int  # of the devices; the other times are monotonic
    opened_ns: int
    limit_ns: int  # if it waited longer, it would delay itself or a later one by more than `WAIT_NS_MAX`
    newest: Instant  # the arrival of its last event
    read: dict[int, int] = {}  # the time of each event, by slot
    has_state: bool = False  # not all events are measurements
    checked: int = 0  # how many of the first `JointEvents.reported` are known not to be awaited
    others: set[int] = set()  # the further slots that it has changed
    dependants: Dependants | None = None  # what it triggers, if it is another reading
    callbacks: list[Callable[[], None]] = []  # called once its results have been put

    def accepts(self, events: Iterable[Event]) -> bool:
        """Return whether events belong to it."""
        return self.dependants is None and all(
            event.slot not in self.read
            and abs(event.time_ns - self.time_ns) <= SAME_SAMPLE_NS * (not (event.is_state or self.has_state))
            for event in events
        )

    def includes(self, inner: EventInstant) -> bool:
        """Return whether it has the events of an instant of a used group, or follows its reading."""
        if inner.dependants is not None:
            return self.dependants is not None and self.opened_ns >= inner.opened_ns
        return any(self.read.get(slot) == time_ns for slot, time_ns in inner.read.items())

    def has_missed(self, events: Iterable[Event], now_ns: int) -> bool:
        """Return whether events belong to it, and a longer wait would have included them."""
        return now_ns - self.opened_ns < WAIT_NS_MAX and all(
            event.time_ns == self.time_ns and event.slot not in self.read for event in events
        )


class JointEvents:
    """The tags that depend on the same device tags, and their pending instants."""

    def __init__(self, inputs: frozenset[int], layouts: frozenset[Layout], slots: Slots) -> None:
        self.inputs: Final = inputs
        self.layouts: Final = layouts  # those that are not polled
        self.reported: list[int] = []  # the inputs in those
        self.tags: Final[list[CalculatedTag]] = []
        self.uses: Final[dict[JointEvents, None]] = {}  # the others, as far as its tags use them directly
        self.has_clock = False  # time alone can advance one of its tags, or one that they use
        self.wait_ns = 0
        self.queue: Final[list[EventInstant]] = []
        self.instant: Instant | None = None  # the date of the next results, while the queue has any
        self.has_state = False  # since the queue was last empty, not all events were measurements
        self.last: EventInstant | None = None  # the last one that was calculated
        self._slots: Final = slots
        # by slot, for each pending change: the time of its instant, and the state that it has replaced
        self.replaced: Final[dict[int, deque[tuple[int, SlotState]]]] = {}

    @cached_property
    def dependants(self) -> Dependants:
        """The calculations at the end of an instant."""
        tags = self.tags
        return Dependants([t for t in tags if not t.has_own_scan], [t for t in tags if t.follows_changes])

    @cached_property
    def with_state(self) -> list[CalculatedTag]:
        """The tags whose saved state or scan class must take a pending instant into account."""
        return [tag for tag in self.tags if not tag.is_stateless]

    @cached_property
    def with_held(self) -> list[CalculatedTag]:
        """The tags that a scan class or an older event can calculate while instants are pending."""
        return [tag for tag in self.tags if tag.has_own_scan or tag.remembers]

    @cached_property
    def between(self) -> list[CalculatedTag]:
        """The other tags through which the events reach its tags, in order, from the last with a state."""
        used, tags = {slot for tag in self.tags for slot in tag.slots}, list[CalculatedTag]()
        for tag in reversed(dependants_of(self.reported, self._slots).tags):
            if tag.index in used and tag.events is not self:
                used.update(tag.slots if tag.is_stateless else ())
                tags.append(tag)
        return tags[::-1]

    @cached_property
    def inner_totals(self) -> list[CalculatedTag]:
        """The items of `between` that cannot be calculated again, so that their results must be kept."""
        return [tag for tag in self.between if not tag.is_stateless]

    @cached_property
    def kept(self) -> set[int]:
        """The slots from which its tags and the stateless ones `between` are calculated."""
        tags = [*self.tags, *(tag for tag in self.between if tag.is_stateless)]
        return {slot for tag in tags for slot in tag.slots} - {t.index for t in tags if not t.has_own_scan}

    @property
    def open_scan(self) -> Mapping[int, ValueAndQuality]:
        """The values that its tags see in place of the inputs of an unfinished scan."""
        joint = self.tags[0].joint
        return joint.before if joint is not None and joint.is_open else {}

    @property
    def end_ns(self) -> int:
        """The monotonic deadline of the first pending instant."""
        return min(self.queue[0].opened_ns + self.wait_ns, self.queue[0].limit_ns)

    def _accepting(self, events: Sequence[Event]) -> EventInstant | None:
        at = first = bisect_right(self.queue, self._time_of(events), key=_TIME)
        while first and self.queue[first := first - 1].dependants is not None:
            pass
        return next((each for each in self.queue[first : at + 1] if each.accepts(events)), None)

    def _time_of(self, events: Sequence[Event]) -> int:
        """Return the time by which events are sorted. Those of one tag keep their order."""
        earlier = [self.replaced[event.slot][-1][0] for event in events if event.slot in self.replaced]
        return max([events[0].time_ns, *earlier])

    def add(self, events: Sequence[Event], arrival: Instant) -> EventInstant:
        """Add events to their instant, before they are stored, and return it."""
        if not self.queue:
            self.has_state = False
            self.hold()
        if (own := self._accepting(events)) is None:
            time_ns, now_ns = self._time_of(events), arrival.monotonic_ns
            at = bisect_right(self.queue, time_ns, key=_TIME)
            limit_ns = self.queue[at].limit_ns if at < len(self.queue) else now_ns + WAIT_NS_MAX
            self.queue.insert(at, own := EventInstant(time_ns, now_ns, limit_ns, arrival))
        else:
            arrival.is_retained &= own.newest.is_retained
            arrival.is_redelivered |= own.newest.is_redelivered
            own.newest = arrival
        for event in events:
            if event.slot not in own.read:
                replaced = self.replaced.setdefault(event.slot, deque())
                replaced.append((own.time_ns, self._slots.state(event.slot)))
            own.read[event.slot] = event.time_ns
            own.has_state |= event.is_state
        self.has_state |= own.has_state
        if own is self.queue[0]:
            self.instant = arrival
        return own

    def add_reading(self, dependants: Dependants, arrival: Instant, before: Mapping[int, SlotState]) -> None:
        """Append another reading to the queue. It has replaced the states `before`."""
        tags = [tag for tag in dependants.tags if tag.events is self and not tag.has_own_scan]
        own = Dependants(tags, [tag for tag in dependants.accumulators if tag.events is self])
        if tags or own.accumulators:
            now_ns = arrival.monotonic_ns
            self.queue.append(EventInstant(self.queue[-1].time_ns, now_ns, now_ns, arrival, dependants=own))
            self.keep(self.queue[-1], {**before, **self._slots.states_with(self.open_scan)})

    def keep(self, instant: EventInstant, before: Mapping[int, SlotState]) -> None:
        """Keep the states that an instant replaces, for the earlier ones."""
        for slot in before.keys() - instant.others:
            self.replaced.setdefault(slot, deque()).append((instant.time_ns, before[slot]))
        instant.others.update(before)

    def forget_totals(self) -> None:
        """Let all instants see the current `inner_totals`, because older events have changed them."""
        for slot in self.replaced.keys() & {tag.index for tag in self.inner_totals}:
            state = self._slots.state(slot)
            self.replaced[slot] = deque([(time_ns, state) for time_ns, _ in self.replaced[slot]])

    def pop(self) -> dict[int, SlotState]:
        """Remove the first instant. Return its states of the slots that later ones have changed."""
        first = self.queue.pop(0)
        self.last = first if first.dependants is None else self.last
        for slot in (*first.read, *first.others):
            self.replaced[slot].popleft()
            if not self.replaced[slot]:
                del self.replaced[slot]
        return {slot: replaced[0][1] for slot, replaced in self.replaced.items()}

    def hold(self) -> None:
        """Keep the current inputs for the tags `with_held`."""
        values, qualities, scan = self._slots.values, self._slots.qualities, self.open_scan
        for tag in self.with_held:
            tag.held = {slot: scan.get(slot) or (values[slot], qualities[slot]) for slot in tag.slots}
