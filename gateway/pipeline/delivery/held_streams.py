"""Records, during a probation, the values that only the confirmed publish rules select.

They go to a *held stream*, which has a cursor but no outbox, so nothing sends them. If the rule selects their
tags again, as after a rollback, the stream becomes a backlog of that rule. Otherwise it is removed when the
probation ends.
"""

from __future__ import annotations

import logging
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.aio.tasks.threads import Worker
from gateway.core.errors import StorageError
from gateway.core.point import Layout
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.delivery.assignment import Assignment, held_name
from gateway.pipeline.delivery.stored_consumers import StoredConsumers
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.subscriptions import LANES, by_lane

_log = logging.getLogger("gateway.rules")

_Tags: TypeAlias = dict[str, set[str]]  # the results of `_keys`, by device
RuleStreams: TypeAlias = Mapping[str, Sequence[tuple[Stream, Cursor]]]
"""The configured publish rules by stream name, each with an item for each of `LANES`."""


class _Rule(msgspec.Struct, frozen=True):
    """A confirmed rule. Its tags are listed, because its `match` may also fit tags that a change adds."""

    policy: ReportPolicy
    limits: list[tuple[int, int]]  # age in ns and size in bytes, for each of `LANES`
    tags: dict[str, list[str]]


class _Held(msgspec.Struct, frozen=True):
    name: str
    tags: _Tags  # all that it has recorded


class _Contents(msgspec.Struct, frozen=True):
    confirmed: bytes = b""  # the compressed rules by stream; decoded only during a probation
    held: dict[str, _Held] = {}  # by the stream of the confirmed rule


class HeldStreams:
    """The confirmed rules, and the held streams of the current probation. Both survive a restart."""

    def __init__(
        self, file: AtomicFile, worker: Worker, journal: Journal, consumers: StoredConsumers
    ) -> None:
        """Read the file. Blocks."""
        self._file: Final = StateFile(
            file,
            as_json(_Contents),
            consequence="a rollback after a restart may not recover the values of a removed rule",
            empty=_Contents(),
        )
        self._worker: Final = worker
        self._journal: Final = journal
        self._consumers: Final = consumers
        contents = _Contents()
        try:
            contents = self._file.load() or contents
        except StorageError as error:
            _log.error("cannot read the confirmed publish rules", extra={"reason": str(error)})
        self._confirmed, self._held = contents.confirmed, contents.held
        self.streams: list[Stream] = []

    def release(self, rules: RuleStreams, layouts: Iterable[Layout]) -> dict[str, str]:
        """Hand each stream to its rule if that selects its tags again. Return the rules' streams by name."""
        if not self._held:
            return {}
        existing = _tags((layout, range(len(layout))) for layout in layouts)
        released = {}
        for stream, held in list(self._held.items()):
            recorded = _without(held.tags, _without(held.tags, existing))
            if recorded and not _without(recorded, _selected(rules, [stream])):
                released[self._held.pop(stream).name] = stream
                self._consumers.set_successor(held.name, stream)
                for lane in LANES:
                    if (cursor := self._journal.saved_cursor(held.name, lane=lane)) is not None:
                        cursor.is_configured = False
        return released

    def hold(self, rules: RuleStreams, layouts: Sequence[Layout], end: Position, least_bytes: int) -> None:
        """Set `streams` for a configuration on probation. `end` is the end of the journal."""
        self.streams = []
        confirmed = _decode(self._confirmed)
        added = [stream for stream in rules if stream not in confirmed]
        for stream, rule in confirmed.items():
            heirs = [new for new in added if _takes_over(self._consumers.assignment, new, stream)]
            wanted = {device: set(tags) for device, tags in rule.tags.items()}
            missing = _without(wanted, _selected(rules, [stream, *heirs]))
            columns = dict(_columns(layouts, missing))
            if not columns and stream not in self._held:
                continue
            held = self._held.setdefault(stream, _Held(held_name(stream, end), {}))
            for device, tags in _tags(columns.items()).items():
                held.tags.setdefault(device, set()).update(tags)
            if rule.policy.is_row:  # the receiver expects whole rows
                columns = dict(_columns(columns, wanted))
            self._record(held.name, rule, columns, least_bytes)

    def _record(
        self, name: str, rule: _Rule, columns: Mapping[Layout, Sequence[int]], least_bytes: int
    ) -> None:
        for lane, (keep_ns, max_bytes) in zip(LANES, rule.limits, strict=True):
            self._journal.cursor(
                name,
                lane=lane,
                streams=frozenset({name}),
                keep_ns=keep_ns,
                max_bytes=max(least_bytes, max_bytes),
                full=OverflowPolicy.DROP_OLDEST,  # nothing drains it, so it must not block the scans
            )
            in_lane = {
                layout: part
                for layout, selected in columns.items()
                for priority, part in by_lane(layout, selected)
                if priority is lane
            }
            self.streams.append(Stream(name, rule.policy, lane, in_lane, is_held=True))

    def confirm(self, rules: RuleStreams) -> None:
        """Take the rules as final, and discard what is held. The hub must not feed `streams` any longer."""
        self._confirmed, self.streams = _encode(rules), []
        for held in self._held.values():
            self._remove(held.name)
        self._held = {}

    def remove_unknown(self) -> None:
        """Remove the held streams whose entry in the file was lost in a crash."""
        known = {held.name for held in self._held.values()}
        for _lane, name in self._journal.orphans():
            if name not in known and self._consumers.assignment.is_held(name):
                self._remove(name)

    def _remove(self, name: str) -> None:
        for lane in LANES:
            if self._journal.saved_cursor(name, lane=lane) is not None:
                self._journal.remove_cursor(name, lane=lane)

    def save(self) -> None:
        """Store the state. Call it after `StoredConsumers.save`, which stores the released streams."""
        self._file.stage(_Contents(self._confirmed, self._held))
        self._worker.run_soon(self._file.flush)


