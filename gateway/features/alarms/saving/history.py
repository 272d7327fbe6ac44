"""The alarm history: one record for each time that an alarm is raised, clears, or is removed while listed."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from gateway.core.alarms import AlarmPriority, AlarmState, AlarmValue
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.errors import StorageError
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.features.alarms.saving.action_log import STEM, LoggedAction, logged_actions
from gateway.features.alarms.saving.log_names import LogNames

_log = logging.getLogger("gateway.alarms")

WAITING_MAX: Final = 10_000
WAITING: Final = QueueLimit(
    noun="alarm_history_waiting",
    unit="changes",
    what="alarm changes that have not been written to the alarm history yet",
    beyond="the oldest change is omitted from the history",
    holds=("AlarmHistory._waiting",),
)


class AlarmChange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A history record of an alarm being raised or clearing, stored as one line of JSON."""

    time_ms: int
    name: str
    active: bool
    priority: int
    text: str = ""
    value: AlarmValue = None
    unit: str = ""
    removed_while: str = ""  # the last state of an alarm that was removed from the configuration
    identity: str = ""  # see `LogNames`


class AlarmLog(NamedTuple):
    """The events of a period, oldest first."""

    changes: list[AlarmChange]
    actions: list[LoggedAction]


class AlarmHistory:
    """Writes the `audit/alarm-history-*` files, and reads them together with the operator actions.

    Writes are not synced, because a power cut loses only history records here, not commands.
    """

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._waiting: Final[deque[AlarmChange]] = deque()
        self._dropped = 0
        self._series: Final = Series(filesystem, state / "audit", "alarm-history")
        self._audit: Final = Series(filesystem, state / "audit", STEM)  # only read
        self.names = LogNames()

    def add(self, state: AlarmState, *, removed_while: str = "") -> None:
        """Queue a record for an alarm that has been raised, has cleared or has been removed."""
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(
            AlarmChange(
                time_ms=state.changed_ns // 1_000_000,
                name=state.name,
                active=state.is_active,
                priority=AlarmPriority(state.priority).value,
                text=state.text,
                value=state.value,
                unit=state.unit,
                removed_while=removed_while,
                identity=self.names.identity(state.name),
            )
        )

    @property
    def has_pending(self) -> bool:
        """Whether any records are queued for `write`."""
        return bool(self._waiting)

    def write(self) -> None:
        """Write the queued records.

        Blocks. A disk error is only logged, because other components report it.
        """
        lines = [self._waiting.popleft() for _ in range(len(self._waiting))]
        if not lines:
            return
        try:
            self._series.write(*lines, sync=False)
        except StorageError as error:
            _log.warning("cannot write alarm changes to the alarm history", extra={"reason": str(error)})

    def read(self, since_ms: int, source: str = "", newest: int | None = None) -> AlarmLog:
        """Return the events since `since_ms`, under their present names. Blocks. Raises `StorageError`.

        With a `source`, only those of its alarms. `newest` limits the number of changes and of actions.
        """
        self.write()
        names, prefix = self.names, f"{source}:" if source else ""
        changes = _changes(names.lines_about(self._series.contents(), source), since_ms, names)
        actions = logged_actions(names.lines_about(self._audit.contents(), source), since_ms, names)
        return AlarmLog(
            list(islice((change for change in changes if change.name.startswith(prefix)), newest))[::-1],
            [action for action in actions if action.name.startswith(prefix)][-(newest or 0) :],
        )

    def level(self) -> QueueLevel:
        """Return the queue's depth, limit and drop count."""
        return WAITING.at(len(self._waiting), WAITING_MAX, self._dropped)

    def close(self) -> None:
        """Write the queued records and close the file. Blocks."""
        self.write()
        self._series.close()


def _changes(lines: Iterable[bytes], since_ms: int, names: LogNames) -> Iterator[AlarmChange]:
    decode = msgspec.json.Decoder(AlarmChange).decode
    for line in lines:
        try:
            change = decode(line)
        except msgspec.MsgspecError:  # truncated by a power cut
            continue
        if change.time_ms >= since_ms:
            yield msgspec.structs.replace(change, name=names.current(change.name, change.identity))
