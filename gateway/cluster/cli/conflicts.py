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
@click.argument("keys", metavar="KEY...", nargs=-1, required=True)
@click.argument("site")
@_STATE
def resolve(keys: tuple[str, ...], site: str, state: Path | None) -> None:
    """Use SITE's value of each KEY at all sites.

    Keys that were written together are decided together, so name all of them. The audit log records who
    decided.
    """
    for line in resolve_conflicts(keys, site, state):
        echo(line)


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


def resolve_conflicts(keys: tuple[str, ...], site: str, state: Path | None) -> Iterator[str]:
    """Resolve conflicts in favour of a site, and yield a line for each key. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.conflicts import Conflict, Decision
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    def list_conflicts() -> dict[str, Conflict]:
        listed = msgspec.json.decode(request_sites("GET", PATH, state), type=tuple[Conflict, ...])
        return {conflict.key: conflict for conflict in listed if conflict.choices}

    undecided, before = list(dict.fromkeys(keys)), list_conflicts()
    while undecided:
        key = undecided.pop(0)
        with audited(
            state or default_state_dir(), "resolve-conflict", f"{', '.join([key, *undecided])}: {site}"
        ):
            request_sites("POST", PATH, state, Decision(key, site, tuple(undecided)))
        yield f"{key}: the value of {site} now applies to all sites"
        after = list_conflicts()
        is_shown = key in before and before[key].shown == site  # then the other keys keep their values too
        for other in [before[name] for name in undecided if name in before and name not in after]:
            undecided.remove(other.key)
            for choice in other.choices:
                if choice.site == (other.shown if is_shown else site):
                    yield f"{other.key} was written together with it, and is now: {_format_value(choice)}"
        before = after
