"""What people change at a terminal is in the audit too, in files of its own beside those of the gateway."""

from __future__ import annotations

import getpass
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gateway.core.errors import GatewayError


@contextmanager
def written_down(state: Path, did: str, whom: str) -> Iterator[None]:
    """Around a change: first the line, then the change. What cannot be written down is not done."""
    _write(state, did, whom)
    try:
        yield
    except GatewayError as error:
        _write(state, did, whom, why_not=str(error))
        raise


def _write(state: Path, did: str, whom: str, why_not: str = "") -> None:
    from gateway.disk.audit.access import TERMINAL, AccessAudit, AccessLine
    from gateway.disk.filesystem import RealFileSystem
    from gateway.pipeline.translate.payload import rfc3339

    now_ns = time.time_ns()
    line = AccessLine(time=rfc3339(now_ns) or str(now_ns), by=who(), did=did, whom=whom, why_not=why_not)
    with audit_directory(state, TERMINAL) as directory:
        audit = AccessAudit(RealFileSystem(), directory, stem=TERMINAL)
        try:
            audit.write(line)
        finally:
            audit.close()


@contextmanager
def audit_directory(state: Path, stem: str) -> Iterator[Path]:
    """For whoever adds to the files `stem` in it: one at a time. They belong to the gateway's user.

    Raises `GatewayError`, also for what is raised within.
    """
    from gateway.api.users.store import locked
    from gateway.disk.whole import give_to_owner

    directory = state / "audit"
    try:
        directory.mkdir(parents=True, exist_ok=True)
        give_to_owner(directory)
        with locked(directory):
            yield directory
        for path in directory.glob(f"{stem}-*"):
            give_to_owner(path)
    except (GatewayError, OSError) as error:
        raise GatewayError(f"{error}; what cannot be audited is not done") from error


def who() -> str:
    """Who typed it, also behind sudo: `terminal:anna`."""
    try:
        return f"terminal:{os.environ.get('SUDO_USER') or getpass.getuser()}"
    except (KeyError, OSError):  # a user without a name
        return f"terminal:uid {os.getuid()}"
