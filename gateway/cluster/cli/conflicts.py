"""The `gateway cluster` commands that list and resolve conflicting changes to a key at several sites."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, table

if TYPE_CHECKING:
    from gateway.cluster.storage.api.conflicts import Choice, Conflict

_STATE: Final = state_option()
PATH: Final = "/conflicts"
VALUE_CHARACTERS: Final = 60  # maximum length of a value in the table


@click.command(short_help="List keys with conflicting changes at several sites.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per key.")
@_STATE
def conflicts(state: Path | None, *, as_json: bool) -> None:
    """List keys with conflicting changes at several sites.

    Shows each site's value. Each site keeps its own value until `gateway cluster resolve KEY SITE` decides.
    Also lists changes that cannot be sent or applied, and fields in which one of two changes has won.
    """
    for line in conflict_lines(state, as_json=as_json):
        echo(line)


@click.command(short_help="Resolve a conflict by choosing one site's value.")
@click.argument("key")
@click.argument("site")
@_STATE
def resolve(key: str, site: str, state: Path | None) -> None:
    """Use SITE's value of KEY, and of the keys that were written together with it, at all sites.

    That site must be reachable. The audit log records who decided.
    """
    echo(resolve_conflict(key, site, state))


COMMANDS: Final = (conflicts, resolve)


def conflict_lines(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Yield a line for each site's value of each conflicting key. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.conflicts import Conflict

    conflicts = msgspec.json.decode(request_sites("GET", PATH, state), type=tuple[Conflict, ...])
    if as_json:
        yield from (msgspec.json.encode(conflict).decode() for conflict in conflicts)
    elif not conflicts:
        yield "no conflicts"
    else:
        rows = [row for conflict in conflicts for row in _rows(conflict)]
        yield from table([("KEY", "SITE", "CHANGED", "VALUE"), *rows])


def _rows(conflict: Conflict) -> Iterator[tuple[str, ...]]:
    from gateway.core.formatting import rfc3339

    yield from (_row(conflict, choice) for choice in conflict.choices)
    for field in conflict.fields:
        for choice in (field.winner, *field.losers):
            *cells, value = _row(conflict, choice)
            yield *cells, f"{field.field or 'all'} = {value} ({'won' if choice is field.winner else 'lost'})"
    for stuck in conflict.stuck:
        problem = "cannot be applied here" if stuck.is_incoming else "cannot be sent there"
        yield (
            conflict.key,
            stuck.site,
            rfc3339(stuck.since_ms * 1_000_000) or "",
            f"({problem}: {stuck.reason})",
        )


def _row(conflict: Conflict, choice: Choice) -> tuple[str, ...]:
    from gateway.core.formatting import rfc3339

    changed = rfc3339(choice.changed_ms * 1_000_000) or ""
    return conflict.key, choice.site, changed, _format_value(choice)


def _format_value(choice: Choice) -> str:
    if choice.is_removed:
        return "(removed)"
    if choice.value is None:
        return f"(only known at {choice.site})"
    text = " ".join(choice.value.split())
    return text if len(text) <= VALUE_CHARACTERS else f"{text[: VALUE_CHARACTERS - 1]}…"


def resolve_conflict(key: str, site: str, state: Path | None) -> str:
    """Resolve a conflict in favour of a site, and return a message. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.conflicts import Conflict, Decision
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    def values_of_site() -> dict[str, str]:
        listed = msgspec.json.decode(request_sites("GET", PATH, state), type=tuple[Conflict, ...])
        return {item.key: _format_value(own) for item in listed for own in item.choices if own.site == site}

    before = values_of_site()
    with audited(state or default_state_dir(), "resolve-conflict", f"{key}: {site}"):
        request_sites("POST", PATH, state, Decision(key, site))
    others = sorted(before.keys() - values_of_site().keys() - {key})
    lines = [f"{name} was written together with it, and is now: {before[name]}" for name in others]
    return "\n".join([f"{key}: the value of {site} now applies to all sites", *lines])
