"""An outstation's event buffer for one master. Events stay in it until that master confirms them."""

from __future__ import annotations

import enum
import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec

from drivers.dnp3.wire import layouts
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.layouts import LAYOUTS, OCTETS_BY_VARIATION
from drivers.dnp3.wire.points import ANALOG_COMMAND_EVENT, columns, variation_for_value
from drivers.dnp3.wire.terms import Indications
from gateway.core.errors import LocalProtocolError

CLASSES: Final = (1, 2, 3)
HAS_EVENTS: Final = {
    1: Indications.CLASS_1_EVENTS, 2: Indications.CLASS_2_EVENTS, 3: Indications.CLASS_3_EVENTS
}  # fmt: skip
_HEADER_SIZE: Final = 5  # with a two-octet count
_INDEX_SIZE: Final = 2
_COMMON_TIME_SIZE: Final = 10
_DELAY_MAX_MS: Final = 0xFFFF


class Events(NamedTuple):
    """One or more events of the same kind, oldest first, as columns of equal length.

    `group` is the event group, such as 2 for binary inputs. `variation` applies unless the master requests
    another. `flags` include the state of binary and double-bit points. `values` are numbers, or octets for
    group 111, whose variation is their length. `times_ms` are UTC since 1970.

    `token` is returned once in `Confirmed` for all these events. `is_synchronized` says whether the source
    clock was synchronised, which only relative-time variations can convey.
    """

    group: int
    variation: int
    points: Sequence[int]
    flags: Sequence[int]
    values: Sequence[Any]
    times_ms: Sequence[int]
    token: object = None
    is_synchronized: bool = True

    def part(self, start: int, stop: int | None = None) -> Events:
        """Return a slice of the events."""
        return self._replace(
            points=self.points[start:stop], flags=self.flags[start:stop],
            values=self.values[start:stop], times_ms=self.times_ms[start:stop],
        )  # fmt: skip


class Rank(enum.IntEnum):
    """The order in which a response takes events. All events of a point must have the same rank."""

    STATUS = 0  # has its own room in each class
    FIRST = 1
    OTHER = 2


class Choice(msgspec.Struct):
    """A selection of events for a response.

    `group` 0 means any group, and `variation` 0 each event's default.
    """

    classes: frozenset[int]
    group: int = 0
    variation: int = 0
    left: int | None = None  # remaining count, or None for all


class _BufferedEvents:
    """Buffered events and their delivery progress.

    Events before `start` are finished. Those from there to `reported` are in the response that awaits a
    CONFIRM.
    """

    __slots__ = ("event_class", "events", "number", "rank", "reported", "since_ns", "size", "start")

    def __init__(self, number: int, event_class: int, rank: Rank, since_ns: int, events: Events) -> None:
        self.number = number
        self.rank = rank
        self.event_class = event_class
        self.since_ns = since_ns
        self.events = events
        self.size = len(events.points)
        self.start = self.reported = 0


