"""`gateway cluster drain`: programs leave a gateway before it is stopped."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

_STATE: Final = state_option()
LOOK_S: Final = 0.5
LEAVE_S: Final = 90.0


@click.command(short_help="Send programs to the other gateways, before you stop this one.")
@click.option("--undo", is_flag=True, help="Serve programs again.")
@_STATE
def drain(state: Path | None, *, undo: bool) -> None:
    """Take this gateway's storage platform out of service without a failed call.

    Programs hear which other gateways there are, calls under way end, and watches go on elsewhere from where
    they were. Devices, uplinks and the gateway's part in the cluster stay as they are.
    """
    for line in change(state, is_drained=not undo):
        echo(line)


COMMANDS: Final = (drain,)


def change(state: Path | None, *, is_drained: bool) -> Iterator[str]:
    """What happens. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import ask
    from gateway.cluster.storage.api.agreement import DrainChange, DrainView
    from gateway.terminal.access_audit import written_down
    from gateway.terminal.http_client import usual_state

    with written_down(state or usual_state(), "drain", "on" if is_drained else "off"):
        found = msgspec.json.decode(ask("POST", "/drain", state, DrainChange(is_drained)), type=DrainView)
    if not is_drained:
        yield "programs are served here again"
        return
    yield f"programs go on at {', '.join(found.elsewhere) or 'other gateways that they know'}"
    until_s = time.monotonic() + LEAVE_S
    while found.is_serving:
        if time.monotonic() > until_s:
            raise GatewayError(f"calls are still under way after {LEAVE_S:.0f} s")
        time.sleep(LOOK_S)
        found = msgspec.json.decode(ask("GET", "/drain", state), type=DrainView)
    yield "no program uses this gateway"
