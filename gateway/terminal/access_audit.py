"""Audits changes that users make from the command line, in separate files next to the
gateway's audit files.
"""

from __future__ import annotations

import getpass
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gateway.core.errors import GatewayError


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
        with locked(directory):
            yield directory
        for path in directory.glob(f"{stem}-*"):
            give_to_owner(path)
    except (GatewayError, OSError) as error:
        raise GatewayError(f"{error}; actions that cannot be audited are not performed") from error


def audit_user() -> str:
    """Return the audit name of the user who ran the command, even under sudo: `terminal:anna`."""
    try:
        return f"terminal:{os.environ.get('SUDO_USER') or getpass.getuser()}"
    except (KeyError, OSError):  # the user ID has no name
        return f"terminal:uid {os.getuid()}"
