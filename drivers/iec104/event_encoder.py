"""Events of the journal to ASDUs, in their order, as many in one as fit.

What waits is sent together: one ASDU holds objects of one station and type that follow each other, of several
entries too. A scan's changes have one moment, so they may change places with each other to share an ASDU.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, TypeAlias

import msgspec

from drivers.iec104.information import FAMILY_OF
from drivers.iec104.parameters import Parameters
from drivers.iec104.served import ServedObject, has_time, tells
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.terms import Cause
from drivers.iec104.wire.timetag import CP24_SIZE
from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.outbox import Entry

Objects: TypeAlias = Mapping[int, tuple[ServedObject, ...]]
"""Column of a layout → where the point shows."""
Returns: TypeAlias = dict[tuple[int, int], int]
"""(common address, address) of objects that were commanded → when; monotonic"""
_Key: TypeAlias = tuple[int, int, int]
"""(common address, type, cause): what the objects of an ASDU share"""
_Object: TypeAlias = tuple[Any, ...]
"""Its address and its fields"""
_Row: TypeAlias = tuple[_Key, _Object]
RETURN_NS: Final = 10_000_000_000  # a change later than that after a command is not its return information


class EventAsdu(msgspec.Struct, eq=False, gc=False):
    """An ASDU with events: the token of the session. Each of its entries waits for it."""

    asdu: Asdu
    entries: list[Entry]


class EventEncoder:
    """For one group of clients: entries in, ASDUs out, each entry acknowledged once all of it is confirmed.

    What a client did not confirm stays here until the next one takes it, exactly that and no more: at most
    the windows of one session, and the rest of one entry.
    """

    def __init__(
        self, *, objects_of: Callable[[Layout], Objects], codec: Codec, zone: Zone, returns: Returns
    ) -> None:
        """`objects_of(layout)`: also of layouts that only the journal knows.

        `returns`: the first change of one of these is the return information of its command.
        """
        self._returns: Final = returns
        self._returned: Returns = {}  # those that were told so
        self._objects_of: Final = objects_of
        self._room: Final = {type_id: codec.room(type_id) for type_id in FAMILY_OF}
        self._zone: Final = zone
        self._ready: deque[EventAsdu] = deque()
        self._key: _Key = (0, 0, 0)  # of the ASDU that is being filled
        self._rows: list[_Object] = []
        self._entries: list[Entry] = []
        self.parameters: Final = Parameters()  # of its clients
        self.values = 0  # told so far, repetitions not counted

    def __len__(self) -> int:
        """ASDUs that can be sent now."""
        return len(self._ready)

    def add(self, entry: Entry) -> None:
        """Put an entry into ASDUs. One that nobody wants any more is done with."""
        entry.waiting = 1  # so that it is not done before all of it is here
        for key, rows in self._groups_of(entry.batch):
            self.values += len(rows)
            room, at = self._room[key[1]], 0
            while at < len(rows):
                if key != self._key or len(self._rows) >= room:
                    self.close()
                    self._key = key
                part = rows[at : at + room - len(self._rows)]
                at += len(part)
                self._rows += part
                if not self._entries or self._entries[-1] is not entry:
                    self._entries.append(entry)
                    entry.waiting += 1
        _count_down(entry)

    def close(self) -> None:
        """Nothing more comes now: the ASDU that is being filled is ready."""
        if not self._rows:
            return
        common_address, type_id, cause = self._key
        columns = tuple(zip(*self._rows, strict=True))
        asdu = Asdu(type_id, cause, common_address, columns[0], columns[1:])
        self._ready.append(EventAsdu(asdu, self._entries))
        self._rows, self._entries = [], []

    def take(self) -> EventAsdu | None:
        """The next ASDU to send."""
        return self._ready.popleft() if self._ready else None

    def put_back(self, told: Iterable[EventAsdu]) -> None:
        """These were not confirmed: they go first, in this order."""
        self._ready.extendleft(reversed(list(told)))

    @staticmethod
    def confirmed(told: EventAsdu) -> None:
        """The client has it."""
        for entry in told.entries:
            _count_down(entry)

    def _groups_of(self, batch: Batch) -> Iterator[tuple[_Key, list[_Object]]]:
        """Objects that may share an ASDU, in order."""
        is_alike = batch.kind is not Kind.EVENT and not batch.quality and not batch.native
        if is_alike and not self.parameters.thresholds and not self._is_awaited(batch):
            stamp = _Stamp(batch, self._zone)
            if stamp.is_one:
                yield from self._good_groups(batch, stamp.of(0))
                return
        for key, rows in groupby(self._rows_of(batch), key=itemgetter(0)):
            yield key, [row for _key, row in rows]

    def _good_groups(self, batch: Batch, time: bytes) -> Iterator[tuple[_Key, list[_Object]]]:
        """Of a scan whose values are all good and have this time: column by column."""
        objects, values = self._objects_of(batch.layout), batch.values
        columns = batch.columns if batch.columns is not None else range(len(values))
        groups: dict[tuple[int, int], list[tuple[ServedObject, Value]]] = {}
        for column, value in zip(columns, values, strict=True):
            for served in objects.get(column, ()):
                groups.setdefault((served.common_address, served.event_type), []).append((served, value))
        for (common_address, type_id), found in sorted(groups.items(), key=itemgetter(0)):
            made = found[0][0].family.write_good([served.on_wire(value) for served, value in found])
            if made is None:
                rows = [served.elements(type_id, value, q.GOOD, None) for served, value in found]
                made = tuple(zip(*rows, strict=True))
            if has_time(type_id):
                made = (*made, (time if type_id >= _LONG else time[:CP24_SIZE],) * len(found))
            addresses = [served.address for served, _value in found]
            yield (common_address, type_id, _SPONTANEOUS), list(zip(addresses, *made, strict=True))

    def _is_awaited(self, batch: Batch) -> bool:
        """Whether something in it may be the return information of a command: the newest stands last."""
        newest_ns = next(reversed(self._returns.values()), None)
        return newest_ns is not None and batch.monotonic_ns - newest_ns < RETURN_NS

    def _rows_of(self, batch: Batch) -> list[_Row]:
        objects = self._objects_of(batch.layout)
        columns = batch.columns if batch.columns is not None else range(len(batch.values))
        quality, native = batch.quality, batch.native
        stamp, thresholds = _Stamp(batch, self._zone), self.parameters.thresholds
        rows: list[_Row] = []
        for row, column in enumerate(columns):
            for served in objects.get(column, ()):
                type_id = served.event_type
                own_quality = quality[row] if isinstance(quality, tuple) else quality
                if not tells(type_id, own_quality):
                    continue
                own = native[row] if isinstance(native, tuple) else native
                fields = served.elements(type_id, batch.values[row], own_quality, own)
                cause = self._cause(served, batch) if self._returns else _SPONTANEOUS
                if thresholds and not self.parameters.is_news(
                    served, fields, is_awaited=cause != _SPONTANEOUS
                ):
                    continue
                if has_time(type_id):
                    fields = (*fields, stamp.of(row) if type_id >= _LONG else stamp.of(row)[:CP24_SIZE])
                rows.append(((served.common_address, type_id, cause), (served.address, *fields)))
        if batch.kind is not Kind.EVENT and len(rows) > 1:
            rows.sort(key=itemgetter(0))
        return rows

    def _cause(self, served: ServedObject, batch: Batch) -> int:
        """Spontaneous, unless a client's command made it."""
        key = (served.common_address, served.address)
        since_ns = self._returns.get(key)
        if since_ns is None or self._returned.get(key) == since_ns:
            return _SPONTANEOUS
        if not 0 <= batch.monotonic_ns - since_ns < RETURN_NS:
            return _SPONTANEOUS
        self._returned[key] = since_ns
        return int(Cause.RETURN_REMOTE)


