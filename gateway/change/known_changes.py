"""Reads which configuration change is pending confirmation and which were rolled back, from all sources."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.config.plugins.features import InstalledFeature, features
from gateway.disk.file_set import PENDING_CONFIRMATION
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change

_log = logging.getLogger("gateway.configuration")


class KnownChanges(msgspec.Struct, frozen=True, kw_only=True):
    """The identifiers of the pending configuration change and of the rolled-back ones."""

    open: str = ""  # empty if no change is pending confirmation
    rolled_back: frozenset[str] = frozenset()


def read_known_changes(filesystem: FileSystem, state: Path) -> KnownChanges:
    """Return the pending and rolled-back changes. Blocks. An unreadable record is logged and ignored."""
    outcomes: dict[str, bool] = {}  # whether it was rolled back, by identifier
    of_features = [_of_feature(feature, state) for feature in features().usable if feature.declared.trials]
    for trials in (_of_transaction(filesystem, state), *of_features):
        try:
            outcomes.update(trials)
        except Exception as error:  # noqa: BLE001 - a feature's failure must not stop the caller
            _log.error(
                "cannot read which configuration change is pending confirmation", extra={"reason": str(error)}
            )
    return KnownChanges(
        open=next((name for name, is_rolled_back in outcomes.items() if not is_rolled_back), ""),
        rolled_back=frozenset(name for name, is_rolled_back in outcomes.items() if is_rolled_back),
    )


def _of_transaction(filesystem: FileSystem, state: Path) -> Iterator[tuple[str, bool]]:
    if not configuration_change(state).parent.is_dir():
        return
    from gateway.change.transaction_record import (
        TransactionRecord,  # imported only at sites that have had a change
    )

    record = TransactionRecord(filesystem, state)
    if (change := record.files.pending()) is not None and PENDING_CONFIRMATION in change.about:
        yield f"change {change.about['applied_ms']}", False
    if (reverted := record.last_rollback()) is not None:
        yield f"change {reverted.applied_ms}", True


def _of_feature(feature: InstalledFeature, state: Path) -> Iterator[tuple[str, bool]]:
    yield from feature.load(feature.declared.trials)(state)
