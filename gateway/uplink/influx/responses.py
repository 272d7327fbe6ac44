"""Interprets the error messages of InfluxDB 1, 2 and 3, whose statuses alone are ambiguous."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

import msgspec

from gateway.aio.http.client_session import HttpResponse
from gateway.kit.http.oauth import json_object
from gateway.uplink.influx.config import InfluxUplink

_MESSAGE_CHARACTERS_MAX: Final = 4000
_DATA_STATUSES: Final = frozenset({400, 422, 500})
_BLAMES_DATA: Final = re.compile(
    r"field type conflict|schema conflict|invalid column type|unable to parse|parsing failed|failed to parse"
    r"|(beyond|outside( of)?( the)?) retention|max-values-per-tag|max[- ]series[- ]per[- ]database"
    r"|would exceed number of|line protocol parsing error|parsing for line protocol failed"
)
_OVER_LIMIT: Final = re.compile(r"would exceed number of (columns|tables)")
_WRONG_COLUMN: Final = re.compile(r"invalid column type for column '(.+?)'(?:, expected|\Z)")
_CONFLICT: Final = re.compile(r'input field "(.+?)" on measurement "(.+?)" is type (\w+), already exists')
_TOO_OLD: Final = re.compile(
    r"partial write: (?:dropped (\d{1,9}) points outside retention policy"
    r"|points beyond retention policy dropped=(\d{1,9}))"
)
_EXPIRED: Final = re.compile(r"(beyond|outside( of)?|older than)( the)? retention")
_PARTIAL_WRITE: Final = "partial write of line protocol occurred"
_QUOTED_LINE: Final = re.compile(r"(unable to parse) '(.*'(?=: )|.*)", re.DOTALL)


class Conflict(NamedTuple):
    """A field that the server has with another type, and the type that it refuses."""

    measurement: bytes
    field: bytes
    refused_type: str


class _LineError(msgspec.Struct):
    line_number: int
    error_message: str


class _PartialWrite(msgspec.Struct):
    error: str
    data: list[_LineError]


class _Database(msgspec.Struct):
    name: str = msgspec.field(name="iox::database")


def error_message(response: HttpResponse) -> str:
    """Return the start of the message in an error response of InfluxDB, or an empty text."""
    fields = json_object(response)
    details = fields.get("data")  # version 3 lists the refused lines
    first = details[0] if isinstance(details, list) and details else details
    texts = [
        fields.get("error"),
        fields.get("message"),
        isinstance(first, dict) and first.get("error_message"),
    ]
    message = ": ".join(text for text in texts if isinstance(text, str))[:_MESSAGE_CHARACTERS_MAX]
    return message.encode(errors="replace").decode()


def setup_problem(response: HttpResponse, model: InfluxUplink) -> str:
    """Return what is missing on the server, without quoting it, or an empty text."""
    if response.status not in {400, 404, 500}:
        return ""
    message = error_message(response)
    if message.startswith("database not found"):
        return f"the database '{model.database or model.bucket}' does not exist"
    if message.startswith("retention policy not found"):
        name = model.retention_policy
        return (
            f"the retention policy '{name}' does not exist" if name else "no default retention policy exists"
        )
    if response.status == 404 and model.bucket and "not found" in message:
        return f"the bucket '{model.bucket}' or the organization '{model.org}' does not exist"
    if response.status == 404 and model.bucket and not message:
        return "the server has no /api/v2/write: check `url`, or use `database` for InfluxDB 1"
    if b"unsupported path requested" in response.body[:1000]:  # VictoriaMetrics
        return "the server does not know this path: check `url`"
    return ""


def data_problem(response: HttpResponse) -> str:
    """Return the server's message if it blames the data, without a line that it quotes, or an empty text."""
    message = error_message(response) if response.status in _DATA_STATUSES else ""
    return _QUOTED_LINE.sub(r"\1 a line", message) if _BLAMES_DATA.search(message) else ""


def conflict_in(message: str) -> Conflict | None:
    """Return the type conflict that a message of InfluxDB 1 or 2 names."""
    match = _CONFLICT.search(message)
    return None if match is None else Conflict(match[2].encode(), match[1].encode(), match[3])


def lines_too_old(message: str) -> int:
    """Return how many lines InfluxDB 1 or 2 has dropped for being older than its retention policy."""
    match = _TOO_OLD.search(message)
    return 0 if match is None else int(match[1] or match[2])


def is_expiry(reason: str) -> bool:
    """Return whether a line was rejected because its time is beyond the retention."""
    return _EXPIRED.search(reason) is not None


def refused_lines(response: HttpResponse, count: int) -> dict[int, str]:
    """Return the reason for each line that a partial write of InfluxDB 3 omitted, by its index.

    The result is empty unless the response is a valid report on `count` lines.
    """
    try:
        report = msgspec.json.decode(response.body, type=_PartialWrite)
    except (msgspec.DecodeError, ValueError, RecursionError):
        return {}
    errors = {error.line_number - 1: error.error_message for error in report.data}
    is_valid = response.status in {400, 422} and report.error == _PARTIAL_WRITE
    return errors if is_valid and all(0 <= index < count for index in errors) else {}


def is_over_limit(reason: str) -> bool:
    """Return whether InfluxDB 3 has refused a line because it allows no further column or table."""
    return _OVER_LIMIT.search(reason) is not None


def column_of_other_type(reason: str) -> bytes | None:
    """Return the column for whose type InfluxDB 3 has refused a line."""
    match = _WRONG_COLUMN.search(reason)
    return None if match is None else match[1].encode()


def first_refused_line(response: HttpResponse) -> int:
    """Return the index of the line for which InfluxDB 3 has refused a whole request, or 0."""
    details = json_object(response).get("data")
    number = details.get("line_number") if isinstance(details, dict) else None
    return number - 1 if isinstance(number, int) else 0


def database_names(response: HttpResponse) -> list[str] | None:
    """Return the databases that InfluxDB 3 lists, or None for any other response."""
    try:
        databases = msgspec.json.decode(response.body, type=list[_Database])
    except (msgspec.DecodeError, ValueError, RecursionError):
        return None
    return [database.name for database in databases] if response.status == 200 else None