_SPONTANEOUS: Final = int(Cause.SPONTANEOUS)
_LONG: Final = 30  # types from here on have CP56Time2a, of which CP24Time2a is the beginning


def _count_down(entry: Entry) -> None:
    entry.waiting -= 1
    if not entry.waiting:
        entry.acknowledge()


class _Stamp:
    """Time tags of one batch.

    A value that was read has the time of reading, which is ours and genuine: we are the station. An event
    whose device gave no time has the time at which it came in, marked as substituted.
    """

    def __init__(self, batch: Batch, zone: Zone) -> None:
        self._times = batch.source_time_ns
        self._quality = batch.time_quality
        self._zone = zone
        self._own_ns = batch.received_ns if batch.dated_ns is None else batch.dated_ns
        self._own_mark: Quality = q.UNCERTAIN | q.SUBSTITUTED if batch.kind is Kind.EVENT else q.GOOD
        self.is_one: Final = not isinstance(self._times, tuple) and not isinstance(self._quality, tuple)
        self._one = b""

    def of(self, row: int) -> bytes:
        """CP56Time2a of a value."""
        if self.is_one and self._one:
            return self._one
        time_ns = self._times[row] if isinstance(self._times, tuple) else self._times
        quality = self._quality[row] if isinstance(self._quality, tuple) else self._quality
        if time_ns is None:
            time_ns, quality = self._own_ns, q.worst(quality, self._own_mark)
        self._one = time_tag(self._zone, time_ns, quality)
        return self._one


def time_tag(zone: Zone, time_ns: int, quality: Quality) -> bytes:
    """CP56Time2a of any time."""
    try:
        return zone.write(time_ns, quality)
    except ValueError:  # a year that has no tag: what is left of it is marked invalid
        return zone.write(_SOME_TIME_NS, q.worst(quality, q.BAD))


_SOME_TIME_NS: Final = 946_684_800_000_000_000  # 2000-01-01, where tags begin
