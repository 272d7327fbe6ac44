"""Events that the outstation generates itself: frozen counters, and commands with their results.

Like point changes, they are written to the journal and read back from there for each master.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

import msgspec

from drivers.dnp3.exposed import COMMANDED, FROZEN
from drivers.dnp3.quality import OUTCOMES
from drivers.dnp3.serving.operating import to_control_status
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.wire.controls import is_on
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Status
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.point import Value
from gateway.core.ports import FrozenCounter, ServerEventLog
from gateway.core.quality import Quality
from gateway.pipeline.flow.calculated.resettable_counters import COUNTER_RESTARTED

_SINGLE: Final = 3  # g41v3

Row: TypeAlias = tuple[ServedPoint, Value, Quality, int | None]
"""A point with its value, quality and native flags."""


class GeneratedEvent(msgspec.Struct, frozen=True, eq=False):
    """One kind of generated event for one point. `shown` describes how masters receive these events."""

    kind: str  # FROZEN or COMMANDED
    of: ServedPoint
    shown: ServedPoint


class OutstationEvents:
    """Records the frozen counter events and command events of one outstation."""

    def __init__(
        self,
        notes: Iterable[GeneratedEvent],
        *,
        server: str,
        offline_reason: Callable[[str], str],
        clock: Clock,
    ) -> None:
        """`server` is the outstation's name, which prefixes the issuer names of its masters."""
        self.event_log: ServerEventLog | None = None  # set before the server runs
        self._server: Final = server
        self._offline_reason: Final = offline_reason
        self._clock: Final = clock
        self.set_notes(tuple(notes))

    def set_notes(self, notes: Sequence[GeneratedEvent]) -> None:
        """Replace the kinds of events that are generated."""
        self._frozen = {entry.of.index: entry.shown for entry in notes if entry.kind == FROZEN}
        self._commanded = {
            (entry.of.family.command, entry.of.index): entry for entry in notes if entry.kind == COMMANDED
        }
        self._targets: dict[str, list[GeneratedEvent]] = {}
        for entry in self._commanded.values():
            self._targets.setdefault(entry.of.point.name, []).append(entry)

    def frozen(self, rows: Iterable[Row]) -> None:
        """Record events for counters that a master has frozen."""
        self._record([(self._frozen[row[0].index], *row[1:]) for row in rows if row[0].index in self._frozen])

    async def freeze(self, resettable: Sequence[ServedPoint], *, clear: bool) -> tuple[list[Row], int]:
        """Freeze resettable counters durably, and return their values and the freeze time.

        Raises `StorageError`.
        """
        assert self.event_log is not None  # set before the server runs
        frozen_by_name = await self.event_log.freeze(
            [served.point.name for served in resettable], clear=clear
        )
        rows = [_row(served, frozen_by_name[served.point.name]) for served in resettable]
        return rows, max(frozen.at_ns for frozen in frozen_by_name.values())

    def frozen_before(self, counters: Iterable[ServedPoint]) -> Iterator[tuple[Row, int]]:
        """Yield the value and freeze time of each counter that was frozen before a restart."""
        assert self.event_log is not None  # set before the server runs
        for served in counters:
            frozen = self.event_log.last_frozen_value(served.point.name) if served.is_tally else None
            if frozen is not None:
                yield _row(served, frozen), frozen.at_ns

    def record_controls(self, objects: Sequence[Objects], statuses: Sequence[Status]) -> None:
        """Record command events for the controls of one of this outstation's masters, with their statuses."""
        rows: list[Row] = []
        for (key, variation, fields), status in zip(_rows(objects), statuses, strict=True):
            entry = self._commanded.get(key)
            if entry is not None:
                is_binary = entry.shown.family.key == "boc"
                value = _state(entry.of, fields[0]) if is_binary else _number(entry.of, variation, fields[0])
                rows.append((entry.shown, value, OUTCOMES[status], status))
        self._record(rows)

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Record a command event for a command from any other source.

        Masters' controls go through `record_controls`.
        """
        if command.value is None or command.issuer.startswith(f"{self._server}:"):
            return
        rows: list[Row] = []
        for entry in self._targets.get(command.target, ()):
            is_offline = bool(self._offline_reason(command.device))
            status = to_control_status(result, is_offline=is_offline)
            rows.append((entry.shown, command.value, OUTCOMES[status], status))
        self._record(rows)

    def _record(self, rows: Sequence[Row]) -> None:
        if not rows:
            return
        points, values, quality, native = zip(*rows, strict=True)
        assert self.event_log is not None  # set before the server runs
        self.event_log.record(
            Batch(
                layout=points[0].layout,  # all share one layout
                values=values,
                quality=quality,
                native=native,
                columns=tuple([served.column for served in points]),
                kind=BatchKind.EVENT,
                cause=BatchCause.EVENT,
                received_ns=self._clock.wall_ns(),
                monotonic_ns=self._clock.monotonic_ns(),
            )
        )


def _row(served: ServedPoint, frozen: FrozenCounter) -> Row:
    return served, frozen.value, frozen.quality, COUNTER_RESTARTED if frozen.has_jumped else None


def _rows(objects: Sequence[Objects]) -> Iterator[tuple[tuple[int, int], int, tuple[Any, ...]]]:
    """Yield ((group, index), variation, fields) for each control."""
    for header in objects:
        for index, *fields in zip(header.indexes, *header.columns, strict=True):
            yield (header.group, index), header.variation, tuple(fields)


def _state(served: ServedPoint, code: int) -> Value:
    """Return the state that a control code commands, in the form in which other sources command it."""
    conversion = served.conversion
    return is_on(code) if conversion.write_problem() else conversion.from_wire(is_on(code))


def _number(served: ServedPoint, variation: int, sent: float) -> float:
    """Convert a commanded analog value to the point's unit."""
    return (shortest_singles([sent])[0] if variation == _SINGLE else sent) * served.scale
