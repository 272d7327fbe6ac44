"""The state of time-window tags that is saved for a restart. All times are wall-clock times."""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from itertools import repeat
from typing import Any, Final

import msgspec

from gateway.core.aggregates.time_functions import State
from gateway.core.aggregates.time_spans import Every
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.history import Moment
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.virtual_plan import StateKey, complete_origin
from gateway.pipeline.windows.packed_tags import unpacked
from gateway.pipeline.windows.plan import WindowGroup

NEVER_NS: Final = 1 << 62
OVER_TIME: Final = "tags over time"
PACKED_RECORD: Final = "tags over time that rest"
NAMES: Final = "names of tags over time"
MOMENT: Final = "moment of tags over time"
METERS: Final = "summed meters, version 1"  # releases that do not know a kind of record ignore it
JUMPS: Final = "open jumps of sliding windows"
INNER_SPANS: Final = "inner spans of windows, version 1"
COMMITTED: Final = "committed group of tags over time, version 1"


class SpanResult(msgspec.Struct, frozen=True, array_like=True):
    """The result of a finished span."""

    start_ns: int
    value: bool | int | float | None
    quality: Quality
    proven: float | None = None  # set if the value is an estimate; see `proven_values`

    def is_same(self, other: SpanResult) -> bool:
        """Return whether a receiver would see no difference. It gets no proven value."""
        return (self.start_ns, self.value, self.quality) == (other.start_ns, other.value, other.quality)


NO_RESULT: Final = SpanResult(0, None, 0)


class SavedTag(msgspec.Struct, frozen=True, array_like=True):
    """The saved state of one tag.

    `tag` identifies it, and `text` shows whether its definition has changed.
    """

    tag: str  # identity within the device
    text: str
    start_ns: int  # start of the current span; `NEVER_NS` if none was open
    until_ns: int  # end of the time that `state` covers
    spans_until_ns: int  # start of the last inner span included in `state`; -1 if there is none
    state: State
    told: SpanResult | None
    basis: str = ""  # this and the following are as in `StateKey`
    units: tuple[str, ...] = ()
    origin: str = ""
    has_gap: bool = False  # before `until_ns`, so that no backfill can complete the span

    @classmethod
    def of(
        cls,
        key: StateKey,
        *,
        start_ns: int,
        until_ns: int,
        spans_until_ns: int,
        state: State,
        told: SpanResult | None,
    ) -> SavedTag:
        """Return the saved state of the tag with a key."""
        span = start_ns, until_ns, spans_until_ns, state, told
        return cls(key.identity, key.signature, *span, key.basis, key.units, key.origin)

    @property
    def key(self) -> StateKey:
        """The key of the tag at the time of saving."""
        return StateKey(self.tag, self.text, self.basis, self.units, self.origin)

    def with_key(self, key: StateKey) -> SavedTag:
        """Return the state as it is stored for a tag."""
        return msgspec.structs.replace(
            self, tag=key.identity, text=key.signature, basis=key.basis, units=key.units, origin=key.origin
        )


class GroupResult(msgspec.Struct, frozen=True, array_like=True):
    """The last results of a group's tags. A start time or quality that all share is stored once."""

    start_ns: int | Sequence[int | None]  # None if no span has ended
    values: Sequence[bool | int | float | None]
    quality: Quality | Sequence[Quality]
    proven: Mapping[int, float] = {}  # by column

    def each(self) -> Iterator[SpanResult | None]:
        """Yield each tag's result, or None if it has none."""
        starts = repeat(self.start_ns) if isinstance(self.start_ns, int) else self.start_ns
        qualities = repeat(self.quality) if isinstance(self.quality, int) else self.quality
        for column, (start_ns, value, quality) in enumerate(
            zip(starts, self.values, qualities, strict=False)
        ):
            yield None if start_ns is None else SpanResult(start_ns, value, quality, self.proven.get(column))


class LastSpan(msgspec.Struct, frozen=True):
    """The results of a group's last finished span, by column."""

    start_ns: int
    values: Sequence[Value]
    quality: Quality | tuple[Quality, ...]
    proven: Mapping[int, float] | None = None  # by column

    def result(self, column: int) -> SpanResult:
        """Return the result of one column."""
        quality = self.quality[column] if isinstance(self.quality, tuple) else self.quality
        return span_result(self.values[column], quality, self.start_ns, (self.proven or {}).get(column))


class Names(msgspec.Struct, frozen=True, array_like=True):
    """The names, definitions and functions of a group's tags. All devices of a template share them."""

    tags: Sequence[str]
    texts: Sequence[str]
    functions: Sequence[str]
    bases: Sequence[str] = ()
    units: Sequence[tuple[str, ...]] = ()
    origins: Sequence[str] = ()


