"""Who came in, who tried to, and what became of users, tokens and sessions: audit files of their own."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem

GATEWAY: Final = "access"  # what the running gateway writes
TERMINAL: Final = "access-terminal"  # what `gateway user` writes, beside a gateway that runs


class AccessLine(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that somebody did, or tried to do, one line of JSON."""

    time: str  # RFC 3339, our wall clock
    by: str  # as they call themselves, where they were refused
    peer: str = ""  # address of the browser or program
    did: str  # log-in, log-out, add-user, remove-token …
    whom: str = ""  # the user, token or session that it was done to
    why_not: str = ""  # empty where it was done
    skipped: int = 0  # attempts since the last line that were refused unseen, because they came too soon


class AccessAudit:
    """Refusals have files of their own: however many there are, what was done stays. Every method blocks."""

    def __init__(self, files: FileSystem, directory: Path, *, stem: str = GATEWAY) -> None:
        self._lock: Final = threading.Lock()
        self._done: Final = Series(files, directory, stem)
        self._refused: Final = Series(files, directory, f"{stem}-refused")

    def write(self, line: AccessLine) -> None:
        """Durable when it returns, unless it is a refusal. Raises `StorageError`."""
        with self._lock:
            if line.why_not:
                self._refused.write(line, sync=False)
            else:
                self._done.write(line, sync=True)

    def close(self) -> None:
        """Give the files back."""
        with self._lock:
            self._done.close()
            self._refused.close()
