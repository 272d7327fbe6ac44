"""Who came in, who tried to, and what became of users, tokens and sessions: audit files of their own."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.audit.series import FILE_BYTES_MAX, FILES_MAX, Series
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
        self._files: Final = files
        self._directory: Final = directory
        self._lock: Final = threading.Lock()
        self._is_open = False
        self._done, self._refused = (
            Series(files, directory, name, file_bytes_max=FILE_BYTES_MAX, files_max=FILES_MAX)
            for name in (stem, f"{stem}-refused")
        )

    def write(self, line: AccessLine) -> None:
        """Durable when it returns, unless it is a refusal. Raises `StorageError`."""
        data = msgspec.json.encode(line) + b"\n"
        with self._lock:
            self._open()
            if line.why_not:
                self._refused.append(data, sync=False)
            else:
                self._done.append(data, sync=True)

    def close(self) -> None:
        """Give the files back."""
        with self._lock:
            self._done.close()
            self._refused.close()

    def _open(self) -> None:
        if self._is_open:
            return
        try:
            self._files.make_directory(self._directory)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error
        self._done.open(is_newest_enough=True)
        self._refused.open(is_newest_enough=True)
        self._is_open = True
