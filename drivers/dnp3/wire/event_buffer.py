"""Events of an outstation for one master, from when they happened until that master confirmed them."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec

from drivers.dnp3.wire import layouts
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.layouts import LAYOUTS, OCTETS_BY_VARIATION
from drivers.dnp3.wire.points import ANALOG_COMMAND_EVENT, columns, with_room
from drivers.dnp3.wire.terms import Indications
from gateway.core.errors import LocalProtocolError

CLASSES: Final = (1, 2, 3)
HAS_EVENTS: Final = {
    1: Indications.CLASS_1_EVENTS, 2: Indications.CLASS_2_EVENTS, 3: Indications.CLASS_3_EVENTS
}  # fmt: skip
_HEADER_SIZE: Final = 5  # with a count of two octets
_INDEX_SIZE: Final = 2
_COMMON_TIME_SIZE: Final = 10
_DELAY_MAX_MS: Final = 0xFFFF


class Events(NamedTuple):
    """One event or more of one kind, oldest first, in columns of equal length.

    `group`: of events, as 2 for binary inputs; `variation`: unless the master asks for another. `flags`: with
    the state of binary and double-bit points. `values`: numbers; octets for group 111, whose variation is
    their length. `times_ms`: UTC, since 1970. `token`: comes back in `Confirmed`, once for all of them.
    `is_synchronized`: whether the clock of their times was; only a variation with a relative time can say so.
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
        """Some of them."""
        return self._replace(
            points=self.points[start:stop], flags=self.flags[start:stop],
            values=self.values[start:stop], times_ms=self.times_ms[start:stop],
        )  # fmt: skip


class Choice(msgspec.Struct):
    """Which events a response shall have. `group`: 0 for any; `variation`: 0 as each event says."""

    classes: frozenset[int]
    group: int = 0
    variation: int = 0
    left: int | None = None  # so many more; None: all


class _BufferedEvents:
    """Events with how far the master has them: those before `start` are done with, those before `told` are in
    the response that waits for its CONFIRM.
    """

    __slots__ = ("event_class", "events", "number", "since_ns", "size", "start", "told")

    def __init__(self, number: int, event_class: int, since_ns: int, events: Events) -> None:
        self.number = number
        self.event_class = event_class
        self.since_ns = since_ns
        self.events = events
        self.size = len(events.points)
        self.start = self.told = 0


