"""Persists alarm states and the audit log of operator actions. Every method blocks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.resolve.field_points import FieldPoint
from gateway.core.alarms import AlarmState
from gateway.core.clock import NS_PER_S
from gateway.core.errors import StorageError
from gateway.core.identity import IdentityEntry
from gateway.core.samples import EPOCHS_SPARE
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.features.alarms.evaluation.reported import SavedFault
from gateway.features.alarms.saving.action_log import STEM, AlarmAuditRecord
from gateway.features.alarms.saving.pair_state import PairState

FILE: Final = "alarms"
# An older list may be a copy that was put back, which looks like a restart although the original has run on.
_RESTART_NS_MAX: Final = 15 * 60 * NS_PER_S


class Owner(msgspec.Struct, frozen=True, omit_defaults=True):
    """The properties of an alarm's source, other than its name."""

    identity: str
    place: FieldPoint | None = None


class KeptAlarm(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of an alarm that is not in the configuration."""

    state: AlarmState
    owner: Owner
    since_ns: int  # wall-clock time at which it left the list
    part: str | None = None  # set for a fault that a device has reported


class SavedAlarms(msgspec.Struct, frozen=True, omit_defaults=True):
    """The contents of the alarms file: the listed alarms and the sequence number of the last change."""

    sequence: int = 0
    alarms: tuple[AlarmState, ...] = ()
    faults: tuple[SavedFault, ...] = ()
    flood: tuple[tuple[int, int], ...] = ()  # during a flood: (wall-clock time, number of new alarms)
    to_restate: tuple[str, ...] = ()  # as `Restatement.names`; only in the final save of a run
    owners: dict[str, Owner] = {}  # by source; the default is the source's name, without a place
    links: tuple[IdentityEntry, ...] = ()  # all links, if an owner has a place
    kept: tuple[KeptAlarm, ...] = ()
    selections: dict[str, list[str]] = {}  # as in `AlarmPlan`
    unsent: tuple[AlarmState, ...] = ()  # alarms that have ended, while a crash can still lose that message
    pair: PairState | None = None
    receivers: tuple[str, ...] = ()  # each `AlarmRule.receiver` that has got the states
    epoch: int = 0  # that of the journal, which jumps at a restore
    stopped_ns: int = 0  # wall-clock time; only in the final save of a run
    boot_id: str = ""  # saved with `stopped_ns`; a disk image never starts in the boot that wrote it


def informed_receivers(saved: SavedAlarms, epoch: int) -> tuple[str, ...]:
    """Return the receivers whose alarms match a saved list: none if it comes from a backup.

    `epoch` is the journal's `counted_epoch`.
    """
    return saved.receivers if 0 <= epoch - saved.epoch < EPOCHS_SPARE else ()


def is_last_published(saved: SavedAlarms, epoch: int, now_ns: int, boot_id: str) -> bool:
    """Return whether a list is from a clean stop just now, so that no receiver has later changes."""
    is_recent = saved.boot_id == boot_id and 0 <= now_ns - saved.stopped_ns <= _RESTART_NS_MAX
    return is_recent and bool(informed_receivers(saved, epoch))


class AlarmStorage:
    """The alarms file and the alarm audit log in the state directory."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = AtomicFile(filesystem, state / FILE)
        self._audit: Final = Series(filesystem, state / "audit", STEM)

    def read(self) -> SavedAlarms:
        """Return the last saved alarms. Raises `StorageError`."""
        return self._file.read_json(SavedAlarms, default=SavedAlarms())

    def save(self, saved: SavedAlarms) -> int:
        """Save the alarms durably and return the size in bytes. Raises `StorageError`."""
        body = msgspec.json.encode(saved)
        self._file.write(body)
        return len(body)

    def save_actions(self, lines: Iterable[AlarmAuditRecord], saved: SavedAlarms) -> None:
        """Write the audit records, then the resulting states.

        Raises `StorageError`, in which case no action took effect.
        """
        lines = tuple(lines)
        self._audit.write(*lines, sync=True)
        try:
            self.save(saved)
        except StorageError:
            self._audit.write(*[line.revocation() for line in lines], sync=True)
            raise

    def save_partner_actions(self, lines: Sequence[AlarmAuditRecord], saved: SavedAlarms) -> None:
        """Save the states, then the records of actions that are in effect already. Raises `StorageError`."""
        self.save(saved)
        if lines:
            self._audit.write(*lines, sync=True)

    def close(self) -> None:
        """Close the audit file."""
        self._audit.close()
