"""What alarms did: a line for each time that one became active or was over, for people who look back."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.alarms import AlarmPriority, AlarmState, AlarmValue
from gateway.core.bounded import Bound, Level
from gateway.core.errors import StorageError
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem

_log = logging.getLogger("gateway.alarms")

WAITING_MAX: Final = 10_000
WAITING: Final = Bound(
    noun="alarm_history_waiting",
    unit="changes",
    what="changes of alarms that are not in the history of alarms yet",
    beyond="the oldest is left out of the history",
    holds=("AlarmHistory._waiting",),
)


class AlarmChange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One line of JSON."""

    time_ms: int
    name: str
    active: bool
    priority: int
    text: str = ""
    value: AlarmValue = None
    unit: str = ""


class AlarmHistory:
    """Files `audit/alarm-history-*`, written without a sync: what a power cut takes is no command."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._filesystem: Final = filesystem
        self._directory: Final = state / "audit"
        self._waiting: Final[deque[AlarmChange]] = deque()
        self._dropped = 0
        self._series: Final = Series(filesystem, self._directory, _STEM)

    def add(self, state: AlarmState) -> None:
        """It became active, or is over."""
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
            )
        )

    @property
    def is_waiting(self) -> bool:
        """Whether `write` has something to do."""
        return bool(self._waiting)

    def write(self) -> None:
        """What waits. Blocks; a disk that refuses is told by others."""
        lines = [self._waiting.popleft() for _ in range(len(self._waiting))]
        if not lines:
            return
        try:
            self._series.write(*lines, sync=False)
        except StorageError as error:
            _log.warning("changes of alarms are missing in their history", extra={"reason": str(error)})

    def read(self, since_ms: int) -> Iterator[AlarmChange]:
        """Oldest first. Blocks. Raises `StorageError`."""
        self.write()
        with closing(Series(self._filesystem, self._directory, _STEM)) as series:
            lines, _ = series.open()
        decode = msgspec.json.Decoder(AlarmChange).decode
        for line in lines:
            try:
                change = decode(line)
            except msgspec.MsgspecError:  # torn by a power cut
                continue
            if change.time_ms >= since_ms:
                yield change

    def level(self) -> Level:
        """What is bounded here."""
        return WAITING.at(len(self._waiting), WAITING_MAX, self._dropped)

    def close(self) -> None:
        """Write what waits, and give the file back. Blocks."""
        self.write()
        self._series.close()


_STEM: Final = "alarm-history"
