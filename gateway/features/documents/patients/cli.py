"""`gateway patients`: which devices measure whom, as somebody at the bed sees and says it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, state_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.features.documents.patients.api import DeviceList, DeviceView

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
    fields = {"do": "confirm", "device": device, "number": number, "authority": authority, "at": at, "by": by}
    echo(ask(directory, fields))


@patients.command(short_help="A device measures nobody from now on.")
@click.argument("device")
@_AT
@BY_OPTION
@_STATE
def release(device: str, at: str, by: str, directory: Path | None) -> None:
    """Say that DEVICE was taken from its patient."""
    echo(ask(directory, {"do": "release", "device": device, "at": at, "by": by}))


def listed(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """The devices, a line each. Raises `GatewayError`."""
    found = _call("GET", state, {}).devices
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in found)
    else:
        yield from table([("DEVICE", "BED", "MEASURES", "SINCE", "BY", "IN BED"), *map(_row, found)])


def _row(one: DeviceView) -> tuple[str, ...]:
    return (one.device, one.bed, one.patient or "nobody", one.since, one.by, one.in_bed)


def ask(state: Path | None, fields: Mapping[str, str]) -> str:
    """Have something said, and what is so now. Raises `GatewayError`."""
    found = _call("PUT", state, {name: text for name, text in fields.items() if text}).devices
    one = next(one for one in found if one.device == fields["device"])
    return f"{one.device} measures {one.patient or 'nobody'}{one.since and f' since {one.since}'}"


def _call(method: str, state: Path | None, fields: Mapping[str, str]) -> DeviceList:
    from gateway.features.documents.patients.api import PATH, DeviceList
    from gateway.terminal.control_client import call

    missing = "this gateway knows of no patients: see `patients` under `documents`"
    return msgspec.json.decode(call(method, PATH, state, fields, missing=missing), type=DeviceList)
