"""`gateway patients`: which devices measure whom, as somebody at the bed sees and says it."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, state_option
from gateway.terminal.text import echo, write_out

_STATE: Final = state_option("directory")
_AT: Final = click.option(
    "--at", default="", metavar="TIME", help="Since when: -10m, or a time. Default: now."
)


@click.group(invoke_without_command=True, short_help="Say whose values devices measure.")
@JSON_OPTION
@_STATE
@click.pass_context
def patients(context: click.Context, as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """List the devices at beds, and the numbers of the patients whose values they measure.

    The audit file says who looked.
    """
    if context.invoked_subcommand is None:
        from gateway.features.documents.patients.cli_client import listed

        write_out("\n".join(listed(directory, as_json=as_json)))


@patients.command(short_help="A device measures a patient from now on.")
@click.argument("device")
@click.argument("number", required=False, default="")
@click.option("--authority", default="", help="Who gave the number, if several patients have it.")
@_AT
@BY_OPTION
@_STATE
def confirm(device: str, number: str, authority: str, at: str, by: str, directory: Path | None) -> None:
    """Say that DEVICE measures the patient with this NUMBER. Default: the one who lies in its bed."""
    from gateway.features.documents.patients.cli_client import ask

    fields = {"do": "confirm", "device": device, "number": number, "authority": authority, "at": at, "by": by}
    echo(ask(directory, fields))


@patients.command(short_help="A device measures nobody from now on.")
@click.argument("device")
@_AT
@BY_OPTION
@_STATE
def release(device: str, at: str, by: str, directory: Path | None) -> None:
    """Say that DEVICE was taken from its patient."""
    from gateway.features.documents.patients.cli_client import ask

    echo(ask(directory, {"do": "release", "device": device, "at": at, "by": by}))
