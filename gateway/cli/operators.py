"""`gateway substitute`, `block`, `inhibit` and `release`: manual overrides of tags of a running gateway."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

import click
import msgspec

from gateway.terminal.control_options import BY_OPTION, Command, state_option
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.negative_numbers import NegativeNumberCommand
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.pipeline.views.interventions import InterventionList

_EXIT_UNCONFIRMED: Final = 4  # as for a write whose outcome is unknown
_STATE: Final = state_option()
_WHY: Final = click.option("--why", default="", help="Short reason for the override.")
_FOR: Final = click.option(
    "--for", "duration", metavar="DURATION", help="End the override after this time, such as 8h."
)


def _options(command: Command) -> Command:
    for option in (json_option, _STATE, BY_OPTION, _FOR, _WHY):
        command = option(command)
    return command


@click.command(cls=NegativeNumberCommand, short_help="Override the value of a tag manually.")
@click.argument("tag")
@click.argument("value")
@_options
def substitute(tag: str, value: str, state: Path | None, **fields: str | None) -> None:
    """Override the value of TAG (DEVICE/TAG) with VALUE.

    The override lasts until `gateway release`, and its quality is uncertain/substituted.
    """
    _request_and_print("PUT", tag, state, do="substitute", value=value, **fields)


@click.command(short_help="Take a tag out of service: no value, no commands.")
@click.argument("tag")
@_options
def block(tag: str, state: Path | None, **fields: str | None) -> None:
    """Take TAG (DEVICE/TAG) out of service.

    Until `gateway release`, its quality is bad/blocked and commands to it are rejected.
    """
    _request_and_print("PUT", tag, state, do="block", **fields)


@click.command(short_help="Reject commands to a tag.")
@click.argument("tag")
@_options
def inhibit(tag: str, state: Path | None, **fields: str | None) -> None:
    """Reject all commands to TAG (DEVICE/TAG).

    This lasts until `gateway release`. The tag's value is still read.
    """
    _request_and_print("PUT", tag, state, do="inhibit", **fields)


@click.command(short_help="List or release manual overrides.")
@click.argument("tag", required=False)
@click.option("--all", "is_all", is_flag=True, help="Release all manual overrides.")
@_WHY
@BY_OPTION
@_STATE
@json_option
# click
def release(tag: str | None, is_all: bool, why: str, by: str, state: Path | None) -> None:  # noqa: FBT001
    """Release the manual overrides of TAG (DEVICE/TAG).

    Without TAG, list all overrides.
    """
    if tag is not None and is_all:
        raise click.UsageError("found both TAG and --all, expected only one of them")
    if tag is None and not is_all:
        _request_and_print("GET", None, state)
    else:
        _request_and_print("DELETE", tag or "*/*", state, why=why, by=by)


def _request_and_print(method: str, tag: str | None, state: Path | None, **fields: str | None) -> None:

    if "duration" in fields:
        fields["for"] = fields.pop("duration")
    given = {name: text for name, text in fields.items() if text}
    response = request_overrides(method, tag, state, given)
    if is_json():
        for override in response.interventions:
            emit(override)
    else:
        for line in response_lines(method, tag, response):
            echo(line)
    if response.partner_may_write is True:
        raise SystemExit(_EXIT_UNCONFIRMED)


def response_lines(method: str, tag: str | None, response: InterventionList) -> list[str]:
    """Return the lines to print, including each active override."""
    lines = [override.describe() for override in response.interventions]
    if method == "DELETE":
        return [
            "released all manual overrides" if tag == "*/*" else f"released {tag}",
            *lines,
        ]
    return lines or ["no manual overrides"]


def request_overrides(
    method: str, tag: str | None, state: Path | None, fields: Mapping[str, str]
) -> InterventionList:
    """Send an override request. Raises `GatewayError`."""
    from gateway.api.operators import PATH
    from gateway.pipeline.views.interventions import InterventionList
    from gateway.terminal.control_client import call

    target = PATH if tag is None else f"{PATH}/{quote(tag)}"
    return msgspec.json.decode(call(method, target, state, fields), type=InterventionList)
