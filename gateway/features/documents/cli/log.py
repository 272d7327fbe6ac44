"""`gateway documents log`: prints the audit records about documents and patients."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.keys.time_parsing import parse_time_ns
from gateway.core.errors import GatewayError
from gateway.core.formatting import first_few, format_count, rfc3339
from gateway.kit.audit_files import audit_lines
from gateway.terminal.http_client import default_state_dir
from gateway.terminal.text import table

RESOURCES_SHOWN: Final = 5
_IDS_SHOWN: Final = 20
_EXCEPTIONS: Final = {
    "sent_unrouted": "outside the routes",
    "sent_outdated": "outdated",
    "held_back": "held back",
}
_OUTCOME_SUFFIXES: Final = {"asked": " (requested)", "failed": " (failed)"}
_HEADER: Final = ("TIME", "ACTOR", "ACTION", "LOCATION", "DOCUMENT", "DETAILS")


def log_lines(
    state: Path | None, ids: Sequence[str], *, begin: str | None, end: str | None, limit: int, as_json: bool
) -> Iterator[str]:
    """Yield output lines for the newest `limit` audit records, oldest first. Raises `GatewayError`."""
    since, until = _timestamp_option("--from", begin, "0"), _timestamp_option("--to", end, "9")
    newest: deque[tuple[str, bytes]] = deque(maxlen=limit)
    count = 0
    for at, line in audit_lines(state or default_state_dir(), since):
        if since <= at < until and (not ids or not set(ids).isdisjoint(_ids(msgspec.json.decode(line)))):
            newest.append((at, line))
            count += 1
    if as_json:
        yield from (line.decode() for _, line in newest)
    elif not newest:
        yield "no matching records"
    else:
        yield from table([_HEADER, *(_row(msgspec.json.decode(line)) for _, line in newest)])
        if count > limit:
            yield f"and {format_count(count - limit, 'older record')}: see --limit, --from and --to"


def _timestamp_option(option: str, text: str | None, default: str) -> str:
    """Convert a time option to the audit records' timestamp format, so that they can be compared as text."""
    if text is None:
        return default
    try:
        return rfc3339(parse_time_ns(text, time.time_ns())) or default
    except ValueError as error:
        raise GatewayError(f"{option}: {error}") from None


def _ids(record: dict[str, Any]) -> list[str]:
    ids = (id_ for key in ("ids", *_EXCEPTIONS) for id_ in record.get(key, ()))
    return [*dict.fromkeys(ids), record.get("id", "")]


def _row(record: dict[str, Any]) -> tuple[str, ...]:
    outcome, count = record.get("outcome", ""), record.get("documents", 0)
    verb = "fields" if record["did"] in {"correct", "show"} else "searched"
    details = [
        record.get("label", ""),
        f"{count} document{'s' * (count > 1)}" if count else "",
        *(f"{len(record[key])} {text}" for key, text in _EXCEPTIONS.items() if key in record),
        f"{verb} {', '.join(record['places'])}" if "places" in record else "",
        first_few(record.get("resources", ()), RESOURCES_SHOWN),
        record.get("reason", "") or record.get("why", ""),
    ]
    actor = record.get("by") or record.get("sender") or ""
    return (
        record["time"],
        f"{actor} from {record['peer']}" if record.get("peer") else actor,
        record["did"] + _OUTCOME_SUFFIXES.get(outcome, ""),
        record.get("destination") or record.get("source") or record.get("device") or "",
        first_few([*filter(None, _ids(record))], _IDS_SHOWN),
        "; ".join(filter(None, details)),
    )