class SavedPackedGroup(msgspec.Struct, frozen=True, array_like=True):
    """The saved state of all tags of a group, in the packed form that they have in memory. See `SavedTag`."""

    names: int  # the number passed to `names_record`
    start_ns: int
    until_ns: int
    befores: bytes  # this and `states` are as `RunningTags.packed_states` returns them
    states: bytes
    told: GroupResult | None
    place: str = ""  # as in `WindowGroup`
    has_gap: bool = False

    def each(self, names: Names) -> Iterator[SavedTag]:
        """Yield the unpacked state of each tag."""
        states = unpacked(self.befores, self.states, names.functions)
        results = repeat(None) if self.told is None else self.told.each()
        for tag, text, state, result, basis, units, origin in zip(
            names.tags,
            names.texts,
            states,
            results,
            names.bases or repeat(""),
            names.units or repeat(()),
            [complete_origin(origin, self.place) for origin in names.origins] or repeat(""),
            strict=False,
        ):
            span = self.start_ns, self.until_ns, -1, state, result
            yield SavedTag(tag, text, *span, basis, units, origin, self.has_gap)


class SavedMeter(msgspec.Struct, frozen=True, array_like=True):
    """The state of a summed meter. Older releases read only the fields up to `drop`."""

    identity: str
    indexes: tuple[int, ...]  # of an array element
    last: bool | int | float | None
    drop: tuple[bool | int | float, bool | int | float] | None
    origin: str = ""
    meter: Sequence[Any] = ()  # from `dump_meter`


class SavedJump(msgspec.Struct, frozen=True, array_like=True):
    """The level of a `delta` with `over`, by which the next run recognises a dropout."""

    device: str
    key: tuple[str, str, str]  # identity, signature and origin
    state: State


class SavedInnerSpans(msgspec.Struct, frozen=True, array_like=True):
    """The state of the inner spans of a window of windows at `at_ns`."""

    device: str
    key: StateKey
    at_ns: int
    is_whole: bool
    position: tuple[int, int] | None = None  # with `every`: `start_ns` and `spans_until_ns` of its `SavedTag`
    results: Sequence[SpanResult] = ()  # with `over`; with `every`, the sum so far if it is an estimate


def inner_spans_record(number: int, saved: Sequence[SavedInnerSpans]) -> Count:
    """Return the record for the inner spans of one group."""
    return Count(f"inner {number}", INNER_SPANS, _compress(msgspec.msgpack.encode(saved)))


def read_inner_spans(counts: Iterable[Count]) -> Iterator[SavedInnerSpans]:
    """Yield the contents of each record from `inner_spans_record`."""
    for record in counts:
        if record.of == INNER_SPANS:
            yield from msgspec.msgpack.decode(_decompress(str(record.value)), type=list[SavedInnerSpans])


def jumps_record(jumps: Sequence[SavedJump]) -> Count:
    """Return the record for the counters of all windows with `over`."""
    return Count("0", JUMPS, _compress(msgspec.msgpack.encode(jumps)))


def read_jumps(counts: Iterable[Count]) -> Iterator[SavedJump]:
    """Yield the contents of the record from `jumps_record`."""
    for record in counts:
        if record.of == JUMPS:
            yield from msgspec.msgpack.decode(_decompress(str(record.value)), type=list[SavedJump])


def meters_record(number: int, meters: Sequence[SavedMeter]) -> Count:
    """Return the record for some of the summed meters."""
    return Count(str(number), METERS, _compress(msgspec.msgpack.encode(meters)))


def read_meters(counts: Iterable[Count]) -> Iterator[SavedMeter]:
    """Yield the contents of each record from `meters_record`."""
    for record in counts:
        if record.of == METERS:
            yield from msgspec.msgpack.decode(_decompress(str(record.value)), type=list[SavedMeter])


def names_record(number: int, group: WindowGroup) -> Count:
    """Return the record for a set of names. Store it once, before the groups that refer to it by `number`."""
    keys = group.shared_keys()
    names = Names(
        [key.identity for key in keys],
        [key.signature for key in keys],
        [tag.function for tag in group.tags],
        [key.basis for key in keys],
        [key.units for key in keys],
        [key.origin for key in keys],
    )
    return Count(str(number), NAMES, _compress(msgspec.msgpack.encode(names)))


def moment_record(moment: Moment) -> Count:
    """Return the record of when the states were saved. Unlike their times, it survives a clock correction."""
    return Count(str(moment.epoch), MOMENT, moment.monotonic_ns)


def group_record(device: str, number: int, saved: SavedPackedGroup | Iterable[SavedTag]) -> Count:
    """Return the record for a group's state.

    Its key contains a space, so it cannot collide with a tag name.
    """
    if isinstance(saved, SavedPackedGroup):
        return Count(f"{device} {number}", PACKED_RECORD, _compress(msgspec.msgpack.encode(saved)))
    return Count(f"{device} {number}", OVER_TIME, _compress(msgspec.json.encode(list(saved))))


def committed_record(
    group: WindowGroup, moment: Moment, tags: Iterable[SavedTag], inner: Sequence[SavedInnerSpans]
) -> Count:
    """Return a group's records as one for the journal. It refers to no number, which a reload can change."""
    parts = *moment, group_record("", 0, tags).value, inner_spans_record(0, inner).value if inner else ""
    return Count(f"{group.identity} {group.shared_keys()[0].identity}", COMMITTED, " ".join(map(str, parts)))


