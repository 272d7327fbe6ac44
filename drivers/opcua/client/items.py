"""The tags of a link, and what is known of each: monitored by the server, polled, or not to be read now."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

import msgspec

from drivers.opcua.client.address import NodeAddress
from drivers.opcua.client.own_types import StructureField
from drivers.opcua.client.span import Mark, Span, after, mark_at, mark_of
from drivers.opcua.client.tag_keys import EventField, MethodArguments
from drivers.opcua.client.values import OVERFLOW_BITS, TagValue, Types, field_shown, shown
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.client.device_health import DeviceHealth
from gateway.client.event_batcher import EventBatcher
from gateway.core import quality as q
from gateway.core.batch import Cause
from gateway.core.clock import Clock
from gateway.core.figures import counted
from gateway.core.point import Point, Value, ValueType
from gateway.core.ports import Receipt, Sink
from gateway.core.quality import Quality

RETRY_S: Final = 5.0  # until a tag is tried again that could not be read; then longer
RETRY_MAX_S: Final = 300.0
EVENTS_SEEN_MAX: Final = 10_000  # for each tag
NAMED_MAX: Final = 10  # tags in a line for people
RECEIPTS_MAX: Final = 1000  # of batches that are not on disk yet
STEP_BACK_NS: Final = 60_000_000_000  # so much earlier than before is no late value: a clock was set
WARN_NS: Final = 600_000_000_000  # so long people are told of lost values
_log = logging.getLogger("gateway.link")


class Device:
    """One device."""

    def __init__(self, health: DeviceHealth, batcher: EventBatcher) -> None:
        self.health: Final = health
        self.batcher: Final = batcher
        self.faults: dict[str, str] = {}  # by tag, why it cannot be read or shown
        self._changed: dict[str, str] = {}  # what nobody was told yet

    def fault(self, tag: str, reason: str) -> None:
        """What is wrong with a tag; empty: nothing any more. `say_faults` tells people."""
        if self.faults.get(tag, "") == reason:
            return
        self._changed[tag] = reason
        if reason:
            self.faults[tag] = reason
        else:
            del self.faults[tag]

    def say_faults(self) -> None:
        """One line for all tags that changed: a server that has just started may know none of them."""
        if not self._changed:
            return
        changed, self._changed = self._changed, {}
        device = self.health.name
        bad = {tag: reason for tag, reason in changed.items() if reason}
        if bad:
            _log.warning("tags cannot be read", extra={"device": device, "tags": tag_list(bad)})
        if len(bad) < len(changed):
            good = {tag: "" for tag in changed if tag not in bad}
            _log.info("tags can be read again", extra={"device": device, "tags": tag_list(good)})
        self.show_faults()

    def show_faults(self) -> None:
        """What the status says of the device while its server answers."""
        self.health.reason = tag_list(self.faults)


def tag_list(faults: Mapping[str, str]) -> str:
    """Tags for people, each with what is wrong with it."""
    names = [f"{tag}: {why}" if why else tag for tag, why in islice(faults.items(), NAMED_MAX)]
    more = len(faults) - len(names)
    return "; ".join(names) + (f" and {more} more tags" if more else "")


class Method(NamedTuple):
    """As the server has it."""

    owner: NodeId  # the object
    node: NodeId
    takes: tuple[StructureField, ...]


class Item:
    """One tag: a variable, a method or the events of a node."""

    def __init__(
        self,
        station: Device,
        point: Point,
        column: int,
        *,
        kind: ValueType,
        address: NodeAddress,
        root: NodeAddress | None,
        period_ns: int,
        sampling_ns: int,
        deadband: float,
        call: MethodArguments | None = None,
        events: Sequence[EventField] = (),
    ) -> None:
        """`call`: it is a method. `events`: the fields of each event."""
        self.station: Final = station
        self.point: Final = point
        self.column: Final = column
        self.kind: Final = kind  # of the server's value, before an expression
        self.address: Final = address
        self.root: Final = root
        self.period_ns: Final = period_ns
        self.sampling_ns: Final = sampling_ns
        self.deadband: Final = deadband
        self.call: Final = call
        self.events: Final = tuple(events)
        self.last: DataValue | None = None  # for `gateway explain`
        self.source_ns = 0  # the latest time that the server gave, also of sessions before
        self.source_value: Any = None  # of the last value with this time
        self.gaps: Final[list[Span]] = []  # what the history has of them is still to be read
        self.seen: Final[dict[str, None]] = {}  # ids of the last events
        self.begin_session()

    def begin_session(self) -> None:
        """Everything that a session told is forgotten."""
        self.node: NodeId | None = None
        self.method: Method | None = None
        self.past: Value = None  # what the history said last
        self.compares = False  # the server does not do deadbands, or it is polled
        self.retry_s = RETRY_S
        if self.source_ns and not self.is_behind:
            self.gaps.append(Span(self.newest))

    @property
    def is_behind(self) -> bool:
        """Whether nothing came live yet since the last session ended."""
        return bool(self.gaps) and self.gaps[-1].end is None

    @property
    def newest(self) -> Mark:
        """The last value that was passed on."""
        return mark_at(self.source_ns, self.source_value)

    def hear(self, data: DataValue) -> None:
        """Something came live."""
        self.last = data
        if self.gaps and not self.events and self.gaps[-1].end is None:  # events are known by their ids
            newest = self.newest
            if after([data], newest, is_known=False):  # there may be others in between
                self.gaps[-1].begin, self.gaps[-1].end = newest, mark_of(data)
            else:
                self.gaps.pop()
        self.note_time(data)

    def note_time(self, data: DataValue) -> None:
        """It was passed on: from there on everything comes, now or from the history."""
        time_ns = data.source_time_ns
        if time_ns is not None and (time_ns >= self.source_ns or time_ns < self.source_ns - STEP_BACK_NS):
            self.source_ns = time_ns
            self.source_value = None if data.value is None else data.value.value

    def is_news(self, value: Value, quality: Quality, cause: Cause) -> bool:
        """Whether it differs enough from what came before. Mostly the server sees to that."""
        if cause is not Cause.HISTORY:
            return not self.compares or self.station.batcher.is_news(self.column, value, quality)
        before = self.past
        if (
            self.deadband
            and isinstance(value, int | float)
            and isinstance(before, int | float)
            and abs(value - before) <= self.deadband
        ):
            return False
        self.past = value
        return True

    def is_first(self, data: DataValue) -> bool:
        """False for an event that was seen before."""
        identity = str(data.value.value[0].value) if data.value else ""
        if identity in self.seen:
            return False
        self.seen[identity] = None
        if len(self.seen) > EVENTS_SEEN_MAX:
            del self.seen[next(iter(self.seen))]
        return True

    def shown(self, data: DataValue, types: Types) -> TagValue:
        """As the tag has it."""
        if self.events:
            return event_shown(self.events, data, types)
        return shown(self.kind, data, types)


def event_shown(fields: Sequence[EventField], data: DataValue, types: Types) -> TagValue:
    """An event, of which `event_items` made a value, with its fields by their names."""
    assert data.value is not None
    _, *values = data.value.value
    named = zip(fields, values, strict=False)
    return TagValue({one.name: field_shown(value, types) for one, value in named}, q.GOOD)


class Intake:
    """Makes batches of what a server tells."""

    def __init__(
        self, link: str, sink: Sink, clock: Clock, count: Callable[[int], None], types: Types
    ) -> None:
        """`count(values)` is told how many came. `types`: of the server, as they are known."""
        self.overflows = 0  # times that the server's queue for a tag was too short
        self._overflow_ns = 0  # the last of them
        self.link: Final = link
        self._sink: Final = sink
        self._clock: Final = clock
        self._count: Final = count
        self._types: Final = types
        self._held: Final[dict[Item, DataValue]] = {}
        self._ahead: Final[dict[Item, Mark]] = {}  # the history was before the reports, up to here
        self._receipts: Final[deque[Receipt]] = deque(maxlen=RECEIPTS_MAX)

    def take(self, found: Iterable[tuple[Item, DataValue]], cause: Cause) -> None:
        """Values in order."""
        is_live = cause is not Cause.HISTORY
        if self._ahead and cause is Cause.EVENT:
            found = self._catch_up([*found])
        if self._held and is_live:
            found = self._join([*found])
        rows: dict[Device, tuple[list[int], list[Value], list[Quality], list[int], list[int | None]]] = {}
        overflows, faulty = 0, set[Device]()
        for item, data in found:
            time_ns, station = data.source_time_ns, item.station
            if item.events and not item.is_first(data):
                continue
            if is_live:
                item.hear(data)
            value, quality, reason = item.shown(data, self._types)
            if reason or station.faults:
                station.fault(item.point.tag, reason)
                faulty.add(station)
            if not item.is_news(value, quality, cause):
                continue
            if data.status & OVERFLOW_BITS == OVERFLOW_BITS:
                overflows += 1
            columns = rows.get(station)
            if columns is None:
                columns = rows[station] = [], [], [], [], []
            columns[0].append(item.column)
            columns[1].append(value)
            columns[2].append(quality)
            columns[3].append(data.status)
            columns[4].append(time_ns)
        if overflows:
            self.say_overflow(overflows)
        for station in faulty:
            station.say_faults()
        for station, (places, values, qualities, native, times) in rows.items():
            self._count(len(places))
            self._begin(station, cause)
            station.batcher.add(
                places,
                values=values,
                quality=qualities,
                native=native,
                times=times,
                doubts=[q.GOOD] * len(places),
            )
            self._put(station)

    def hold(self, item: Item, data: DataValue) -> None:
        """The last value of the history: it may still be true, which the first live one will say."""
        self._held[item] = data

    def take_back(self, item: Item) -> DataValue | None:
        """What was held, if nothing came live since."""
        return self._held.pop(item, None)

    def newest(self, item: Item) -> Mark:
        """What is known of a tag, from the server or from its history."""
        held = self._held.get(item)
        return item.newest if held is None else mark_of(held)

    def forget(self) -> None:
        """A session is over. What was held is read again in the next one."""
        self._held.clear()
        self._ahead.clear()

    def _join(self, found: Sequence[tuple[Item, DataValue]]) -> Iterable[tuple[Item, DataValue]]:
        """Live values without those that the history had. What is true now is live, whoever said it."""
        told: dict[Item, list[DataValue]] = {item: [] for item, _ in found if item in self._held}
        joined = [one for one in found if one[0] not in told]
        for item, data in found:
            if item in told:
                told[item].append(data)
        late: list[tuple[Item, DataValue]] = []
        overlapping: list[Item] = []
        for item, values in told.items():
            held = self._held.pop(item)
            new = after(values, mark_of(held), is_known=False)
            if new:
                late.append((item, held))
            else:
                self._ahead[item] = mark_of(held)
            if len(new) < len(values):
                overlapping.append(item)
            joined += [(item, data) for data in new or [held]]
        if late:
            self.take(late, Cause.HISTORY)
            for item, held in late:
                item.note_time(held)
        for item in overlapping:  # nothing is missing between history and present
            item.gaps.pop()
        return joined

    def _catch_up(self, found: Sequence[tuple[Item, DataValue]]) -> list[tuple[Item, DataValue]]:
        """Reports of before what the history had already are none any more."""
        told: dict[Item, list[DataValue]] = {}
        for item, data in found:
            if item in self._ahead:
                told.setdefault(item, []).append(data)
        left = [one for one in found if one[0] not in told]
        for item, values in told.items():
            new = after(values, self._ahead[item], is_known=False)
            if new:
                del self._ahead[item]
            left += [(item, data) for data in new]
        return left

    def note_call(self, item: Item, value: Value) -> None:
        """A method was called with this."""
        item.last = DataValue(Variant(BuiltInType.BYTE_STRING, msgspec.json.encode(value)))
        self._begin(item.station, Cause.EVENT)
        item.station.batcher.add(
            [item.column], values=[value], quality=[q.GOOD], native=[0], times=[None], doubts=[q.GOOD]
        )
        self._put(item.station)

    def miss(self, items: Mapping[Item, Quality]) -> None:
        """These cannot be read; or again, and nothing came yet."""
        for item, quality in items.items():
            self._begin(item.station, Cause.INTEGRITY)
            item.station.batcher.mark([item.column], quality)
        for station in {item.station: None for item in items}:
            self._put(station)
            station.say_faults()

    def _begin(self, station: Device, cause: Cause) -> None:
        station.batcher.begin(
            cause, received_ns=self._clock.wall_ns(), monotonic_ns=self._clock.monotonic_ns()
        )

    def _put(self, station: Device) -> None:
        times = {"received_ns": self._clock.wall_ns(), "monotonic_ns": self._clock.monotonic_ns()}
        for batch in station.batcher.batches(**times):
            self._receipts.append(self._sink.put(batch))
        while self._receipts and self._receipts[0].is_committed():
            self._receipts.popleft()

    async def committed(self) -> None:
        """Wait until everything that was passed on is on disk."""
        for receipt in [*self._receipts]:
            is_committed = asyncio.Event()
            receipt.on_commit(is_committed.set)
            self._sink.commit_soon()
            await is_committed.wait()

    def say_overflow(self, count: int) -> None:
        """The server lost something for want of room, so many times."""
        if not self.overflows:
            advice = "a shorter scan, or a longer sampling"
            _log.warning(
                "server lost values: its queue was too short", extra={"link": self.link, "expected": advice}
            )
        self.overflows += count
        self._overflow_ns = self._clock.monotonic_ns()

    def warning(self, now_ns: int) -> str:
        """For people who look while values are lost, or soon after."""
        if not self.overflows or now_ns - self._overflow_ns > WARN_NS:
            return ""
        times = counted(self.overflows, "time")
        return f"the server's queues were too short {times}: values are lost"
