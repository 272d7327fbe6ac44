"""The roll-outs that the installer has on probation or has rolled back. See `Feature.trials`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.fleet.locations import Locations


def rollouts(state: Path) -> Iterator[tuple[str, bool]]:
    """Yield each attempt, and whether it was rolled back."""
    path = Locations.from_state_dir(state).installer_status
    if not path.exists():
        return
    # imported lazily: only needed in a fleet
    from gateway.fleet.install_request import ROLLING_BACK, InstallerStatus
    from gateway.fleet.report import IN_PROGRESS

    status = msgspec.json.decode(path.read_bytes(), type=InstallerStatus)
    installed_rollouts = {installed.rollout for installed in status.installed}
    for update in status.updates:
        # undoing a kept update later is not a rollback during probation
        if update.rollout in installed_rollouts:
            continue
        name = f"rollout {update.rollout} attempt {update.attempt}"
        if update.phase in IN_PROGRESS:
            yield name, update.reason.startswith(ROLLING_BACK)
        elif update.phase in {"failed", "retrying"}:
            yield name, True
