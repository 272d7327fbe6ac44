"""What the outstation notes itself: counters that were frozen, and commands with what became of them.

Notes go into the journal as the changes of points do, and come back from there for each master.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

import msgspec

from drivers.dnp3.exposed import COMMANDED, FROZEN
from drivers.dnp3.operating import status_of
from drivers.dnp3.quality import OUTCOMES
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.wire.controls import is_on
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Status
from gateway.core.batch import Batch, Cause, Kind
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.point import Value
from gateway.core.ports import Frozen, ServerEventLog
from gateway.core.quality import Quality
from gateway.core.single import shortest_singles
from gateway.pipeline.flow.resettable_counters import BEGAN_ANEW

_SINGLE: Final = 3  # g41v3

Row: TypeAlias = tuple[ServedPoint, Value, Quality, int | None]
"""A point with its value, quality and native flags."""


class Note(msgspec.Struct, frozen=True, eq=False):
    """One thing that is noted of one point. `shown`: its events, as masters are told of them."""

    kind: str  # FROZEN or COMMANDED
    of: ServedPoint
    shown: ServedPoint


class OutstationEvents:
    """Of one outstation."""

    def __init__(
        self,
        notes: Iterable[Note],
        *,
        server: str,
        offline_reason: Callable[[str], str],
        clock: Clock,
    ) -> None:
        """`server`: its name, with which the issuers of its masters begin."""
        self.event_log: ServerEventLog | None = None  # set before anything runs
        self._server: Final = server
        self._offline_reason: Final = offline_reason
        self._clock: Final = clock
        notes = tuple(notes)
        self._frozen: Final = {one.of: one.shown for one in notes if one.kind == FROZEN}
        self._commanded: Final = {
            (one.of.family.command, one.of.index): one for one in notes if one.kind == COMMANDED
        }
        self._targets: Final[dict[str, list[Note]]] = {}
        for one in self._commanded.values():
            self._targets.setdefault(one.of.point.name, []).append(one)

    def frozen(self, rows: Iterable[Row]) -> None:
        """Counters as a master froze them."""
        self._keep([(self._frozen[row[0]], *row[1:]) for row in rows if row[0] in self._frozen])

    async def freeze(self, tallies: Sequence[ServedPoint], *, clear: bool) -> tuple[list[Row], int]:
        """Counters that may be cleared, frozen on disk, and when that was. Raises `StorageError`."""
        assert self.event_log is not None  # set before anything runs
        found = await self.event_log.freeze([one.point.name for one in tallies], clear=clear)
        rows = [_row(one, found[one.point.name]) for one in tallies]
        return rows, max(one.at_ns for one in found.values())

    def frozen_before(self, counters: Iterable[ServedPoint]) -> Iterator[tuple[Row, int]]:
        """Those of the counters that were frozen before a restart, and when."""
        assert self.event_log is not None  # set before anything runs
        for one in counters:
            frozen = self.event_log.frozen(one.point.name) if one.is_tally else None
            if frozen is not None:
                yield _row(one, frozen), frozen.at_ns

    def controlled(self, objects: Sequence[Objects], said: Sequence[Status]) -> None:
        """Controls of one of our masters, each with its answer."""
        rows: list[Row] = []
        for (key, variation, fields), status in zip(_rows(objects), said, strict=True):
            note = self._commanded.get(key)
            if note is not None:
                is_binary = note.shown.family.key == "boc"
                value = is_on(fields[0]) if is_binary else _number(note.of, variation, fields[0])
                rows.append((note.shown, value, OUTCOMES[status], status))
        self._keep(rows)

    def commanded(self, command: Command, result: CommandResult) -> None:
        """What anybody else ordered; our masters' controls are told with what they were answered."""
        if command.value is None or command.issuer.startswith(f"{self._server}:"):
            return
        rows: list[Row] = []
        for note in self._targets.get(command.target, ()):
            is_offline = bool(self._offline_reason(command.device))
            status = status_of(result, is_offline=is_offline)
            rows.append((note.shown, command.value, OUTCOMES[status], status))
        self._keep(rows)

    def _keep(self, rows: Sequence[Row]) -> None:
        if not rows:
            return
        shown, values, quality, native = zip(*rows, strict=True)
        assert self.event_log is not None  # set before anything runs
        self.event_log.note(
            Batch(
                layout=shown[0].layout,  # they have one together
                values=values,
                quality=quality,
                native=native,
                columns=tuple([one.column for one in shown]),
                kind=Kind.EVENT,
                cause=Cause.EVENT,
                received_ns=self._clock.wall_ns(),
                monotonic_ns=self._clock.monotonic_ns(),
            )
        )


def _row(one: ServedPoint, frozen: Frozen) -> Row:
    return one, frozen.value, frozen.quality, BEGAN_ANEW if frozen.has_jumped else None


def _rows(objects: Sequence[Objects]) -> Iterator[tuple[tuple[int, int], int, tuple[Any, ...]]]:
    """Group and index, variation, and fields of each control."""
    for header in objects:
        for index, *fields in zip(header.indexes, *header.columns, strict=True):
            yield (header.group, index), header.variation, tuple(fields)


def _number(one: ServedPoint, variation: int, sent: float) -> float:
    """What an analog output was to be, in the point's unit."""
    return (shortest_singles([sent])[0] if variation == _SINGLE else sent) * one.scale
