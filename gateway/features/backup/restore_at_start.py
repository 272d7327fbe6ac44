"""Performs a restore or factory reset that was requested in the console, at startup before anything else is
read.
"""

from __future__ import annotations

import logging
import os
import shutil
import time
from contextlib import closing
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.api.management.job import EndedJob
from gateway.core.errors import GatewayError
from gateway.disk.audit.access import AccessAudit, AccessRecord
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import JOBS, REPLACED_SUFFIX, RESTORE_REQUEST, RESTORE_RESULT
from gateway.features.backup.api import RESET, RestoreRequest
from gateway.features.backup.as_delivered import factory_reset
from gateway.features.backup.restore import Check, needs_in_place_restore, restore
from gateway.features.backup.scope import Scope
from gateway.features.backup.swap import finish_interrupted
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.restore")

PASSPHRASE_BYTES_MAX: Final = 4096


def finish_at_start(_config: Path, state: Path) -> None:
    """Finish a restore that was interrupted. Raises `BackupError`."""
    if (intent := finish_interrupted(state)) is not None:
        logging.getLogger("gateway").warning(
            "finished an interrupted restore", extra={"backup": intent.backup}
        )


def restore_at_start(config: Path, state: Path) -> None:
    """Perform the requested restore or reset once.

    If a restore fails, the gateway starts with its existing data.
    """
    path = state / RESTORE_REQUEST
    try:
        request = msgspec.json.decode(path.read_bytes(), type=RestoreRequest)
    except (OSError, msgspec.MsgspecError) as error:
        _log.error("cannot read the restore request: nothing was restored", extra={"reason": str(error)})
        path.unlink(missing_ok=True)
        return
    if not request.backup:
        _reset(config, state, request)
        _delete_request(path)  # only now, so that a reset interrupted by a power cut is repeated
        return
    _delete_request(path)  # first, so that a failing restore is not retried at every start
    try:
        done = restore(
            Path(request.backup),
            config=config,
            state=state,
            force=True,
            passphrase=_passphrase(),
            in_place=needs_in_place_restore(config),
            check=Check.STARTS,
            scope=Scope.CONFIGURATION if request.configuration_only else Scope.FULL,
        )
    except GatewayError as error:
        _log.error("restore failed", extra={"by": request.by, "reason": str(error)})
        _record_result(state, request, "failed", " ".join(f"restore failed: {error}".split()))
        return
    old_copies = [
        old_path for old_path in done.aside if not Path(old_path).name.startswith(f"{JOBS}{REPLACED_SUFFIX}")
    ]
    for old_path in set(done.aside) - set(old_copies):  # the uploaded backup, which is no longer needed
        shutil.rmtree(old_path, ignore_errors=True)
    name = done.head.gateway or "the gateway"
    name = f"the configuration of {name}" if request.configuration_only else name
    notes = [
        *(f"warning: {warning}" for warning in done.warnings),
        *(f"still missing: {item}" for item in done.missing),
    ]
    try:
        _audit(state, request, "restored", done.description)
    except (GatewayError, OSError) as error:
        notes.append(f"warning: cannot write the restore to the audit log: {error}")
    if done.has_console_certificate:
        notes.append("restart the console, so that it uses the restored certificate")
    for message in notes:
        _log.warning("the restore needs attention", extra={"reason": message})
    summary = f"{name} has been restored; secrets and users that are not in the backup were kept"
    _record_result(state, request, "done", *notes, summary)
    before = ", ".join(old_copies)
    _log.warning("backup restored", extra={"by": request.by, "epoch": done.epoch, "before": before})


def _delete_request(request: Path) -> None:
    """Delete the request durably. If it reappeared after a power cut, it would undo later changes."""
    request.unlink()
    RealFileSystem().sync_directory(request.parent)


def _record_result(
    state: Path, request: RestoreRequest, outcome: Literal["done", "failed"], *lines: str
) -> None:
    """Record the result of the job for the console. The last line is its summary."""
    ended = EndedJob(
        id=request.job,
        what="restore",
        about="uploaded backup",
        by=request.by,
        state=outcome,
        begun_ms=request.begun_ms,
        ended_ms=time.time_ns() // 1_000_000,
        lines=lines,
    )
    try:
        (state / RESTORE_RESULT).write_bytes(msgspec.json.encode(ended))
    except OSError as error:
        _log.warning("cannot save the result of the restore for the console", extra={"reason": str(error)})


def _reset(config: Path, state: Path, request: RestoreRequest) -> None:
    """Perform a factory reset, and start the new audit log with a record of who requested it."""
    try:
        errors = factory_reset(config, state)
        _audit(state, request, RESET)
    except (GatewayError, OSError) as error:
        errors = [str(error)]
    for message in errors:
        _log.error(
            "the factory reset needs root: `gateway restore --finish-reset`", extra={"reason": message}
        )
    _log.warning("factory reset performed", extra={"by": request.by, "peer": request.peer})


def _audit(state: Path, request: RestoreRequest, action: str, target: str = "") -> None:
    """Write to the audit log that the gateway has from now on. Raises `StorageError`."""
    now_ns = time.time_ns()
    when = rfc3339(now_ns) or str(now_ns)
    with closing(AccessAudit(RealFileSystem(), state / "audit")) as audit:
        audit.write(AccessRecord(time=when, by=request.by, peer=request.peer, did=action, whom=target))


def _passphrase() -> str:
    number = os.environ.pop("GATEWAY_RESTORE_PASSPHRASE_FD", "")
    if not number.isdecimal():
        return ""
    with os.fdopen(int(number), "rb") as file:
        return file.read(PASSPHRASE_BYTES_MAX).decode().rstrip("\n")
