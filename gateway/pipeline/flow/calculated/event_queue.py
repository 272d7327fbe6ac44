"""The instants of timed events for which a group of tags is not calculated yet, in the order of time."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import SAME_SAMPLE_NS, Instant
from gateway.pipeline.flow.calculated.slots import Slots, SlotState
from gateway.pipeline.flow.calculated.triggers import Dependants, dependants_of

WAIT_NS_MAX: Final = 1_000_000_000
_TIME: Final = attrgetter("time_ns")


class Event(NamedTuple):
    """An event of one input."""

    slot: int
    time_ns: int
    is_state: bool


class EventInstant(msgspec.Struct):
    """The events of one time."""

    time_ns: int  # of the devices; the other times are monotonic
    opened_ns: int
    limit_ns: int  # if it waited longer, it would delay itself or a later one by more than `WAIT_NS_MAX`
    newest: Instant  # the arrival of its last event
    read: dict[int, int] = {}  # the time of each event, by slot
    has_state: bool = False  # not all events are measurements
    checked: int = 0  # how many of the first `JointEvents.reported` are known not to be awaited

    def accepts(self, events: Iterable[Event]) -> bool:
        """Return whether events belong to it."""
        return all(
            event.slot not in self.read
            and abs(event.time_ns - self.time_ns) <= SAME_SAMPLE_NS * (not (event.is_state or self.has_state))
            for event in events
        )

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
        # by slot, for each pending event: the time of its instant, and the state that it has replaced
        self._replaced: Final[dict[int, deque[tuple[int, SlotState]]]] = {}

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

    @cached_property
    def between(self) -> list[CalculatedTag]:
        """The other tags through which the events reach its tags, in order."""
        used, tags = {slot for tag in self.tags for slot in tag.slots}, list[CalculatedTag]()
        for tag in reversed(dependants_of(self.reported, self._slots).tags):
            if tag.index in used and tag.events is not self:
                used.update(tag.slots)
                tags.append(tag)
        return tags[::-1]

    @cached_property
    def can_queue(self) -> bool:
        """Whether all that its tags use can be calculated again without the later events."""
        return all(tag.is_stateless for tag in self.between)

    @property
    def end_ns(self) -> int:
        """The monotonic deadline of the first pending instant."""
        return min(self.queue[0].opened_ns + self.wait_ns, self.queue[0].limit_ns)

    def accepting(self, events: Sequence[Event]) -> EventInstant | None:
        """Return the pending instant to which events belong."""
        at = bisect_right(self.queue, self._time_of(events), key=_TIME)
        return next((each for each in self.queue[max(at - 1, 0) : at + 1] if each.accepts(events)), None)

    def _time_of(self, events: Sequence[Event]) -> int:
        """Return the time by which events are sorted. Those of one tag keep their order."""
        earlier = [self._replaced[event.slot][-1][0] for event in events if event.slot in self._replaced]
        return max([events[0].time_ns, *earlier])

    def add(self, events: Sequence[Event], arrival: Instant) -> None:
        """Add events to their instant, before they are stored."""
        if not self.queue:
            self.has_state = False
            self.hold()
        if (own := self.accepting(events)) is None:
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
                replaced = self._replaced.setdefault(event.slot, deque())
                replaced.append((own.time_ns, self._slots.state(event.slot)))
            own.read[event.slot] = event.time_ns
            own.has_state |= event.is_state
        self.has_state |= own.has_state
        if own is self.queue[0]:
            self.instant = arrival

    def pop(self) -> dict[int, SlotState]:
        """Move the first instant to `last`. Return its states of the inputs that have later events."""
        self.last = self.queue.pop(0)
        for slot in self.last.read:
            self._replaced[slot].popleft()
            if not self._replaced[slot]:
                del self._replaced[slot]
        return {slot: replaced[0][1] for slot, replaced in self._replaced.items()}

    def hold(self) -> None:
        """Keep the current inputs for the tags that a scan class calculates while instants are pending."""
        for tag in self.with_state:
            if tag.has_own_scan:
                tag.held = tag.pick(self._slots.values), tag.pick(self._slots.qualities)
