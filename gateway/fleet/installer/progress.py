"""The installer's record while it works: each change is on disk before the installer acts on it."""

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

UNKNOWN_SLOT: Final = ""  # of a roll-out that no verified plan names


class Progress:
    """Methods raise `StorageError` and `OSError`."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._file: Final = RecordFile(machine.filesystem, machine.locations)
        self.record: Record = self._file.read()
        self._publish()

    def change(self, **fields: Any) -> None:
        """Give fields of the record other values."""
        record = msgspec.structs.replace(self.record, **fields)
        if record != self.record:
            self._file.write(record)
            self.record = record
            self._publish()

    def _publish(self) -> None:
        try:
            write_sent_files(self._machine, self.record)
        except (StorageError, OSError) as error:  # no reason to fail an update: the agent reports "unknown"
            _log.warning("changes by hand cannot be detected", extra={"reason": str(error)})
        self._file.publish(self.record)

    def tell(
        self, slot: str, rollout: int, attempt: int, phase: Phase, reason: str = "", **fields: Any
    ) -> None:
        """As `change`, in one step with what is said of a roll-out."""
        known = self.record.updates.get(slot)
        is_same = known is not None and (known.rollout, known.attempt, known.phase) == (
            rollout,
            attempt,
            phase,
        )
        update = Update(
            rollout=rollout,
            attempt=attempt,
            phase=phase,
            reason=reason[:REASON_CHARACTERS_MAX],
            since_ms=known.since_ms if known is not None and is_same else max(0, self._machine.now_ms()),
        )
        others = {
            name: one
            for name, one in self.record.updates.items()
            if one.rollout != rollout and name != UNKNOWN_SLOT
        }
        self.change(updates={**others, slot: update}, **fields)
        if update != known:
            level = logging.WARNING if phase in {"refused", "failed", "retrying"} else logging.INFO
            facts = {"rollout": rollout, "what": slot, "reason": reason}
            _log.log(level, "update: %s", phase, extra={name: one for name, one in facts.items() if one})
