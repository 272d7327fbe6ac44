"""Copies audit records to the log, from which journald and any forwarder can collect them.

More people read a log than the audit files. Only the fields listed here are copied, and none holds a secret,
patient data or an operator's comment.
"""

from __future__ import annotations

import logging
from typing import Any, Final

import msgspec

from gateway.disk.audit.private_text import are_public, public_reason

LOGGER: Final = "gateway.audit"
_log = logging.getLogger(LOGGER)

# Limit (Audit): Records of one audit file that are copied to the log in a minute.
# Beyond: Further records are only in the file, and the log has their number.
RECORDS_PER_MINUTE_MAX: Final = 120
TEXT_CHARACTERS_MAX: Final = 300
UNKNOWN_USER: Final = "(unknown user)"  # the typed name may be a password in the wrong field

_ACCESS: Final = ("by", "peer", "did", "whom", "why_not", "skipped")
_COMMANDS: Final = ("issuer", "id", "step", "group", "target", "operation", "value", "outcome", "reason")
_DOCUMENTS: Final = ("by", "peer", "did", "destination", "outcome", "documents")
FIELDS: Final[dict[str, tuple[str, ...]]] = {
    "access": _ACCESS,
    "access-refused": _ACCESS,
    "access-terminal": _ACCESS,
    "access-terminal-refused": _ACCESS,
    "applications": _ACCESS,
    "applications-refused": _ACCESS,
    "commands": _COMMANDS,
    "refused": _COMMANDS,
    "interventions": ("by", "did", "tag", "value", "until"),
    "alarms": ("by", "did", "alarm", "until"),
    "firmware": ("by", "did", "target"),
    "uplinks": ("by", "did", "uplink"),
    "documents": _DOCUMENTS,
    "documents-terminal": _DOCUMENTS,
    "patients": ("by", "did", "device"),
}
"""The copied fields by series. The other series record no user's action."""


class LogCopy:
    """Logs the records of one series, and summarises a flood. One thread may use it at a time."""

    def __init__(self, stem: str) -> None:
        self._stem: Final = stem
        self._minute = ""
        self._count = 0  # records in that minute

    def log(self, lines: bytes, *, is_stored: bool) -> None:
        """Log each line of JSON. `is_stored` is false if the audit file could not be written."""
        if self._stem not in FIELDS or not _log.isEnabledFor(logging.INFO):
            return
        for line in lines.splitlines():
            record = msgspec.json.decode(line)
            if (minute := record.get("time", "")[: len("2026-05-01T12:00")]) != self._minute:
                self.end_minute()
                self._minute = minute
            self._count += 1
            omitted = self._count - RECORDS_PER_MINUTE_MAX
            if omitted <= 0:
                fields = {"audit": self._stem, **_public_fields(record, FIELDS[self._stem])}
                _log.info("audit", extra=fields if is_stored else {**fields, "stored": False})
            elif _is_power_of_ten(omitted):  # no later record may come to report the total
                self._log_omitted(omitted)

    def end_minute(self) -> None:
        """Log how many records of the current minute were omitted, if any."""
        omitted, self._count = self._count - RECORDS_PER_MINUTE_MAX, 0
        if omitted > 0 and not _is_power_of_ten(omitted):
            self._log_omitted(omitted)

    def _log_omitted(self, count: int) -> None:
        fields = {"audit": self._stem, "minute": f"{self._minute}Z", "omitted": count}
        _log.info("too many audit records: the others of this minute are only in the file", extra=fields)


def _is_power_of_ten(number: int) -> bool:
    return str(number).rstrip("0") == "1"


def _public_fields(record: dict[str, Any], names: tuple[str, ...]) -> dict[str, object]:
    fields = {name: record[name] for name in names if record.get(name) not in (None, "")}
    values = [record.get("value"), record.get("result")]
    values += [part.get(name) for part in record.get("values", ()) for name in ("value", "result")]
    if not are_public(values):
        fields.pop("value", None)
    is_understood = any(name in record for name in ("value", "operation", "values"))
    if reason := public_reason(fields.pop("reason", ""), values, is_understood=is_understood):
        fields["reason"] = reason
    if record.get("is_unknown_user"):
        fields["by"] = UNKNOWN_USER
    return {name: _printable(value) if isinstance(value, str) else value for name, value in fields.items()}


def _printable(text: str) -> str:
    """Escape control characters, with which a forwarder that prints single fields could be given a line."""
    text = text[:TEXT_CHARACTERS_MAX]
    return text if text.isprintable() else "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text)
