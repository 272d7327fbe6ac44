"""The part of `gateway cluster` by which people decide what counts where several sites changed a key."""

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
VALUE_CHARACTERS: Final = 60  # of a value in the table


@click.command(short_help="List keys that several sites changed.")
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each key.")
@_STATE
def conflicts(state: Path | None, *, as_json: bool) -> None:
    """List keys that several sites changed without knowing of each other, and what each site has.

    Each site keeps its own value until `gateway cluster resolve KEY SITE` decides. Also lists changes
    that cannot be sent or applied, and fields in which one of two changes has won.
    """
    for line in listed(state, as_json=as_json):
        echo(line)


@click.command(short_help="Decide which site's value of a key counts.")
@click.argument("key")
@click.argument("site")
@_STATE
def resolve(key: str, site: str, state: Path | None) -> None:
    """Let what SITE has of KEY count for all sites. That site must be reached. The audit says who decided."""
    echo(resolve_conflict(key, site, state))


COMMANDS: Final = (conflicts, resolve)


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each site's value. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.conflicts import Conflict

    conflicts = msgspec.json.decode(ask("GET", PATH, state), type=tuple[Conflict, ...])
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in conflicts)
    elif not conflicts:
        yield "no key waits for a decision"
    else:
        rows = [row for conflict in conflicts for row in _rows(conflict)]
        yield from table([("KEY", "SITE", "CHANGED", "VALUE"), *rows])


def _rows(conflict: Conflict) -> Iterator[tuple[str, ...]]:
    from gateway.core.figures import rfc3339

    yield from (_row(conflict, choice) for choice in conflict.choices)
    for field in conflict.fields:
        for choice in (field.winner, *field.losers):
            *cells, value = _row(conflict, choice)
            yield *cells, f"{field.field or 'all'} = {value} ({'won' if choice is field.winner else 'lost'})"
    for stuck in conflict.stuck:
        what = "cannot be applied here" if stuck.is_incoming else "does not get there"
        yield conflict.key, stuck.site, rfc3339(stuck.since_ms * 1_000_000) or "", f"({what}: {stuck.reason})"


def _row(conflict: Conflict, choice: Choice) -> tuple[str, ...]:
    from gateway.core.figures import rfc3339

    changed = rfc3339(choice.changed_ms * 1_000_000) or ""
    return conflict.key, choice.site, changed, _worded(choice)


def _worded(choice: Choice) -> str:
    if choice.is_removed:
        return "(removed)"
    if choice.value is None:
        return f"(only known at {choice.site})"
    text = " ".join(choice.value.split())
    return text if len(text) <= VALUE_CHARACTERS else f"{text[: VALUE_CHARACTERS - 1]}…"


def resolve_conflict(key: str, site: str, state: Path | None) -> str:
    """Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.conflicts import Decision
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.http_client import usual_state

    with written_down(state or usual_state(), "resolve-conflict", f"{key}: {site}"):
        ask("POST", PATH, state, Decision(key, site))
    return f"{key}: what {site} has counts for all sites"