class EventBuffer:
    """The events of three classes, each with a limit.

    A full class drops its oldest event and reports the overflow.

    `report` writes events into a response. `confirm` then removes exactly those events, and
    `requeue_unconfirmed` keeps them for the next response.

    An owner that stores further events lists their classes in `elsewhere`, so that the master sees that
    events are pending. Its `refill` callback is called before a response is built, to `add` events that fit.
    Between the fragments of one READ, which must end, only `refill_status` is called.
    """

    def __init__(self, limits: tuple[int, int, int] = (1000, 1000, 1000)) -> None:
        if min(limits) < 0:
            raise LocalProtocolError(f"event buffer: found the limits {limits}, expected 0 or more")
        self.limits: Final = dict(zip(CLASSES, limits, strict=True))
        self.lost = 0  # total number of dropped events
        self.refill: Callable[[], None] = lambda: None
        self.refill_status: Callable[[], None] = lambda: None
        self.elsewhere: set[int] = set()  # classes for which the owner has further events
        self._entries: Final[dict[int, list[dict[int, _BufferedEvents]]]] = {
            event_class: [{} for _ in Rank] for event_class in CLASSES
        }  # by class and rank, oldest first
        self._counts: Final = {event_class: [0 for _ in Rank] for event_class in CLASSES}  # of events
        self._number = 0
        self._reported: list[_BufferedEvents] = []  # entries in the response that awaits a CONFIRM
        self._overflowed: set[int] = set()  # classes that have overflowed and are still full
        self._is_loss_new = False  # no response with events has followed the last `record_loss`
        self._latest: dict[tuple[int, int], int] = {}  # entry number by (group, point), for `replace`

    def add(
        self, event_class: int, events: Iterable[Events], now_ns: int, rank: Rank = Rank.OTHER
    ) -> list[object]:
        """Add events of class 1, 2 or 3, oldest first. Return the tokens of any entries lost to overflow.

        Check `capacity` first to avoid losses. Raises LocalProtocolError for any other class.
        """
        if event_class not in self._entries:
            raise LocalProtocolError(f"event of class {event_class}: expected 1, 2 or 3")
        entries, counts = self._entries[event_class][rank], self._counts[event_class]
        for group_events in events:
            if (
                group_events.group not in OCTETS_BY_VARIATION
                and (group_events.group, group_events.variation) not in LAYOUTS
            ):
                raise LocalProtocolError(
                    f"event g{group_events.group}v{group_events.variation}: there is no such variation"
                )
            self._number += 1
            entries[self._number] = _BufferedEvents(self._number, event_class, rank, now_ns, group_events)
            counts[rank] += len(group_events.points)
        dropped = []
        while (excess := -self.capacity(event_class, rank)) > 0:
            oldest = next(iter(entries.values()))
            count = min(excess, oldest.size - oldest.start)
            oldest.start += count
            oldest.reported = max(oldest.reported, oldest.start)
            counts[rank] -= count
            self.lost += count
            self._overflowed.add(event_class)
            if oldest.start == oldest.size:
                dropped.append(entries.pop(oldest.number).events.token)
        return dropped

    def replace(self, event_class: int, event: Events, now_ns: int, rank: Rank = Rank.OTHER) -> list[object]:
        """Add one event that supersedes the point's previous one, unless that is already in a response.

        Return the tokens of the events that were superseded or lost to overflow.
        """
        key = (event.group, event.points[0])
        older = self._latest.get(key)
        superseded = []
        if older is not None and all(entry.number != older for entry in self._reported):
            previous = self._entries[event_class][rank].pop(older, None)
            if previous is not None:
                self._counts[event_class][rank] -= 1
                superseded = [previous.events.token]
        dropped = self.add(event_class, (event,), now_ns, rank)
        self._latest[key] = self._number
        return superseded + dropped

    def record_loss(self, event_class: int) -> None:
        """Record that the owner has lost events of this class, so that the next response indicates an
        overflow.
        """
        self._overflowed.add(event_class)
        self._is_loss_new = True

    def on_indicated(self) -> None:
        """Record that a response has the `indications`. Without events, no CONFIRM could end an overflow."""
        if self._overflowed and not self.elsewhere and not any(map(any, self._counts.values())):
            self._overflowed.clear()

    def clear(self) -> None:
        """Discard all events without returning their tokens. No response may be awaiting its CONFIRM."""
        for event_class in CLASSES:
            self._entries[event_class] = [{} for _ in Rank]
            self._counts[event_class] = [0 for _ in Rank]

    def capacity(self, event_class: int, rank: Rank = Rank.OTHER) -> int:
        """Return how many more events of this class and rank fit in the buffer."""
        status, first, other = self._counts[event_class]
        return self.limits[event_class] - (status if rank is Rank.STATUS else first + other)

    def has_status(self, classes: Iterable[int]) -> bool:
        """Return whether one of these classes has status events."""
        return any(self._counts[event_class][Rank.STATUS] for event_class in classes)

    def waiting(self, classes: Iterable[int]) -> int:
        """Return the number of events of these classes that are not yet in a response."""
        return sum(sum(self._counts[number]) - self._reported_count(number) for number in classes)

    def oldest_ns(self, classes: Iterable[int]) -> int | None:
        """Return when the oldest event of these classes was buffered, or None."""
        return min(
            (
                next(iter(entries.values())).since_ns
                for event_class in classes
                for entries in self._entries[event_class]
                if entries
            ),
            default=None,
        )

    def indications(self) -> Indications:
        """Return the indications for classes with unreported events and for overflow."""
        result = Indications(0)
        for event_class in CLASSES:
            if event_class in self.elsewhere or sum(self._counts[event_class]) > self._reported_count(
                event_class
            ):
                result |= HAS_EVENTS[event_class]
        return result | Indications.EVENTS_LOST if self._overflowed else result

    def report(self, choices: list[Choice], free: int) -> tuple[list[bytes], bool]:
        """Encode the selected events by rank and age, and return the octets and whether all events fitted.

        `choices` is updated in place: counts are reduced, and completed choices are removed.
        """
        out: list[bytes] = []
        self._is_loss_new = False
        while choices:
            choice = choices[0]
            run: list[Events] = []  # events that share one header
            kind, size, low, high = (0, 0), 0, 0, 0  # for the run; low and high bound its relative times
            is_synchronized = True
            for buffered in self._chosen(choice):
                events = buffered.events
                event_kind = (events.group, variation := choice.variation or events.variation)
                is_relative = event_kind in layouts.RELATIVE
                while buffered.reported < buffered.size and choice.left != 0:
                    left = buffered.size - buffered.reported
                    if events.group == ANALOG_COMMAND_EVENT:  # the variation depends on each value's size
                        event_kind, left = (
                            (events.group, variation_for_value(variation, events.values[buffered.reported])),
                            1,
                        )
                    first_ms = events.times_ms[buffered.reported]
                    is_other_clock = is_relative and events.is_synchronized is not is_synchronized
                    if event_kind != kind or is_other_clock or (is_relative and not low <= first_ms <= high):
                        _write(run, kind, out)
                        run = []
                        kind, is_synchronized = event_kind, events.is_synchronized
                        size, header = _sizes(*kind)
                        low, high = first_ms - _DELAY_MAX_MS // 2, first_ms + _DELAY_MAX_MS // 2
                        free -= header
                    count = min(left, free // size)
                    if count <= 0:
                        _write(run, kind, out)
                        return out, False
                    if choice.left is not None:
                        count = min(count, choice.left)
                    part = events.part(buffered.reported, buffered.reported + count)
                    if is_relative:
                        is_near = [low <= time_ms <= high for time_ms in part.times_ms]
                        count = count if all(is_near) else is_near.index(False)
                        part = part.part(0, count)
                    run.append(part)
                    free -= count * size
                    self._mark_reported(buffered, count, choice)
            _write(run, kind, out)
            choices.pop(0)
        return out, True

    def confirm(self) -> list[object]:
        """Remove the reported events, which the master has confirmed.

        Return the tokens of the entries that are now complete, in reporting order.
        """
        tokens = []
        for buffered in self._reported:
            count = buffered.reported - buffered.start
            buffered.start = buffered.reported
            self._counts[buffered.event_class][buffered.rank] -= count
            if count and buffered.start == buffered.size:
                del self._entries[buffered.event_class][buffered.rank][buffered.number]
                tokens.append(buffered.events.token)
        self._reported.clear()
        if not self._is_loss_new:
            self._overflowed = {number for number in self._overflowed if self.capacity(number) <= 0}
        return tokens

    def requeue_unconfirmed(self) -> list[object]:
        """Keep the reported events for the next response, because they were not confirmed.

        Return their tokens.
        """
        tokens = [buffered.events.token for buffered in self._reported]
        for buffered in self._reported:
            buffered.reported = buffered.start
        self._reported.clear()
        return tokens

    def _reported_count(self, event_class: int) -> int:
        """Return the number of a class's events in the response that awaits a CONFIRM."""
        return sum(
            entry.reported - entry.start for entry in self._reported if entry.event_class == event_class
        )

    def _mark_reported(self, buffered: _BufferedEvents, count: int, choice: Choice) -> None:
        """Mark `count` events of an entry as included in the response."""
        if buffered.reported == buffered.start:
            self._reported.append(buffered)
        buffered.reported += count
        if choice.left is not None:
            choice.left -= count

    def _chosen(self, choice: Choice) -> Iterator[_BufferedEvents]:
        for by_class in zip(*[self._entries[event_class] for event_class in choice.classes], strict=True):
            queues = [entries.values() for entries in by_class if entries]
            for entry in queues[0] if len(queues) == 1 else heapq.merge(*queues, key=_event_order):
                if choice.left == 0:
                    return
                if entry.reported < entry.size and choice.group in (0, entry.events.group):
                    yield entry


def _event_order(buffered: _BufferedEvents) -> tuple[int, int]:
    """Return a sort key by event time, because classes refilled from elsewhere may be buffered
    out of order.
    """
    return buffered.events.times_ms[0], buffered.number


def _write(run: list[Events], kind: tuple[int, int], out: list[bytes]) -> None:
    """Encode a run of events under one header. `kind` is their (group, variation)."""
    if not run:
        return
    points, flags, values, times = (
        column[0] if len(run) == 1 else [*chain.from_iterable(column)]
        for column in zip(*[events[2:6] for events in run], strict=True)
    )
    if kind in layouts.RELATIVE:
        common = min(times)
        out.append(codec.encode_one(codec.single(51, 1 if run[0].is_synchronized else 2, common)))
        fields: list[Sequence[Any]] = [flags, [time_ms - common for time_ms in times]]
    else:
        fields = columns(*kind, flags, values, times)
    out.append(codec.encode_one(codec.indexed_objects(*kind, points, *fields)))


@cache
def _sizes(group: int, variation: int) -> tuple[int, int]:
    """Return the size of one event with its index, and the size of the header before a run."""
    layout = LAYOUTS.get((group, variation))
    common = _COMMON_TIME_SIZE if (group, variation) in layouts.RELATIVE else 0
    return _INDEX_SIZE + (variation if layout is None else layout.size), _HEADER_SIZE + common
