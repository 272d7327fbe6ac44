"""What is kept of tags over time for a restart. All times are those of the clock on the wall."""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from itertools import repeat
from typing import Final

import msgspec

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.time_functions import State
from gateway.core.time_spans import Every
from gateway.pipeline.flow.counters import Count
from gateway.pipeline.windows.resting import unpacked

NEVER_NS: Final = 1 << 62
OVER_TIME: Final = "tags over time"
RESTING: Final = "tags over time that rest"
NAMES: Final = "names of tags over time"


class SpanResult(msgspec.Struct, frozen=True, array_like=True):
    """What a finished span said."""

    start_ns: int
    value: bool | int | float | None
    quality: Quality


NOTHING_TOLD: Final = SpanResult(0, None, 0)


class Saved(msgspec.Struct, frozen=True, array_like=True):
    """One tag. `tag` and `text` say which one, and whether it is as it was."""

    tag: str  # of the device
    text: str
    start_ns: int  # of the span under way; `NEVER_NS`: none was
    until_ns: int  # so far `state` goes
    spans_until_ns: int  # beginnings of spans that are in `state`; -1: it is made of none
    state: State
    told: SpanResult | None


class GroupResult(msgspec.Struct, frozen=True, array_like=True):
    """What finished spans of many tags said; what they have in common is there once."""

    start_ns: int | Sequence[int | None]  # None: none has ended
    values: Sequence[bool | int | float | None]
    quality: Quality | Sequence[Quality]

    def each(self) -> Iterator[SpanResult | None]:
        """By tag."""
        starts = repeat(self.start_ns) if isinstance(self.start_ns, int) else self.start_ns
        qualities = repeat(self.quality) if isinstance(self.quality, int) else self.quality
        for start_ns, value, quality in zip(starts, self.values, qualities, strict=False):
            yield None if start_ns is None else SpanResult(start_ns, value, quality)


class LastSpan(msgspec.Struct, frozen=True):
    """What the last finished span of a group said, by column."""

    start_ns: int
    values: Sequence[Value]
    quality: Quality | tuple[Quality, ...]

    def told(self, column: int) -> SpanResult:
        """Of one tag."""
        quality = self.quality[column] if isinstance(self.quality, tuple) else self.quality
        return told_of(self.values[column], quality, self.start_ns)


class Names(msgspec.Struct, frozen=True, array_like=True):
    """Which tags a group has: the same for all devices of a template."""

    tags: Sequence[str]
    texts: Sequence[str]
    functions: Sequence[str]


class Resting(msgspec.Struct, frozen=True, array_like=True):
    """All tags of a group as they lie in memory while nobody needs them. See `Saved`."""

    names: int  # as for `names_count`
    start_ns: int
    until_ns: int
    befores: bytes  # both as `RunningTags.packed` has them
    states: bytes
    told: GroupResult | None

    def each(self, names: Names) -> Iterator[Saved]:
        """By tag."""
        states = unpacked(self.befores, self.states, names.functions)
        told = repeat(None) if self.told is None else self.told.each()
        for tag, text, state, own in zip(names.tags, names.texts, states, told, strict=False):
            yield Saved(tag, text, self.start_ns, self.until_ns, -1, state, own)


def names_count(number: int, names: Names) -> Count:
    """To be kept once, before the groups that refer to it by this number."""
    return Count(str(number), NAMES, _packed(msgspec.msgpack.encode(names)))


def count_of(device: str, number: int, saved: Resting | Iterable[Saved]) -> Count:
    """To be kept, of a group of tags: no tag has a space in its name."""
    if isinstance(saved, Resting):
        return Count(f"{device} {number}", RESTING, _packed(msgspec.msgpack.encode(saved)))
    return Count(f"{device} {number}", OVER_TIME, _packed(msgspec.json.encode(list(saved))))


def _packed(data: bytes) -> str:
    return b64encode(zlib.compress(data, 1)).decode()  # a fifth: a memory card lives by it


def _unpacked(text: str) -> bytes:
    return zlib.decompress(b64decode(text))


class SavedSpans:
    """What was kept so."""

    def __init__(self, counts: Iterable[Count]) -> None:
        self._of_device: Final[dict[str, list[Count]]] = {}
        self._names: Final[dict[int, Names]] = {}
        for one in counts:
            if one.of == NAMES:
                self._names[int(one.tag)] = msgspec.msgpack.decode(_unpacked(str(one.value)), type=Names)
            elif one.of in {OVER_TIME, RESTING}:
                self._of_device.setdefault(one.tag.partition(" ")[0], []).append(one)

    def of_device(self, device: str) -> dict[tuple[str, str], Saved]:
        """By name and text."""
        counts = self._of_device.get(device, ())
        return {(saved.tag, saved.text): saved for one in counts for saved in self._read(one)}

    def _read(self, one: Count) -> Iterable[Saved]:
        text = str(one.value)
        if one.of == RESTING:
            resting = msgspec.msgpack.decode(_unpacked(text), type=Resting)
            return resting.each(self._names[resting.names])
        return msgspec.json.decode(text if text.startswith("[") else _unpacked(text), type=list[Saved])


def interrupted_start(
    saved: Mapping[int, Saved], every: Every | None, zone: tzinfo, *, stopped_ns: int, wall_ns: int
) -> int | None:
    """Return the start of the saved span, unless the previous run lived to publish its result.

    `stopped_ns`: the last time at which that run is known to have been alive.
    """
    start_ns = next((tag.start_ns for tag in saved.values()), NEVER_NS)
    if every is None or start_ns > wall_ns or every.bounds_ns(start_ns, zone)[1] <= stopped_ns:
        return None
    return start_ns


def last_results(
    saved: Mapping[int, Saved], every: Every | None, zone: tzinfo, *, stopped_ns: int
) -> dict[int, SpanResult]:
    """Return the saved results by column, unless the previous run lived to publish newer ones."""
    start_ns = next((tag.start_ns for tag in saved.values()), NEVER_NS)
    if every is not None and start_ns <= stopped_ns and every.bounds_ns(start_ns, zone)[1] <= stopped_ns:
        return {}
    return {column: tag.told for column, tag in saved.items() if tag.told is not None}


def told_of(value: Value, quality: Quality, start_ns: int) -> SpanResult:
    """For `Saved`."""
    return SpanResult(start_ns, _number(value), quality)


def told_together(last: LastSpan | None, told: Mapping[int, SpanResult], count: int) -> GroupResult | None:
    """For `Resting`: of the last finished span, or by column what was told before."""
    if last is not None:
        return GroupResult(last.start_ns, [_number(value) for value in last.values], last.quality)
    if not told:
        return None
    own = [told.get(column, NOTHING_TOLD) for column in range(count)]
    starts = [None if one is NOTHING_TOLD else one.start_ns for one in own]
    return GroupResult(starts, [one.value for one in own], [one.quality for one in own])


def _number(value: Value) -> bool | int | float | None:
    return value if isinstance(value, bool | int | float) else None


def told_again(
    layout: Layout, told: Mapping[int, SpanResult], wall_ns: int, monotonic_ns: int
) -> Batch | None:
    """What the last finished spans said, by column: until the next one ends there is nothing else."""
    if not told:
        return None
    return Batch(
        layout=layout,
        values=tuple([one.value for one in told.values()]),
        quality=tuple([one.quality for one in told.values()]),
        received_ns=wall_ns,
        monotonic_ns=monotonic_ns,
        columns=tuple(told),
        kind=Kind.EVENT,
        cause=Cause.INTEGRITY,
        source_time_ns=tuple([one.start_ns for one in told.values()]),
    )
