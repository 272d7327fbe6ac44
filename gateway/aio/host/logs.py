"""Log setup and formats: text for terminals, structured entries for journald, and JSON as a fallback."""

from __future__ import annotations

import datetime
import json
import logging
import os
import sys
from collections.abc import Iterator
from typing import Any, Final, TextIO

from gateway.aio.host.journald import PRIORITY, SOCKET, JournalHandler, is_journal
from gateway.aio.host.log_writer import QUEUE, LineWriter
from gateway.core.bounded import QueueLevel

_STANDARD: Final = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_COLOUR: Final = {"CRITICAL": "\x1b[1;31m", "ERROR": "\x1b[31m", "WARNING": "\x1b[33m", "INFO": "\x1b[32m"}
_DIM: Final = "\x1b[2m"
_RESET: Final = "\x1b[0m"


def set_up_logs(*, level: str = "INFO", stream: TextIO | None = None, journald: str = SOCKET) -> None:
    """Send all logs to `stream` (default: standard error), or natively to journald if the stream is connected
    to it.
    """
    root = logging.getLogger()
    root.handlers[:] = [_handler(stream or sys.stderr, journald)]
    root.setLevel(level)


def flush_logs() -> None:
    """Wait briefly for the queued lines, so that direct output to standard error follows them."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, LineWriter):
            handler.flush()


def log_levels() -> Iterator[QueueLevel]:
    """Yield the level of the log queue. With journald there is no queue, only a count of dropped lines."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, LineWriter):
            yield handler.queue_level()
            return
        if isinstance(handler, JournalHandler):
            yield QUEUE.at(0, 0, handler.lost)
            return
    yield QUEUE.at(0, 0)


def _handler(stream: TextIO, journald: str) -> logging.Handler:
    lines = LineWriter(stream)
    try:
        is_collected = is_journal(stream.fileno())
    except (OSError, ValueError):  # the stream has no file descriptor
        is_collected = False
    if not is_collected:
        lines.setFormatter(TerminalLines(has_colour=stream.isatty() and "NO_COLOR" not in os.environ))
        return lines
    try:
        return JournalHandler(format_message=format_message, extra_fields=extra_fields, address=journald)
    except OSError:  # journald collects the stream but its socket is unreachable, for example in a container
        lines.setFormatter(JsonLines())
        return lines


def extra_fields(record: logging.LogRecord) -> dict[str, Any]:
    """Return the fields that were passed to the logger as `extra`."""
    return {key: value for key, value in vars(record).items() if key not in _STANDARD}


class JsonLines(logging.Formatter):
    """Formats each record as one line of JSON, prefixed with its sd-daemon(3) priority."""

    def format(self, record: logging.LogRecord) -> str:
        """Return `<6>{"level":…,"logger":…,"message":…, fields…}`. journald adds the time."""
        out: dict[str, Any] = {"level": record.levelname.lower(), "logger": record.name}
        out["message"] = redact_urls(record.getMessage())
        out.update(
            {
                key: redact_urls(text) if isinstance(text, str) else text
                for key, text in extra_fields(record).items()
            }
        )
        if record.exc_info:
            out["exception"] = redact_urls(self.formatException(record.exc_info))
        return f"<{PRIORITY.get(record.levelname, 6)}>{json.dumps(out, default=str, ensure_ascii=False)}"


class TerminalLines(logging.Formatter):
    """Formats records for a terminal: `12:00:00.123 WARNING message  link=plc address=…`."""

    def __init__(self, *, has_colour: bool) -> None:
        super().__init__()
        self._has_colour = has_colour

    def format(self, record: logging.LogRecord) -> str:
        """Return a line with the time of day, level, message and extra fields."""
        moment = datetime.datetime.fromtimestamp(record.created, tz=datetime.UTC).astimezone()
        time = f"{moment:%H:%M:%S}.{moment.microsecond // 1000:03}"
        level = f"{record.levelname:<7}"
        facts = _format_fields(record)
        if self._has_colour:
            time, facts = f"{_DIM}{time}{_RESET}", f"{_DIM}{facts}{_RESET}" if facts else ""
            level = f"{_COLOUR.get(record.levelname, '')}{level}{_RESET}"
        line = f"{time} {level} {record.getMessage()}"
        if facts:
            line += f"  {facts}"
        if record.exc_info:
            line += "\n" + self.formatException(record.exc_info)
        return redact_urls(line)


def format_message(record: logging.LogRecord) -> str:
    """Format a record without its time and level, which journald shows itself."""
    text = "  ".join(part for part in (record.getMessage(), _format_fields(record)) if part)
    if record.exc_info:
        text += "\n" + logging.Formatter().formatException(record.exc_info)
    return redact_urls(text)


def redact_urls(text: str) -> str:
    """Return the text without logins and tokens in URLs, which exceptions of libraries may quote."""
    if "://" not in text:
        return text
    from gateway.config.secrets.hidden_secrets import STARS, merge_spans, replace_spans, url_secrets

    return replace_spans(text, merge_spans(url_secrets(text)), lambda _: STARS)


def _format_fields(record: logging.LogRecord) -> str:
    return " ".join(f"{key}={_quote(value)}" for key, value in extra_fields(record).items())


def _quote(value: object) -> str:
    text = str(value)
    if not text or not text.isprintable() or any(c in text for c in ' "'):
        return json.dumps(text, ensure_ascii=not text.isprintable())
    return text
