"""The newest log lines, kept in memory for the console."""

from __future__ import annotations

import logging
from collections import deque
from typing import Final

import msgspec

from gateway.aio.host.logs import format_message
from gateway.disk.audit.log_copy import LOGGER as AUDIT_LOGGER

LINES_MAX: Final = 1000
CHARACTERS_MAX: Final = 2000  # per line; tracebacks can be long


class LogLine(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One formatted log line."""

    number: int  # sequence number since startup
    time_ms: int
    level: str
    part: str  # such as gateway.links
    text: str


class RecentLogs(logging.Handler):
    """A log handler that keeps the newest lines in a ring buffer."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: Final[deque[LogLine]] = deque(maxlen=LINES_MAX)
        self._count = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Add a log record to the buffer, unless it copies the audit log, which has its own page."""
        if record.name == AUDIT_LOGGER:
            return
        self._count += 1
        self._lines.append(
            LogLine(
                number=self._count,
                time_ms=int(record.created * 1000),
                level=record.levelname.lower(),
                part=record.name,
                text=format_message(record)[:CHARACTERS_MAX],
            )
        )

    def after(self, number: int) -> list[LogLine]:
        """Return the lines with a sequence number above `number`, newest first."""
        return [line for line in reversed(self._lines.copy()) if line.number > number]


def keep_recent_logs() -> RecentLogs:
    """Return the root logger's `RecentLogs` handler, installing one if necessary."""
    root = logging.getLogger()
    for handler in root.handlers:
        if isinstance(handler, RecentLogs):
            return handler
    new_handler = RecentLogs()
    root.addHandler(new_handler)
    return new_handler