def _takes_over(assignment: Assignment, new: str, old: str) -> bool:
    """Return whether a new stream goes to the receiver of an old one, or to its replacement."""
    key = assignment.owner(new)
    return assignment.owner(old) in {key, assignment.holders[key].replaces}


def _keys(layout: Layout, columns: Iterable[int]) -> list[str]:
    """Return the names of tags, with the identity of those that were renamed."""
    points = layout.declared_points
    tags = [points[column].tag for column in columns]
    if not layout.uids:
        return tags
    return [
        tag if (uid := layout.identity(tag)) == f"{layout.device}/{tag}" else f"{tag} {uid}" for tag in tags
    ]


def _tags(columns: Iterable[tuple[Layout, Iterable[int]]]) -> _Tags:
    tags: _Tags = {}
    for layout, selected in columns:
        tags.setdefault(layout.device, set()).update(_keys(layout, selected))
    return tags


def _selected(rules: RuleStreams, names: Iterable[str]) -> _Tags:
    return _tags(
        item for name in names for stream, _ in rules.get(name, ()) for item in stream.columns.items()
    )


def _without(tags: _Tags, others: _Tags) -> _Tags:
    return {device: left for device, own in tags.items() if (left := own.difference(others.get(device, ())))}


def _columns(layouts: Iterable[Layout], tags: _Tags) -> Iterator[tuple[Layout, list[int]]]:
    for layout in layouts if tags else ():
        if wanted := tags.get(layout.device):
            keys = _keys(layout, range(len(layout)))
            if columns := [column for column, key in enumerate(keys) if key in wanted]:
                yield layout, columns


def _encode(rules: RuleStreams) -> bytes:
    described = {}
    for name, lanes in rules.items():
        tags: dict[str, list[str]] = {}
        for stream, _ in lanes:
            for layout, columns in stream.columns.items():
                tags.setdefault(layout.device, []).extend(_keys(layout, columns))
        limits = [(cursor.keep_ns, cursor.max_bytes) for _, cursor in lanes]
        described[name] = _Rule(replace(lanes[0][0].policy, keeps_parts=False), limits, tags)
    return zlib.compress(msgspec.msgpack.encode(described), 1) if described else b""


def _decode(data: bytes) -> dict[str, _Rule]:
    try:
        return msgspec.msgpack.decode(zlib.decompress(data), type=dict[str, _Rule]) if data else {}
    except (zlib.error, msgspec.DecodeError) as error:  # written by another version
        _log.error("cannot read the confirmed publish rules", extra={"reason": str(error)})
        return {}
