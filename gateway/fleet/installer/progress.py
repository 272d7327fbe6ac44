"""The installer's working record. Each change is written to disk before the installer acts on it.

`write_sent_files`: writes `SentFiles`, which the agent uses to detect local changes to deployed files.
"""

from __future__ import annotations

import hashlib
import logging
import os
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from gateway.config.credentials import FOLDER
from gateway.config.editing.yaml_files import yaml_files
from gateway.config.mapfiles.maps import FLEET_DIRECTORY
from gateway.config.parsing.bounded_read import digest_of_file
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile, replace_file
from gateway.disk.file_set import MANUAL_EDIT_SUFFIX
from gateway.fleet.host.record import Record, RecordFile
from gateway.fleet.installer.configuration_update import SNAPSHOTS
from gateway.fleet.installer.machine import Machine
from gateway.fleet.report import REASON_CHARACTERS_MAX, Phase, Update
from gateway.fleet.sent_files import SentFiles, with_files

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
        self.report({slot: Update(rollout=rollout, attempt=attempt, phase=phase, reason=reason)}, **fields)

    def report(self, by_slot: Mapping[str, Update], **fields: Any) -> None:
        """Like `report_phase`, but for several slots in one write."""
        before = updates = self.record.updates
        for slot, update in by_slot.items():
            previous, since_ms = before.get(slot), max(0, self._machine.now_ms())
            if previous is not None and _key(previous) == _key(update):
                since_ms = previous.since_ms
            updates = {
                name: other
                for name, other in updates.items()
                if other.rollout != update.rollout and name != UNKNOWN_SLOT
            }
            if previous is not None and previous.rollout > update.rollout and slot != UNKNOWN_SLOT:
                updates[f"{slot} (newer)"] = previous  # otherwise a failed roll-out would be tried again
            reason = update.reason[:REASON_CHARACTERS_MAX]
            updates[slot] = msgspec.structs.replace(update, reason=reason, since_ms=since_ms)
        self.change(updates=updates, **fields)
        for slot, update in by_slot.items():
            if updates[slot] != before.get(slot):
                level = logging.WARNING if update.phase in {"refused", "failed", "retrying"} else logging.INFO
                details = {"rollout": update.rollout, "what": slot, "reason": update.reason}
                extra = {name: value for name, value in details.items() if value}
                _log.log(level, "update: %s", update.phase, extra=extra)


def _key(update: Update) -> tuple[int, int, Phase]:
    return update.rollout, update.attempt, update.phase


def write_sent_files(machine: Machine, record: Record) -> None:
    """Bring the file up to date with the kept updates. Raises `StorageError` and `OSError`."""
    installed, previous = with_files(record.status().installed), _read(machine)
    if installed == (() if previous is None else previous.installed):
        return
    configuration = record.kept.get("configuration")
    snapshot = "" if configuration is None else configuration.switch.after.target
    if previous is not None and previous.configuration == snapshot:
        files, local_files = previous.files, previous.local_files
    elif snapshot:
        files = _sent_digests(machine, snapshot)
        local_files = {name: digest for name, digest in _yaml_digests(machine).items() if name not in files}
    else:
        files, local_files = {}, {}
    sent = SentFiles(
        installed=installed,
        home=str(machine.home.absolute()),
        configuration=snapshot,
        version="" if configuration is None else configuration.switch.after.configuration,
        files=files,
        local_files=local_files,
        links={
            f"{FLEET_DIRECTORY}/{version.installed.name}": version.switch.after.target
            for version in record.kept.values()
            if version.installed.kind == "maps"
        },
    )
    path = machine.locations.sent_files
    replace_file(machine.filesystem, path, msgspec.json.encode(sent), mode=0o640)
    if machine.user.needs_switch:
        os.chown(path, -1, machine.user.gid)


def _read(machine: Machine) -> SentFiles | None:
    """Read the `SentFiles` record. Return None if the file is missing or must be rewritten."""
    path = machine.locations.sent_files
    try:
        if machine.user.needs_switch and path.stat().st_gid != machine.user.gid:
            return None
        return msgspec.json.decode(path.read_bytes(), type=SentFiles)
    except (FileNotFoundError, msgspec.DecodeError):
        return None


def _sent_digests(machine: Machine, snapshot: str) -> dict[str, str]:
    path = machine.locations.installer / SNAPSHOTS / snapshot
    data = AtomicFile(machine.filesystem, path).read()
    if data is None:
        raise StorageError(f"{path} is missing, expected a configuration snapshot")
    return {
        name: hashlib.sha256(content).hexdigest()
        for name, content in msgspec.msgpack.decode(data, type=dict[str, bytes | None]).items()
        if content is not None and MANUAL_EDIT_SUFFIX not in name and not name.startswith(f"{FOLDER}/")
    }


def _yaml_digests(machine: Machine) -> dict[str, str]:
    with machine.user.acting():
        return {
            str(path.relative_to(machine.home)).encode(errors="replace").decode(): digest_of_file(str(path))
            for path in yaml_files(machine.home, machine.locations.state)
        }
