"""The access audit: logins, failed attempts, and changes to users, tokens and sessions."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem

GATEWAY: Final = "access"  # file stem used by the running gateway
TERMINAL: Final = "access-terminal"  # file stem used by `gateway user`, which may run alongside the gateway


class AccessRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An audit record of one action or attempt, stored as one line of JSON."""

    time: str  # RFC 3339, the gateway's wall clock
    by: str  # user name; for a rejected attempt, the name that the client claimed
    peer: str = ""  # address of the browser or program
    did: str  # log-in, log-out, add-user, remove-token …
    whom: str = ""  # the affected user, token or session
    why_not: str = ""  # rejection reason; empty on success
    skipped: int = 0  # attempts rejected by the rate limit, unchecked, since the previous record
    is_unknown_user: bool = False  # `by` is a typed name that no account has


class AccessAudit:
    """Writes the access audit. Every method blocks.

    Rejected attempts go to separate files, so they cannot evict the records of successful actions.
    """

    def __init__(self, files: FileSystem, directory: Path, *, stem: str = GATEWAY) -> None:
        self._lock: Final = threading.Lock()
        self._succeeded: Final = Series(files, directory, stem)
        self._rejected: Final = Series(files, directory, f"{stem}-refused")

    def write(self, line: AccessRecord) -> None:
        """Append a record, and sync it unless it is a rejection. Raises `StorageError`."""
        with self._lock:
            if line.why_not:
                self._rejected.write(line, sync=False)
            else:
                self._succeeded.write(line, sync=True)

    def close(self) -> None:
        """Close the audit files."""
        with self._lock:
            self._succeeded.close()
            self._rejected.close()
