"""Decides, before the configuration is read, what a start does with a pending change.

A transaction gets one start with its new configuration. If that start raises, crashes or loses power, the
next one rolls the change back. No other start falls back to an earlier configuration.
"""

from __future__ import annotations

import contextlib
import logging
from pathlib import Path
from typing import Final

import msgspec

from gateway.change.trial_record import TrialRecord, TrialState
from gateway.core.errors import StorageError
from gateway.disk.file_set import Change
from gateway.disk.filesystem import FileSystem, RealFileSystem
from gateway.disk.state_directory import LOCK

_log = logging.getLogger("gateway.configuration")

INTERRUPTED: Final = "the gateway stopped before the change was kept"
_START_INTERRUPTED: Final = "it stopped during the start"
_FAILURE_CHARACTERS_MAX: Final = 500


class Startup(msgspec.Struct, frozen=True, kw_only=True):
    """How this start relates to a transaction."""

    trial: TrialState | None = None  # this start tries its configuration
    fallback: str = ""  # why this start uses the previous configuration after a failed one


def prepare_start(state: Path, filesystem: FileSystem | None = None) -> Startup:
    """Begin the trial start of a pending change, or roll the change back.

    A storage error is logged, and the gateway then starts with the files as they are.
    """
    filesystem = filesystem or RealFileSystem()
    try:
        with contextlib.closing(filesystem.lock(state / LOCK)):  # a running gateway owns its change
            return _prepare(TrialRecord(filesystem, state))
    except StorageError as error:
        _log.error("cannot roll back to the previous configuration", extra={"reason": str(error)})
        return Startup()


def record_start_failure(state: Path, trial: TrialState, reason: str) -> None:
    """Store why the trial start failed, for the start that follows."""
    reason = reason.partition("\n")[0][:_FAILURE_CHARACTERS_MAX]
    _log.error("the gateway cannot start with the new configuration", extra={"reason": reason})
    trial.start_failure = reason
    try:
        TrialRecord(RealFileSystem(), state).save_restart(trial)
    except StorageError as error:  # the next start rolls back without the reason
        _log.error("cannot store why the start failed", extra={"reason": str(error)})


def _prepare(record: TrialRecord) -> Startup:
    try:
        trial = record.load_restart()
        if trial is not None and not trial.is_start_attempted:
            return _begin_trial_start(record, trial)
    except StorageError as error:  # a start that is not recorded could fail forever
        _log.error("cannot try the new configuration", extra={"reason": str(error)})
        trial = None
    if trial is None:
        record.roll_back(INTERRUPTED)
        return Startup()
    why = f"the gateway could not start with it: {trial.start_failure or _START_INTERRUPTED}"
    record.roll_back(why)
    return Startup(fallback=f"the configuration that {trial.by} applied was rolled back, because {why}")


def _begin_trial_start(record: TrialRecord, trial: TrialState) -> Startup:
    change = record.files.pending()
    if not trial.baseline and change is not None and _is_edited(change):
        record.keep()  # written while no gateway ran, and edited since: now it is a hand edit
        return Startup()
    trial.is_start_attempted = True
    record.save_restart(trial)
    return Startup(trial=trial)


def _is_edited(change: Change) -> bool:
    try:
        return any(Path(change.home, file.name).read_bytes() != file.after for file in change.files)
    except OSError:
        return True