def with_committed(counts: Sequence[Count]) -> tuple[list[Count], dict[tuple[str, str], Moment]]:
    """Return the records, followed by those within each `committed_record`, which override earlier ones.

    Also return the moments of the latter, by the identities of device and tag.
    """
    records, moments, committed = list(counts), dict[tuple[str, str], Moment](), []
    for record in counts:
        if record.of == COMMITTED:
            epoch, monotonic_ns, tags, inner = str(record.value).split(" ")
            committed.append((Moment(int(epoch), int(monotonic_ns)), record.tag, tags, inner))
    for moment, name, tags, inner in sorted(committed):
        records.append(Count(name, OVER_TIME, tags))
        moments |= {(name.partition(" ")[0], saved.tag): moment for saved in read_tags(records[-1])}
        if inner:
            records.append(Count(name, INNER_SPANS, inner))
    return records, moments


def _compress(data: bytes) -> str:
    # about a fifth of the size, to reduce wear on memory cards
    return b64encode(zlib.compress(data, 1)).decode()


def _decompress(text: str) -> bytes:
    return zlib.decompress(b64decode(text))


class SavedSpans:
    """Reads the saved states of window tags from stored records."""

    def __init__(self, counts: Iterable[Count]) -> None:
        self._of_device: Final[dict[str, list[Count]]] = {}
        self._names: Final[dict[int, Names]] = {}
        self.moment: Moment | None = None
        for record in counts:
            if record.of == MOMENT:
                self.moment = Moment(int(record.tag), int(record.value))
            elif record.of == NAMES:
                self._names[int(record.tag)] = msgspec.msgpack.decode(
                    _decompress(str(record.value)), type=Names
                )
            elif record.of in {OVER_TIME, PACKED_RECORD}:
                self._of_device.setdefault(record.tag.partition(" ")[0], []).append(record)

    def devices(self) -> Iterable[str]:
        """Return the identities of the devices that have saved tags."""
        return self._of_device.keys()

    def of_device(self, device: str) -> dict[str, SavedTag]:
        """Return the saved tags of a device by identity."""
        counts = self._of_device.get(device, ())
        return {saved.tag: saved for record in counts for saved in self._read(record)}

    def _read(self, record: Count) -> Iterable[SavedTag]:
        text = str(record.value)
        if record.of == PACKED_RECORD:
            resting = msgspec.msgpack.decode(_decompress(text), type=SavedPackedGroup)
            return resting.each(self._names[resting.names])
        return read_tags(record)


def read_tags(record: Count) -> list[SavedTag]:
    """Return the tags of a record that is not packed."""
    text = str(record.value)
    return msgspec.json.decode(text if text.startswith("[") else _decompress(text), type=list[SavedTag])


def has_ended(saved: SavedTag, every: Every | None, zone: tzinfo, at_ns: int) -> bool:
    """Return whether a saved span had ended by a time."""
    return every is not None and saved.start_ns <= at_ns and every.bounds_ns(saved.start_ns, zone)[1] <= at_ns


def span_result(value: Value, quality: Quality, start_ns: int, proven: float | None = None) -> SpanResult:
    """Return a `SpanResult` to store in `SavedTag`. A non-numeric value becomes None."""
    return SpanResult(start_ns, _number(value), quality, proven)


def group_result(last: LastSpan | None, results: Mapping[int, SpanResult], count: int) -> GroupResult | None:
    """Return the results to store in `SavedPackedGroup`: those of the last finished span, or else the earlier
    ones by
    column.
    """
    if last is not None:
        return GroupResult(
            last.start_ns, [_number(value) for value in last.values], last.quality, last.proven or {}
        )
    if not results:
        return None
    by_column = [results.get(column, NO_RESULT) for column in range(count)]
    starts = [None if result is NO_RESULT else result.start_ns for result in by_column]
    proven = {column: result.proven for column, result in results.items() if result.proven is not None}
    return GroupResult(
        starts, [result.value for result in by_column], [result.quality for result in by_column], proven
    )


def _number(value: Value) -> bool | int | float | None:
    return value if isinstance(value, bool | int | float) else None


def republish_batch(
    layout: Layout, results: Mapping[int, SpanResult], wall_ns: int, monotonic_ns: int
) -> Batch | None:
    """Return a batch that republishes the last results, which stay current until the next span ends."""
    if not results:
        return None
    return Batch(
        layout=layout,
        values=tuple([result.value for result in results.values()]),
        quality=tuple([result.quality for result in results.values()]),
        received_ns=wall_ns,
        monotonic_ns=monotonic_ns,
        columns=tuple(results),
        kind=BatchKind.EVENT,
        cause=BatchCause.INTEGRITY,
        source_time_ns=tuple([result.start_ns for result in results.values()]),
    )