class EventBuffer:
    """Three classes, each with a limit; the oldest event of a full class falls out and is told.

    `report` writes events into a response; `confirm` takes exactly these out, `forget` leaves them for the
    next.

    An owner that keeps more events elsewhere says so in `elsewhere`: the master hears that there are some.
    Its `refill` is called before a response is made, to `add` what there is room for; not while one READ is
    being answered, which otherwise would have no end.
    """

    def __init__(self, limits: tuple[int, int, int] = (1000, 1000, 1000)) -> None:
        if min(limits) < 0:
            raise LocalProtocolError(f"event buffer: found the limits {limits}, expected 0 or more")
        self.limits: Final = dict(zip(CLASSES, limits, strict=True))
        self.lost = 0  # events that fell out, ever
        self.refill: Callable[[], None] = lambda: None
        self.elsewhere: set[int] = set()  # classes of which the owner has more than is here
        self._kept: Final[dict[int, dict[int, _BufferedEvents]]] = {
            one: {} for one in CLASSES
        }  # oldest first
        self._count: Final = dict.fromkeys(CLASSES, 0)  # of events, by class
        self._number = 0
        self._reported: list[
            _BufferedEvents
        ] = []  # what the response that waits for its CONFIRM has something of
        self._overflown: set[int] = set()  # classes that lost something and are still full
        self._latest: dict[tuple[int, int], int] = {}  # group and point → number; of those that `replace`

    def add(self, event_class: int, events: Iterable[Events], now_ns: int) -> list[object]:
        """Keep events of class 1, 2 or 3, oldest first. Tokens of what fell out of it, which is a loss.

        An owner that must lose none asks `capacity` first. Raises LocalProtocolError for another class.
        """
        kept = self._kept.get(event_class)
        if kept is None:
            raise LocalProtocolError(f"event of class {event_class}: expected 1, 2 or 3")
        for one in events:
            if one.group not in OCTETS_BY_VARIATION and (one.group, one.variation) not in LAYOUTS:
                raise LocalProtocolError(f"event g{one.group}v{one.variation}: there is no such variation")
            self._number += 1
            kept[self._number] = _BufferedEvents(self._number, event_class, now_ns, one)
            self._count[event_class] += len(one.points)
        fallen = []
        while (excess := self._count[event_class] - self.limits[event_class]) > 0:
            oldest = next(iter(kept.values()))
            count = min(excess, oldest.size - oldest.start)
            oldest.start += count
            oldest.told = max(oldest.told, oldest.start)
            self._count[event_class] -= count
            self.lost += count
            self._overflown.add(event_class)
            if oldest.start == oldest.size:
                fallen.append(kept.pop(oldest.number).events.token)
        return fallen

    def replace(self, event_class: int, event: Events, now_ns: int) -> list[object]:
        """As `add`, for one event of a point of which only the last counts. Tokens of what is not needed any
        more.

        What is in a response stays in it.
        """
        key = (event.group, event.points[0])
        older = self._latest.get(key)
        gone = []
        if older is not None and all(one.number != older for one in self._reported):
            found = self._kept[event_class].pop(older, None)
            if found is not None:
                self._count[event_class] -= 1
                gone = [found.events.token]
        fallen = self.add(event_class, (event,), now_ns)
        self._latest[key] = self._number
        return gone + fallen

    def note_loss(self, event_class: int) -> None:
        """The owner lost events of this class elsewhere: the next response says so."""
        self._overflown.add(event_class)

    def capacity(self, event_class: int) -> int:
        """How many more events of this class find room."""
        return self.limits[event_class] - self._count[event_class]

    def waiting(self, classes: Iterable[int]) -> int:
        """Events of these classes that are in no response."""
        return sum(self._count[one] - self._told(one) for one in classes)

    def oldest_ns(self, classes: Iterable[int]) -> int | None:
        """Since when the oldest event of these classes is here."""
        return min(
            (next(iter(self._kept[one].values())).since_ns for one in classes if self._kept[one]),
            default=None,
        )

    def indications(self) -> Indications:
        """Which classes have events that no response has, and whether some were lost."""
        found = Indications(0)
        for one in CLASSES:
            if self._count[one] > self._told(one) or one in self.elsewhere:
                found |= HAS_EVENTS[one]
        return found | Indications.EVENTS_LOST if self._overflown else found

    def report(self, choices: list[Choice], room: int) -> tuple[list[bytes], bool]:
        """Octets with the events of these choices, oldest first, and whether all of them found room.

        What was written is out of the choices; those that are done are removed from the list.
        """
        out: list[bytes] = []
        while choices:
            choice = choices[0]
            run: list[Events] = []  # behind one header
            kind, size, low, high = (0, 0), 0, 0, 0  # of the run; the times that one header can say
            is_synchronized = True
            for kept in self._chosen(choice):
                events = kept.events
                found = (events.group, variation := choice.variation or events.variation)
                is_relative = found in layouts.RELATIVE
                while kept.told < kept.size and choice.left != 0:
                    left = kept.size - kept.told
                    if events.group == ANALOG_COMMAND_EVENT:  # each as its value has room
                        found, left = (events.group, with_room(variation, events.values[kept.told])), 1
                    first_ms = events.times_ms[kept.told]
                    is_other_clock = is_relative and events.is_synchronized is not is_synchronized
                    if found != kind or is_other_clock or (is_relative and not low <= first_ms <= high):
                        _write(run, kind, out)
                        run = []
                        kind, is_synchronized = found, events.is_synchronized
                        size, header = _sizes(*kind)
                        low, high = first_ms - _DELAY_MAX_MS // 2, first_ms + _DELAY_MAX_MS // 2
                        room -= header
                    count = min(left, room // size)
                    if count <= 0:
                        _write(run, kind, out)
                        return out, False
                    if choice.left is not None:
                        count = min(count, choice.left)
                    part = events.part(kept.told, kept.told + count)
                    if is_relative:
                        is_near = [low <= one <= high for one in part.times_ms]
                        count = count if all(is_near) else is_near.index(False)
                        part = part.part(0, count)
                    run.append(part)
                    room -= count * size
                    self._take(kept, count, choice)
            _write(run, kind, out)
            choices.pop(0)
        return out, True

    def confirm(self) -> list[object]:
        """The master has what was reported: it goes out of the buffer. Tokens of what it has all of, in order
        of the report.
        """
        tokens = []
        for kept in self._reported:
            count = kept.told - kept.start
            kept.start = kept.told
            self._count[kept.event_class] -= count
            if count and kept.start == kept.size:
                tokens.append(self._kept[kept.event_class].pop(kept.number).events.token)
        self._reported.clear()
        self._overflown = {one for one in self._overflown if self.capacity(one) <= 0}
        return tokens

    def forget(self) -> list[object]:
        """Nobody confirmed what was reported: it stays. Its tokens."""
        tokens = [kept.events.token for kept in self._reported]
        for kept in self._reported:
            kept.told = kept.start
        self._reported.clear()
        return tokens

    def _told(self, event_class: int) -> int:
        """Events of a class that are in the response that waits."""
        return sum(one.told - one.start for one in self._reported if one.event_class == event_class)

    def _take(self, kept: _BufferedEvents, count: int, choice: Choice) -> None:
        """These are in the response."""
        if kept.told == kept.start:
            self._reported.append(kept)
        kept.told += count
        if choice.left is not None:
            choice.left -= count

    def _chosen(self, choice: Choice) -> Iterator[_BufferedEvents]:
        kept = [self._kept[one].values() for one in choice.classes if self._kept[one]]
        for one in kept[0] if len(kept) == 1 else heapq.merge(*kept, key=_since):
            if choice.left == 0:
                return
            if one.told < one.size and choice.group in (0, one.events.group):
                yield one


def _since(kept: _BufferedEvents) -> tuple[int, int]:
    """When it happened: of what waited elsewhere one class may have come here before another."""
    return kept.events.times_ms[0], kept.number


def _write(run: list[Events], kind: tuple[int, int], out: list[bytes]) -> None:
    """`kind`: group and variation of all of them."""
    if not run:
        return
    points, flags, values, times = (
        column[0] if len(run) == 1 else [*chain.from_iterable(column)]
        for column in zip(*[one[2:6] for one in run], strict=True)
    )
    if kind in layouts.RELATIVE:
        common = min(times)
        out.append(codec.encode_one(codec.single(51, 1 if run[0].is_synchronized else 2, common)))
        found: list[Sequence[Any]] = [flags, [one - common for one in times]]
    else:
        found = columns(*kind, flags, values, times)
    out.append(codec.encode_one(codec.indexed(*kind, points, *found)))


@cache
def _sizes(group: int, variation: int) -> tuple[int, int]:
    """Octets of an event with its index, and of the header in front of a run of them."""
    layout = LAYOUTS.get((group, variation))
    common = _COMMON_TIME_SIZE if (group, variation) in layouts.RELATIVE else 0
    return _INDEX_SIZE + (variation if layout is None else layout.size), _HEADER_SIZE + common
