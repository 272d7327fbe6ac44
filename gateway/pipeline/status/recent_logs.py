"""The newest log lines, kept in memory for the console."""

from __future__ import annotations

import logging
from collections import deque
from typing import Final

import msgspec

from gateway.aio.logs import words

LINES_MAX: Final = 1000
CHARACTERS_MAX: Final = 2000  # of one line: a trace may be long


class LogLine(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One line, for people."""

    number: int  # counts all lines since the start
    time_ms: int
    level: str
    part: str  # such as gateway.links
    text: str


class RecentLogs(logging.Handler):
    """A ring: the oldest line goes."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: Final[deque[LogLine]] = deque(maxlen=LINES_MAX)
        self._count = 0

    def emit(self, record: logging.LogRecord) -> None:
        """As `logging.Handler.emit`."""
        self._count += 1
        self._lines.append(
            LogLine(
                number=self._count,
                time_ms=int(record.created * 1000),
                level=record.levelname.lower(),
                part=record.name,
                text=words(record)[:CHARACTERS_MAX],
            )
        )

    def after(self, number: int) -> list[LogLine]:
        """Those with a higher number, newest first."""
        return [line for line in reversed(self._lines.copy()) if line.number > number]


def keep_recent_logs() -> RecentLogs:
    """From now on; the one that is there already."""
    root = logging.getLogger()
    for handler in root.handlers:
        if isinstance(handler, RecentLogs):
            return handler
    found = RecentLogs()
    root.addHandler(found)
    return found
