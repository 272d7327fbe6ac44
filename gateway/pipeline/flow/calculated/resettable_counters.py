"""Counters that a server's clients can reset.

Each shows what a device counter has counted since the reset.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from gateway.core.aggregates.meter import Meter, Step, advance, increase, rebase
from gateway.core.aggregates.meter_pace import is_within_pace, next_pace
from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart
from gateway.core.point import Layout, Value
from gateway.core.ports import FrozenCounter
from gateway.core.quality import BAD, NOT_YET_READ, SUBSTITUTED, Quality
from gateway.pipeline.flow.reporting.batch_rows import slice_batch
from gateway.pipeline.flow.values.image import Image

COUNTER_RESTARTED: Final = 1
"""Native flag of a resettable counter: the device counter restarted, so the count is discontinuous."""
_SIGNED_RANGE: Final = 1 << 32
_NOT_COUNTED: Final = BAD | SUBSTITUTED
_NEVER_EXACT: Final = -1  # a number of jumps that no meter has


class Count(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one resettable counter."""

    base: int = 0  # the count is the device's reading minus this
    last: int | None = None  # last value read from the device counter
    has_jumped: bool = False  # the count since the last freeze is an estimate
    frozen: FrozenCounter | None = None  # value at the last freeze
    # Older releases have only the fields above.
    meter: Meter | None = None
    at_freeze: tuple[int, int] = (0, 0)  # `offset` and `jumps` of the meter at the last freeze
    origin: str = ""  # of the device counter; another origin is another meter
    counted: int = 0  # since the last freeze
    pace: float = 0  # of the periods between freezes; see `next_pace`
    is_outdated: bool = False  # it was saved before the end of its run, and nothing was read since

    @property
    def state(self) -> Meter | None:
        """The state of the device counter, if it has been read."""
        if self.meter is None and self.last is not None:
            return Meter(self.last, jumps=int(self.has_jumped))
        return self.meter


_NEW: Final = Count()


class CounterBlock(msgspec.Struct, frozen=True, eq=False):
    """The resettable counters for one source layout, with the source column of each."""

    layout: Layout
    source: Layout
    columns: tuple[int, ...]
    jumps: tuple[int, ...]  # native flags with which the device signals a counter restart
    identities: Mapping[str, str] = {}  # by point name; the default is the name
    origins: Mapping[str, str] = {}  # by point name; see `InputOrigins`
    falling: frozenset[str] = frozenset()  # the points whose device counters may fall


