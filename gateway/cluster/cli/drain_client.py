"""Has the storage platform of this gateway send its programs elsewhere, and waits until they have left."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.cli.sites_client import ask
from gateway.cluster.storage.api.agreement import DrainChange, DrainView
from gateway.core.errors import GatewayError
from gateway.terminal.access_audit import written_down
from gateway.terminal.http_client import usual_state

LOOK_S: Final = 0.5
LEAVE_S: Final = 90.0


def change(state: Path | None, *, is_drained: bool) -> Iterator[str]:
    """What happens. Raises `GatewayError`."""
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
