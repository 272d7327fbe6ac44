"""Gives a device's current state the gateway's time where the time of its last change would hide it.

InfluxDB identifies a point by its time, so a heartbeat with the original time adds nothing, and a value that
last changed before the retention is rejected.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from gateway.core.batch import Batch, BatchKind, Recurrence
from gateway.core.clock import NS_PER_MS, NS_PER_S
from gateway.core.quality import STALE, Quality
from gateway.pipeline.flow.reporting.batch_rows import item_at, select_rows
from gateway.pipeline.flow.values.device_states import is_current

_RETENTION_MIN_NS: Final = 3600 * NS_PER_S  # the shortest that InfluxDB allows
# Limit (Databases and HTTP): Heartbeats of one tag in InfluxDB that a change with an earlier time corrects.
# Beyond: Earlier heartbeats show the previous value after the change.
HEARTBEATS_MAX: Final = 32


class DatedPart(NamedTuple):
    """Some values of a record."""

    batch: Batch
    if_expired: Batch | None = None  # the same values with the gateway's time


def date_current_values(batch: Batch) -> Iterator[DatedPart]:
    """Split a batch with `confirmed` into the parts that get different times."""
    assert batch.confirmed is not None
    is_heartbeat, old_ns = batch.kind is BatchKind.SNAPSHOT, batch.confirmed[0] - _RETENTION_MIN_NS
    unchanged: list[int] = []
    states: dict[int | None, list[int]] = {}  # by source time; a heartbeat has only None
    for row, (_, _, quality, source_ns) in enumerate(batch.rows()):
        is_state = _is_state(batch, row, quality)
        if is_state and (is_heartbeat or (source_ns is not None and source_ns < old_ns)):
            states.setdefault(None if is_heartbeat else source_ns, []).append(row)
        else:
            unchanged.append(row)
    for rows in states.values():
        confirmed = _select(batch, rows)
        confirmed.received_ns, confirmed.time_quality = batch.confirmed
        confirmed.source_time_ns = None
        yield DatedPart(confirmed) if is_heartbeat else DatedPart(_select(batch, rows), confirmed)
    if unchanged:
        yield DatedPart(_select(batch, unchanged) if states else batch)


class Heartbeat(NamedTuple):
    """The newest point with the gateway's time in the series of a tag."""

    time_ns: int
    time_quality: Quality
    quality: Quality
    source_ns: int  # the device's time of its value
    earlier_ns: tuple[int, ...] = ()  # the times of the points before it that have the same qualities


TagHeartbeats: TypeAlias = dict[tuple[str, str], dict[str, Heartbeat]]  # by stream and device, and tag


class Heartbeats:
    """Corrects the heartbeats that would hide a change, because the change has an earlier device time.

    That happens if the device's clock is behind, or if the change was on its way during the heartbeat.
    """

    def __init__(self) -> None:
        self.streams: Final[set[str]] = set()  # those with heartbeats in this run
        self.unknown: Final[set[str]] = set()  # the streams whose last heartbeats a crash has made unknown
        self._newest: Final[TagHeartbeats] = {}

    def snapshot(self) -> TagHeartbeats:
        """Return a copy of the heartbeats of all tags."""
        return {key: dict(tags) for key, tags in self._newest.items()}

    def resume(self, heartbeats: TagHeartbeats) -> None:
        """Continue from a snapshot."""
        self._newest.update(heartbeats)

    def renew(self, stream: str, batch: Batch) -> Batch | None:
        """Return a heartbeat for the states in a batch that an unknown heartbeat may hide, or None."""
        if stream not in self.unknown or batch.confirmed is None or batch.kind is BatchKind.SNAPSHOT:
            return None
        known = self._newest.get((stream, batch.layout.device), {})
        rows = [
            row
            for row, (point, _, quality, source_ns) in enumerate(batch.rows())
            if source_ns is not None and point.tag not in known and _is_state(batch, row, quality)
        ]
        if not rows:
            return None
        heartbeat = _select(batch, rows)
        heartbeat.kind, heartbeat.recurrence = BatchKind.SNAPSHOT, Recurrence.STATE
        heartbeat.confirmed = batch.confirmed
        return heartbeat

    def follow(self, stream: str, batch: Batch, *, can_replace: bool) -> list[Batch]:
        """Return the points to write after the batch. `can_replace`: a point replaces one with its time."""
        if batch.source_time_ns is None and batch.confirmed is None:
            return []
        key = stream, batch.layout.device
        if batch.kind is BatchKind.SNAPSHOT:
            if batch.confirmed is not None:
                self.streams.add(stream)
                _remember(batch, batch.confirmed, self._newest.setdefault(key, {}))
            return []
        newest = self._newest.get(key)
        if not newest or batch.source_time_ns is None:
            return []
        corrections: dict[tuple[str, int], Batch] = {}
        for row, (point, _, quality, source_ns) in enumerate(batch.rows()):
            last = newest.get(point.tag)
            if last is None or source_ns is None or source_ns < last.source_ns or quality & STALE:
                continue  # an older event is not the state
            if source_ns > last.time_ns:
                del newest[point.tag]
                continue
            # InfluxDB merges the fields of two points, so one would get the other's quality or value.
            is_replaced = can_replace and quality == last.quality
            time_ns = last.time_ns if is_replaced else last.time_ns + NS_PER_MS
            earlier_ns = tuple(at_ns for at_ns in last.earlier_ns if is_replaced and at_ns >= source_ns)
            newest[point.tag] = Heartbeat(time_ns, last.time_quality, quality, source_ns, earlier_ns)
            for at_ns in (*earlier_ns, time_ns):
                part = corrections[point.tag, at_ns] = _select(batch, [row])
                part.received_ns, part.time_quality, part.source_time_ns = at_ns, last.time_quality, None
        return list(corrections.values())


def _remember(batch: Batch, confirmed: tuple[int, Quality], newest: dict[str, Heartbeat]) -> None:
    time_ns, time_quality = confirmed
    for row, (point, _, quality, source_ns) in enumerate(batch.rows()):
        last = newest.get(point.tag)
        if last is not None and last.time_ns > time_ns:
            continue  # a live heartbeat has overtaken this one
        if source_ns is not None and _is_state(batch, row, quality):
            earlier_ns: tuple[int, ...] = ()
            if last is not None and (last.time_quality, last.quality) == (time_quality, quality):
                earlier_ns = (*last.earlier_ns, last.time_ns)[1 - HEARTBEATS_MAX :]
            newest[point.tag] = Heartbeat(time_ns, time_quality, quality, source_ns, earlier_ns)


def _is_state(batch: Batch, row: int, quality: Quality) -> bool:
    return item_at(batch.recurrence, row) is Recurrence.STATE and is_current(quality)


def _select(batch: Batch, rows: list[int]) -> Batch:
    part = select_rows(batch, rows)
    part.epoch, part.seq, part.received_ns = batch.epoch, batch.seq, batch.time_ns()
    return part