class ResettableCounters:
    """Converts batches of device counters into batches of resettable counters. Does no I/O.

    The count follows the meter rule. Each step that is not plain is flagged `COUNTER_RESTARTED`, and so is
    the next frozen value, unless the step has been undone sooner than the counter can count. So is the step
    after a power cut, if it can hide a reset.
    """

    def __init__(
        self,
        blocks: Iterable[CounterBlock] = (),
        counts: Mapping[str, Count] | None = None,
        *,
        unknown: Count = _NEW,
    ) -> None:
        """Initialise the counters.

        `counts` is the state from before a restart or reload, by identity. Other counters start with
        `unknown`.
        """
        self.blocks: Final = tuple(blocks)
        self._by_source: Final[dict[Layout, list[CounterBlock]]] = {}
        for block in self.blocks:
            self._by_source.setdefault(block.source, []).append(block)
        self._indexes: Final = {block: _indexes_by_column(block) for block in self.blocks}
        self.identities: Final = {
            point.name: block.identities.get(point.name, point.name)
            for block in self.blocks
            for point in block.layout.points
        }
        self.ownerless: Final = dict(counts or {})  # by identity
        self.counts: Final = {name: self.ownerless.pop(key, unknown) for name, key in self.identities.items()}

    def to_save(self, counts: Mapping[str, Count] | None = None) -> dict[str, Count]:
        """Return the given or else the current counts by identity, with those that have no owner."""
        return self.ownerless | {
            self.identities[name]: count for name, count in (counts or self.counts).items()
        }

    def discard(self, identities: Iterable[str]) -> None:
        """Delete counts that have no owner."""
        for identity in identities:
            self.ownerless.pop(identity, None)

    def initial_values(self, image: Image, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield initial values for new resettable counters whose device counters have already been read."""
        for block in self.blocks:
            view = image.snapshot(block.source).view()
            if _is_unread(view.quality) or not _is_unread(image.snapshot(block.layout).quality):
                continue
            current = Batch(
                layout=block.source,
                values=tuple(view.values),
                quality=view.quality,
                received_ns=received_ns,
                monotonic_ns=monotonic_ns,
                columns=tuple(range(len(block.source))),
                kind=BatchKind.EVENT,
            )
            yield from self._convert(block, current)

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Yield the resettable counter values that result from a batch of device counters."""
        for block in self._by_source.get(batch.layout, ()):
            yield from self._convert(block, batch)

    def with_frozen(self, frozen: Mapping[str, FrozenCounter], *, clear: bool) -> dict[str, Count]:
        """Return all counts with the given counters frozen, and reset if `clear` is set.

        Save the result to disk before applying it with `set`. A counter that had no value when frozen is not
        reset.
        """
        updated = dict(self.counts)
        for name, frozen_value in frozen.items():
            count = updated[name]
            meter = count.state
            if frozen_value.value is None:  # the next frozen value covers this period too
                updated[name] = replace(count, frozen=frozen_value)
                continue
            updated[name] = replace(
                count,
                base=meter.last if clear and meter is not None else count.base,
                has_jumped=False,
                frozen=frozen_value,
                meter=meter,
                at_freeze=_corrections(meter),
                counted=0,
                pace=next_pace(count.pace, count.counted, is_exact=not count.has_jumped),
            )
        return updated

    def set(
        self, names: Collection[str], counts: Mapping[str, Count], received_ns: int, monotonic_ns: int
    ) -> Iterator[Batch]:
        """Apply the state that `with_frozen` has just returned to the named counters, and yield changes as
        events.
        """
        changed = set()
        for name in names:
            now, requested = self.counts[name], counts[name]
            if requested.frozen is not None and requested.frozen.value is None:  # its period continues
                self.counts[name] = replace(now, frozen=requested.frozen)
                continue
            corrections = _corrections(now.state)
            base = requested.base - (corrections[0] - requested.at_freeze[0])  # it may have jumped meanwhile
            self.counts[name] = replace(
                now,
                base=base,
                has_jumped=requested.has_jumped if now.last is None else corrections != requested.at_freeze,
                frozen=requested.frozen,
                meter=now.state,
                at_freeze=requested.at_freeze,
                counted=requested.counted,
                pace=requested.pace,
            )
            if base != now.base:
                changed.add(name)
        for block in self.blocks:
            changed_columns = [
                column for column, point in enumerate(block.layout.points) if point.name in changed
            ]
            if changed_columns:
                updated = [self.counts[block.layout.points[column].name] for column in changed_columns]
                yield Batch(
                    layout=block.layout,
                    values=tuple([(count.last or 0) - count.base for count in updated]),
                    quality=tuple([count.frozen.quality if count.frozen else 0 for count in updated]),
                    columns=tuple(changed_columns),
                    received_ns=received_ns,
                    monotonic_ns=monotonic_ns,
                    kind=BatchKind.EVENT,
                    cause=BatchCause.EVENT,
                )

    # Helpers

    def _convert(self, block: CounterBlock, batch: Batch) -> Iterator[Batch]:
        """Yield the resettable counter values for a batch.

        In a scan, a counter restart is first reported as an event.
        """
        is_scan = batch.columns is None
        if batch.columns is None:
            pairs = [(column, index) for index, column in enumerate(block.columns)]
        else:
            indexes = self._indexes[block]
            pairs = [(row, index) for row, column in enumerate(batch.columns) for index in indexes[column]]
        if not pairs and batch.part is not ScanPart.LAST:
            return
        rows = [row for row, _index in pairs]
        values: list[Value] = []
        marks: list[int] = []
        for row, index in pairs:
            is_marked = bool((_at(batch.native, row) or 0) & block.jumps[index])
            value, mark = self._count(
                block, index, batch.values[row], _at(batch.quality, row), is_marked=is_marked
            )
            values.append(value)
            marks.append(mark)
        result = Batch(
            layout=block.layout,
            values=tuple(values),
            received_ns=batch.received_ns,
            monotonic_ns=batch.monotonic_ns,
            quality=_select_rows(batch.quality, rows),
            columns=None if is_scan else tuple([index for _row, index in pairs]),
            kind=batch.kind,
            cause=batch.cause,
            source_time_ns=_select_rows(batch.source_time_ns, rows),
            time_quality=_select_rows(batch.time_quality, rows),
            native=tuple(marks) if any(marks) else None,
            part=batch.part,
        )
        if (is_scan or batch.part) and any(marks):
            jumped = [row for row, mark in enumerate(marks) if mark]
            event = slice_batch(result, columns=tuple([pairs[row][1] for row in jumped]), rows=jumped)
            event.kind, event.cause = BatchKind.EVENT, BatchCause.EVENT
            yield event
        yield result

    def _count(
        self, block: CounterBlock, index: int, value: Value, quality: Quality, *, is_marked: bool
    ) -> tuple[Value, int]:
        """Update a counter and return its value and native flags.

        Bad and overridden values pass unchanged.
        """
        name = block.layout.points[index].name
        count, origin = self.counts[name], block.origins.get(name, "")
        if not isinstance(value, int) or quality & _NOT_COUNTED:
            if count.has_jumped and _corrections(count.meter)[1] > 1:
                # A counter that restarts repeatedly may count its way back unseen, so no return is exact.
                self.counts[name] = replace(count, at_freeze=(count.at_freeze[0], _NEVER_EXACT))
            return value, 0
        before, base, at_freeze, pace = count.state, count.base, count.at_freeze, count.pace
        if before is None:
            meter, has_jumped = (
                Meter(value, jumps=int(count.has_jumped or is_marked)),
                count.has_jumped or is_marked,
            )
            if block.jumps[index] and value < 0 and name not in block.falling:
                base -= _SIGNED_RANGE  # a station's counter has passed 2^31
        elif value == before.last and origin == count.origin and not (is_marked or count.is_outdated):
            return value - base, 0
        else:
            if count.origin and origin != count.origin:
                meter, has_jumped = rebase(before, value), True
            else:
                meter, step = advance(before, value, may_fall=name in block.falling)
                has_jumped = is_marked or step is not Step.PLAIN
                if step is Step.RETURN and value > before.last:  # or else another day or batch
                    pace = max(pace, count.counted, value if meter.jumps > before.jumps else 0)
                    if is_within_pace(value - before.last, pace):
                        at_freeze = at_freeze[0], _NEVER_EXACT
                if count.is_outdated and _may_have_restarted(count, before.last, value):
                    has_jumped, at_freeze = True, (at_freeze[0], _NEVER_EXACT)
                if is_marked:  # the device confirms the jump, so no later reading undoes it
                    meter = Meter(value, meter.offset, before.jumps + 1)
            base -= meter.offset - before.offset
        self.counts[name] = Count(
            base=base,
            last=value,
            has_jumped=_corrections(meter) != at_freeze,
            frozen=count.frozen,
            meter=meter,
            at_freeze=at_freeze,
            origin=origin,
            counted=count.counted + increase(before or meter, meter),
            pace=pace,
        )
        return value - base, COUNTER_RESTARTED if has_jumped else 0


def _may_have_restarted(count: Count, before: int, value: int) -> bool:
    """Return whether a counter can have counted all of a reading in the time that a power cut has hidden."""
    return not value or is_within_pace(value, max(count.pace, count.counted, value - before))


def _corrections(meter: Meter | None) -> tuple[int, int]:
    return (0, 0) if meter is None else (meter.offset, meter.jumps)


def _indexes_by_column(block: CounterBlock) -> list[list[int]]:
    """Return, for each source column, the indexes of its resettable counters."""
    indexes: list[list[int]] = [[] for _ in block.source.points]
    for index, column in enumerate(block.columns):
        indexes[column].append(index)
    return indexes


def _is_unread(quality: Quality | tuple[Quality, ...]) -> bool:
    column = quality if isinstance(quality, tuple) else (quality,)
    return all(point_quality & NOT_YET_READ for point_quality in column)


def _at(column: Any, row: int) -> Any:
    return column[row] if isinstance(column, tuple) else column


def _select_rows(column: Any, rows: Sequence[int]) -> Any:
    return tuple([column[row] for row in rows]) if isinstance(column, tuple) else column
