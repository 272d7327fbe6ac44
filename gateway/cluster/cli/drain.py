"""`gateway cluster drain`: redirects client programs to other gateways before this one is stopped."""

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
POLL_INTERVAL_S: Final = 0.5
DRAIN_TIMEOUT_S: Final = 90.0


@click.command(short_help="Redirect client programs before stopping this gateway.")
@click.option("--undo", is_flag=True, help="Serve programs again.")
@_STATE
def drain(state: Path | None, *, undo: bool) -> None:
    """Drain this gateway's storage platform.

    No call fails: programs are redirected to the other gateways, calls in progress complete, and watches
    resume elsewhere at the same position. Devices, uplinks and the gateway's cluster membership are
    unaffected.
    """
    for line in change(state, is_drained=not undo):
        echo(line)


COMMANDS: Final = (drain,)


def change(state: Path | None, *, is_drained: bool) -> Iterator[str]:
    """Start or undo draining, and yield progress messages. Raises `GatewayError`."""
    from gateway.cluster.cli.storage_requests import request_sites
    from gateway.cluster.storage.api.agreement import DrainChange, DrainView
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    with audited(state or default_state_dir(), "drain", "on" if is_drained else "off"):
        view = msgspec.json.decode(
            request_sites("POST", "/drain", state, DrainChange(is_drained)), type=DrainView
        )
    if not is_drained:
        yield "this gateway serves programs again"
        return
    yield f"redirecting programs to {', '.join(view.elsewhere) or 'the other gateways that they know'}"
    until_s = time.monotonic() + DRAIN_TIMEOUT_S
    while view.is_serving:
        if time.monotonic() > until_s:
            raise GatewayError(f"calls are still in progress after {DRAIN_TIMEOUT_S:.0f} s")
        time.sleep(POLL_INTERVAL_S)
        view = msgspec.json.decode(request_sites("GET", "/drain", state), type=DrainView)
    yield "no program uses this gateway"
