"""Empty files that tell the next run what may have been published without being saved.

Their names carry the information, because a full disk can usually still create an empty file.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from msgspec.structs import replace

from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.disk.filesystem import FileSystem
from gateway.disk.marker_files import MarkerFiles
from gateway.disk.state_directory import UNSAVED_ALARMS
from gateway.features.alarms.evaluation.reported import SavedFault
from gateway.features.alarms.saving.storage import SavedAlarms

_log = logging.getLogger("gateway.alarms")

_NAME_BYTES: Final = 255
_TEXT: Final = "raised before the restart; its text was not saved"


class RunMarks:
    """A mark for a run that publishes alarms, and one for each unsaved fault. Methods block."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._files: Final = MarkerFiles(filesystem, state / UNSAVED_ALARMS)
        self._is_failing = False
        self.was_interrupted = False  # an earlier run ended without a final save
        try:
            self._files.load()
            self.was_interrupted = bool(self._files.names)
        except OSError as error:
            self.was_interrupted = True
            self._log_once(error)

    def complete(self, saved: SavedAlarms) -> SavedAlarms:
        """Return the saved list with the sequence number and the faults of the marks."""
        sequence, faults, unsent = saved.sequence, list(saved.faults), list(saved.unsent)
        states = {state.name: state for state in saved.alarms}
        for name in sorted(self._files.names):
            match [unquote(field) for field in name.split(",")]:
                case ["run", first] if first.isdecimal():
                    sequence = max(sequence, int(first))
                case ["ended", source, condition, priority] if priority in AlarmPriority.__members__:
                    unsent.append(
                        AlarmState(
                            source=source, condition=condition, priority=AlarmPriority[priority], text=_TEXT
                        )
                    )
                case ["fault", source, condition, part, priority, onset] if (
                    priority in AlarmPriority.__members__ and onset.isdecimal()
                ):
                    state = AlarmState(
                        source=source,
                        condition=condition,
                        priority=AlarmPriority[priority],
                        text=_TEXT,
                        is_active=True,
                        is_acknowledged=False,
                        is_confirmed=False,
                        onset_ns=int(onset),
                        changed_ns=int(onset),
                    )
                    if (known := states.get(state.name)) is None:
                        faults.append(SavedFault(state.name, part))
                    if known is None or (
                        known.onset_ns != state.onset_ns and not known.is_silenced_by_operator
                    ):
                        states[state.name] = state
        return replace(
            saved,
            sequence=sequence,
            alarms=tuple(states.values()),
            faults=tuple(faults),
            unsent=tuple(unsent),
        )

    def write(self, first_sequence: int | None, unsaved: SavedAlarms | None = None) -> None:
        """Replace the marks. `first_sequence` is None if this run publishes nothing more."""
        self._replace(set(), first_sequence, unsaved)

    def add(self, first_sequence: int, unsaved: SavedAlarms) -> None:
        """Mark further faults, and keep the existing marks."""
        self._replace(set(self._files.names), first_sequence, unsaved)

    def _replace(self, names: set[str], first_sequence: int | None, unsaved: SavedAlarms | None) -> None:
        names |= set() if first_sequence is None else {f"run,{first_sequence}"}
        if unsaved is not None:
            names.update(name for name in _fault_names(unsaved) if len(name) <= _NAME_BYTES)
        try:
            self._files.replace(names)
        except OSError as error:
            self._log_once(error)
        else:
            self._is_failing = False

    def _log_once(self, error: OSError) -> None:
        if not self._is_failing:
            self._is_failing = True
            _log.warning(
                "cannot track unsaved alarms: after a crash, receivers may keep an outdated state",
                extra={"directory": str(self._files.directory), "reason": str(error)},
            )


def can_mark(unsaved: SavedAlarms) -> bool:
    """Return whether each active fault fits in a file name."""
    return all(len(name) <= _NAME_BYTES for name in _fault_names(unsaved))


def _fault_names(saved: SavedAlarms) -> Iterable[str]:
    parts = {fault.name: fault.part for fault in saved.faults}
    for state in saved.alarms:
        if state.name in parts and state.is_active:
            part, onset = parts[state.name], str(state.onset_ns)
            yield _name("fault", state.source, state.condition, part, state.priority.name, onset)
    for state in saved.unsent:
        yield _name("ended", state.source, state.condition, state.priority.name)


def _name(*fields: str) -> str:
    return ",".join([quote(field, safe="", errors="replace") for field in fields])
