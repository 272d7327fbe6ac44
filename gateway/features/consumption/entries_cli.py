"""`gateway meter-entries`: lists, adds and withdraws the entries of meters."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import quote

import click
import msgspec

from gateway.features.consumption.cli import RESPONSE_TIMEOUT_S
from gateway.terminal.control_options import state_option
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.text import table as aligned

_confirm_option = click.option("--confirm", is_flag=True, help="Accept what does not fit the readings.")


@click.group("meter-entries", invoke_without_command=True, short_help="Enter tenants and meter readings.")
@state_option()
@json_option
@click.pass_context
def meter_entries(context: click.Context, state: Path | None) -> None:
    """List the entries of all meters: tenants, replacements, readings taken by hand, and left-out days.

    They apply to the figures of `gateway consumption`. Recorded readings never change.
    """
    if context.invoked_subcommand is None:
        _request("GET", "", state)


@meter_entries.command(short_help="Add an entry to one or more meters.")
@click.argument("kind", type=click.Choice(["tenant", "replaced", "same", "reading", "leave-out"]))
@click.argument("day")
@click.argument("tag", metavar="[DEVICE/TAG]...", nargs=-1)
@click.option("--flat", metavar="NAME", help="With tenant, instead of tags: the flat.")
@click.option("--tenant", metavar="NAME", help="With tenant: who has the meters from DAY on.")
@click.option("--old-reading", type=float, help="With replaced: the last reading of the old meter.")
@click.option("--reading", type=float, help="The new meter's first reading, or one taken by hand.")
@click.option("--number", help="With replaced: the number of the new meter.")
@click.option("--time", metavar="HH:MM", help="With reading: the time of day. Default: 00:00.")
@click.option("--last-day", metavar="DAY", help="With leave-out: the last day of the range. Default: DAY.")
@click.option("--unit", help="The unit of the readings.")
@_confirm_option
@state_option()
@json_option
def add(state: Path | None, **fields: Any) -> None:
    """Add an entry for a DAY such as 2026-04-16. The request is audited.

    By default, readings are in the unit that `gateway consumption` shows.

    A move: gateway meter-entries add tenant 2026-04-16 --flat 'Flat 2' --tenant Newcomer
    """
    _request("POST", "", state, {name: value for name, value in fields.items() if value is not None})


@meter_entries.command("import", short_help="Add the readings of a table.")
@click.argument("file", type=click.File("rb"))
@_confirm_option
@state_option()
@json_option
def import_readings(state: Path | None, file: BinaryIO, *, confirm: bool) -> None:
    """Add all readings of a CSV file or workbook, or none. The request is audited.

    It has the columns meter, day and reading, and optionally time, unit and note.
    """
    _request(
        "POST", "/import", state, {"content": base64.b64encode(file.read()).decode(), "confirm": confirm}
    )


@meter_entries.command(short_help="Withdraw entries.")
@click.argument("ids", metavar="ID...", nargs=-1, required=True)
@state_option()
@json_option
def withdraw(state: Path | None, ids: tuple[str, ...]) -> None:
    """Withdraw the entries with these ids. The request is audited."""
    for key in ids:
        _request("DELETE", f"/{quote(key, safe='')}", state)


def _request(
    method: str,
    path: str,
    state: Path | None,
    fields: dict[str, Any] | None = None,
) -> None:
    from gateway.features.consumption.model import EntryList
    from gateway.terminal.control_client import call

    response = msgspec.json.decode(
        call(
            method,
            f"/v1/consumption/entries{path}",
            state,
            fields or {},
            timeout_s=RESPONSE_TIMEOUT_S,
        ),
        type=EntryList,
    )
    prefix = "withdrawn: " if method == "DELETE" else ""
    lines = [(prefix + entry.id, entry.tag, entry.text, entry.by) for entry in response.entries]
    emit(response, *(aligned(lines) if lines else ["no entries"]))
