"""`gateway cancel-firmware`: cancels a board's firmware update, with or without a fleet."""

from __future__ import annotations

from pathlib import Path

import click
import msgspec

from gateway.core.contracts.firmware import FirmwareState
from gateway.fleet.update_api import CANCEL_PATH
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, state_option
from gateway.terminal.text import write_out


@click.command("cancel-firmware", short_help="Cancel the firmware update of a board.")
@click.argument("device")
@BY_OPTION
@JSON_OPTION
@state_option()
def cancel_firmware(state: Path | None, *, as_json: bool, **fields: str) -> None:
    """Cancel the firmware update of DEVICE, even while the board is off.

    An image that has not started never starts. An image on probation is rolled back as soon as `when`
    allows it. After a failed update, this clears the warning. The request is audited.
    """
    from gateway.terminal.control_client import call

    body = call("POST", CANCEL_PATH, state, fields)
    board = msgspec.json.decode(body, type=FirmwareState)
    prefix = "" if board.is_busy else "no update is in progress; last status: "
    write_out(body.decode().strip() if as_json else f"{fields['device']}: {prefix}{board.progress}")
