"""`gateway cluster drain`: programs leave a gateway before it is stopped."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

_STATE: Final = state_option()


@click.command(short_help="Send programs to the other gateways, before you stop this one.")
@click.option("--undo", is_flag=True, help="Serve programs again.")
@_STATE
def drain(state: Path | None, *, undo: bool) -> None:
    """Take this gateway's storage platform out of service without a failed call.

    Programs hear which other gateways there are, calls under way end, and watches go on elsewhere from where
    they were. Devices, uplinks and the gateway's part in the cluster stay as they are.
    """
    from gateway.cluster.cli.drain_client import change

    for line in change(state, is_drained=not undo):
        echo(line)


COMMANDS: Final = (drain,)
