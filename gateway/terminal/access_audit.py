"""Audits changes that users make from the command line, in separate files next to the
gateway's audit files.
"""

from __future__ import annotations

import getpass
import logging
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from gateway.core.errors import GatewayError

SERVICE_STATES: Final = Path("/var/lib")  # where systemd puts a StateDirectory


@contextmanager
def audited(state: Path, action: str, target: str) -> Iterator[None]:
    """Write an audit record before the enclosed change, and another if it fails.

    If the record cannot be written, the change is not made.
    """
    write_audit(state, action, target)
    try:
        yield
    except GatewayError as error:
        write_audit(state, action, target, why_not=str(error))
        raise


def write_audit(state: Path, action: str, target: str, why_not: str = "") -> None:
    """Append one record to the audit log. Raises `GatewayError`."""
    from gateway.disk.audit.access import TERMINAL, AccessAudit, AccessRecord
    from gateway.disk.filesystem import RealFileSystem
    from gateway.pipeline.translate.payload import rfc3339

    now_ns = time.time_ns()
    line = AccessRecord(
        time=rfc3339(now_ns) or str(now_ns), by=audit_user(), did=action, whom=target, why_not=why_not
    )
    with audit_directory(state, TERMINAL) as directory:
        audit = AccessAudit(RealFileSystem(), directory, stem=TERMINAL)
        try:
            audit.write(line)
        finally:
            audit.close()


@contextmanager
def audit_directory(state: Path, stem: str) -> Iterator[Path]:
    """Lock and yield the audit directory, for appending to the files named `stem`.

    The files are then handed to the gateway's user. Raises `GatewayError`, which also wraps errors from the
    enclosed block.
    """
    from gateway.api.users.store import locked
    from gateway.disk.atomic_file import give_to_owner

    directory = state / "audit"
    try:
        directory.mkdir(parents=True, exist_ok=True)
        give_to_owner(directory)
        with locked(directory), _logged_to_journald(state):
            yield directory
        for path in directory.glob(f"{stem}-*"):
            give_to_owner(path)
    except (GatewayError, OSError) as error:
        raise GatewayError(f"{error}; actions that cannot be audited are not performed") from error


@contextmanager
def _logged_to_journald(state: Path) -> Iterator[None]:
    """Send the block's audit records to journald, if there is one and the state is that of a service.

    A command's standard error is a terminal, so its log does not get there by itself.
    """
    from gateway.aio.host import journald, logs
    from gateway.disk.audit.log_copy import LOGGER

    handler = None
    if state.absolute().is_relative_to(SERVICE_STATES):
        with suppress(OSError):  # no journald, as in a container; the audit file has the record
            handler = journald.JournalHandler(
                format_message=logs.format_message, extra_fields=logs.extra_fields, address=journald.SOCKET
            )
    if handler is None:
        yield
        return
    logger = logging.getLogger(LOGGER)
    level = logger.level
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)
    try:
        yield
    finally:
        logger.setLevel(level)
        logger.removeHandler(handler)
        handler.close()


def audit_user() -> str:
    """Return the audit name of the user who ran the command, even under sudo: `terminal:anna`."""
    try:
        return f"terminal:{os.environ.get('SUDO_USER') or getpass.getuser()}"
    except (KeyError, OSError):  # the user ID has no name
        return f"terminal:uid {os.getuid()}"
