"""Reads which configuration change is on trial and which were rolled back, by the console or the fleet."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.core.errors import GatewayError
from gateway.disk.file_set import ON_TRIAL
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.features.documents.routing_history import Trials
from gateway.fleet.locations import Locations

_log = logging.getLogger("gateway.configuration")


def read_trials(filesystem: FileSystem, state: Path) -> Trials:
    """Blocks. A record that cannot be read is logged, and counts as no trial."""
    found: dict[str, bool] = {}  # whether it was rolled back, by identifier
    for trials in (_of_transaction(filesystem, state), _of_fleet(state)):
        try:
            found.update(trials)
        except (GatewayError, OSError, msgspec.DecodeError) as error:
            _log.error("cannot read which change is on trial", extra={"reason": str(error)})
    return Trials(
        open=next((name for name, is_rolled_back in found.items() if not is_rolled_back), ""),
        rolled_back=frozenset(name for name, is_rolled_back in found.items() if is_rolled_back),
    )


def _of_transaction(filesystem: FileSystem, state: Path) -> Iterator[tuple[str, bool]]:
    if not configuration_change(state).parent.is_dir():
        return
    from gateway.change.trial_record import TrialRecord  # for sites that have had a change

    record = TrialRecord(filesystem, state)
    if (change := record.files.pending()) is not None and ON_TRIAL in change.about:
        yield f"change {change.about['applied_ms']}", False
    if (reverted := record.reverted()) is not None:
        yield f"change {reverted.applied_ms}", True


def _of_fleet(state: Path) -> Iterator[tuple[str, bool]]:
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
