"""The rollouts that the installer has on trial or has rolled back. See `Feature.trials`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.fleet.locations import Locations


def rollouts(state: Path) -> Iterator[tuple[str, bool]]:
    """Yield each attempt, and whether it was rolled back."""
    path = Locations.of(state).installer_status
    if not path.exists():
        return
    from gateway.fleet.install_request import ROLLING_BACK, InstallerStatus  # for members of a fleet
    from gateway.fleet.report import UNDER_WAY

    status = msgspec.json.decode(path.read_bytes(), type=InstallerStatus)
    kept = {installed.rollout for installed in status.installed}
    for update in status.updates:
        if update.rollout in kept:  # undoing it later is no rollback of a trial
            continue
        name = f"rollout {update.rollout} attempt {update.attempt}"
        if update.phase in UNDER_WAY:
            yield name, update.reason.startswith(ROLLING_BACK)
        elif update.phase in {"failed", "retrying"}:
            yield name, True
