"""The installer's working record. Each change is written to disk before the installer acts on it."""

from __future__ import annotations

import logging
from typing import Any, Final

import msgspec

from gateway.core.errors import StorageError
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Record, RecordFile
from gateway.fleet.installer.sent_record import write_sent_files
from gateway.fleet.report import REASON_CHARACTERS_MAX, Phase, Update

_log = logging.getLogger("gateway.fleet")

UNKNOWN_SLOT: Final = ""  # slot of a roll-out that is not in any verified plan


class Progress:
    """Holds the installer's record and persists each change. Methods raise `StorageError` and `OSError`."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._file: Final = RecordFile(machine.filesystem, machine.locations)
        self.record: Record = self._file.read()
        self._publish()

    def change(self, **fields: Any) -> None:
        """Update fields of the record, and persist it if it changed."""
        record = msgspec.structs.replace(self.record, **fields)
        if record != self.record:
            self._file.write(record)
            self.record = record
            self._publish()

    def _publish(self) -> None:
        try:
            write_sent_files(self._machine, self.record)
        # no reason to fail an update: the agent reports drift as "unknown"
        except (StorageError, OSError) as error:
            _log.warning("cannot detect local configuration changes", extra={"reason": str(error)})
        self._file.publish(self.record)

    def report_phase(
        self, slot: str, rollout: int, attempt: int, phase: Phase, reason: str = "", **fields: Any
    ) -> None:
        """Record and log the phase of a roll-out, and update `fields` of the record in the same write."""
        previous = self.record.updates.get(slot)
        is_same = previous is not None and (previous.rollout, previous.attempt, previous.phase) == (
            rollout,
            attempt,
            phase,
        )
        update = Update(
            rollout=rollout,
            attempt=attempt,
            phase=phase,
            reason=reason[:REASON_CHARACTERS_MAX],
            since_ms=previous.since_ms
            if previous is not None and is_same
            else max(0, self._machine.now_ms()),
        )
        others = {
            name: other
            for name, other in self.record.updates.items()
            if other.rollout != rollout and name != UNKNOWN_SLOT
        }
        self.change(updates={**others, slot: update}, **fields)
        if update != previous:
            level = logging.WARNING if phase in {"refused", "failed", "retrying"} else logging.INFO
            details = {"rollout": rollout, "what": slot, "reason": reason}
            _log.log(
                level, "update: %s", phase, extra={name: value for name, value in details.items() if value}
            )
