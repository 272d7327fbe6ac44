"""The temporary file to which pynetdicom writes an incoming object.

If the file cannot be created or written, the library would abort the association. Instead, the rest of the
object is discarded and `failure` is set, so that the sender gets the status "out of resources".
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from typing import Self

from pynetdicom import dimse_messages


class IncomingFile:
    """A replacement for `NamedTemporaryFile`, with the parts of its interface that pynetdicom uses."""

    def __init__(self, *, suffix: str, **_options: object) -> None:
        self.failure = ""  # why the file is missing or incomplete
        try:
            self._file, self.name = tempfile.mkstemp(suffix=suffix)
        except OSError as error:
            self._file, self.name = -1, ""
            self._fail(error)

    def _fail(self, error: OSError) -> None:
        self.failure = f"{tempfile.gettempdir()}: {error.strerror or type(error).__name__}"

    @property
    def file(self) -> Self:
        """The underlying file, which is this object itself."""
        return self

    def write(self, data: bytes) -> int:
        """Write without buffering, so that a full disk is detected here."""
        rest = memoryview(data)
        try:
            while not self.failure and rest:
                rest = rest[os.write(self._file, rest) :]
        except OSError as error:
            self._fail(error)
            with contextlib.suppress(OSError):
                os.ftruncate(self._file, 0)
        return len(data)

    def flush(self) -> None:
        """Do nothing, because writes are unbuffered."""

    def close(self) -> None:
        """Close the file. May be called more than once."""
        file, self._file = self._file, -1
        if file >= 0:
            os.close(file)


def use_incoming_files() -> None:
    """Make pynetdicom use `IncomingFile` for all objects that this process receives."""
    vars(dimse_messages)["NamedTemporaryFile"] = IncomingFile  # the library has no hook for this
