"""`gateway documents log`: who did what with documents and patients, and when. From the audit files."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.client.audit_files import audit_lines
from gateway.config.time_parsing import moment_ns
from gateway.core.errors import GatewayError
from gateway.core.figures import first_few, rfc3339
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import table

RESOURCES_SHOWN: Final = 5
_HEAD: Final = ("TIME", "WHO", "DID", "WHERE", "DOCUMENT", "WHAT")


def log_lines(
    state: Path | None, ids: Sequence[str], *, begin: str | None, end: str | None, limit: int, as_json: bool
) -> Iterator[str]:
    """The newest `limit`, oldest first. Raises `GatewayError`."""
    since, until = _moment("--from", begin, "0"), _moment("--to", end, "9")
    newest: deque[tuple[str, bytes]] = deque(maxlen=limit)
    count = 0
    for at, line in audit_lines(state or usual_state(), since):
        if since <= at < until and (not ids or not set(ids).isdisjoint(_ids(msgspec.json.decode(line)))):
            newest.append((at, line))
            count += 1
    if as_json:
        yield from (line.decode() for _, line in newest)
    elif not newest:
        yield "nothing matches"
    else:
        yield from table([_HEAD, *(_row(msgspec.json.decode(line)) for _, line in newest)])
        if count > limit:
            yield f"and {count - limit} older ones: see --limit, --from and --to"


def _moment(option: str, text: str | None, default: str) -> str:
    """As the lines have it, so that texts can be compared."""
    if text is None:
        return default
    try:
        return rfc3339(moment_ns(text, time.time_ns())) or default
    except ValueError as error:
        raise GatewayError(f"{option}: {error}") from None


def _ids(said: dict[str, Any]) -> list[str]:
    return [*said.get("ids", ()), said.get("id", "")]


def _row(said: dict[str, Any]) -> tuple[str, ...]:
    outcome, count = said.get("outcome", ""), said.get("documents", 0)
    what = [
        said.get("label", ""),
        f"{count} document{'s' * (count > 1)}" if count else "",
        f"searched {', '.join(said['places'])}" if "places" in said else "",
        first_few(said.get("resources", ()), RESOURCES_SHOWN),
        said.get("reason", "") or said.get("why", ""),
    ]
    who = said.get("by") or said.get("sender") or ""
    return (
        said["time"],
        f"{who} from {said['peer']}" if said.get("peer") else who,
        f"{said['did']} ({outcome})" if outcome in {"asked", "failed"} else said["did"],
        said.get("destination") or said.get("source") or said.get("device") or "",
        ", ".join(filter(None, _ids(said))),
        "; ".join(filter(None, what)),
    )
