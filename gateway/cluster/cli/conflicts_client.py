"""Asks the member that speaks for this site about keys that several sites changed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.cli.sites_client import ask
from gateway.cluster.storage.api.conflicts import Choice, Conflict, Decision
from gateway.pipeline.views.source import rfc3339
from gateway.terminal.access_audit import written_down
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import table

PATH: Final = "/conflicts"
VALUE_CHARACTERS: Final = 60  # of a value in the table


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each site's value. Raises `GatewayError`."""
    conflicts = msgspec.json.decode(ask("GET", PATH, state), type=tuple[Conflict, ...])
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in conflicts)
    elif not conflicts:
        yield "no key waits for a decision"
    else:
        rows = [row for conflict in conflicts for row in _rows(conflict)]
        yield from table([("KEY", "SITE", "CHANGED", "VALUE"), *rows])


def _rows(conflict: Conflict) -> Iterator[tuple[str, ...]]:
    yield from (_row(conflict, choice) for choice in conflict.choices)
    for field in conflict.fields:
        for choice in (field.winner, *field.losers):
            *cells, value = _row(conflict, choice)
            yield *cells, f"{field.field or 'all'} = {value} ({'won' if choice is field.winner else 'lost'})"
    for stuck in conflict.stuck:
        what = "cannot be applied here" if stuck.is_incoming else "does not get there"
        yield conflict.key, stuck.site, rfc3339(stuck.since_ms * 1_000_000) or "", f"({what}: {stuck.reason})"


def _row(conflict: Conflict, choice: Choice) -> tuple[str, ...]:
    changed = rfc3339(choice.changed_ms * 1_000_000) or ""
    return conflict.key, choice.site, changed, _worded(choice)


def _worded(choice: Choice) -> str:
    if choice.is_removed:
        return "(removed)"
    if choice.value is None:
        return f"(only known at {choice.site})"
    text = " ".join(choice.value.split())
    return text if len(text) <= VALUE_CHARACTERS else f"{text[: VALUE_CHARACTERS - 1]}…"


def resolve(key: str, site: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    with written_down(state or usual_state(), "resolve-conflict", f"{key}: {site}"):
        ask("POST", PATH, state, Decision(key, site))
    return f"{key}: what {site} has counts for all sites"
