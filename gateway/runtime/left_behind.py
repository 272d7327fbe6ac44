"""Reports a backlog that was left in another journal directory."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.service import Part, ServiceHealth
from gateway.disk.whole import WholeFile

_log = logging.getLogger("gateway.journal")

NAME: Final = "earlier journal"


def waiting_documents(status: object) -> list[str]:
    """Describe the queues that are not empty, given the status of the service `documents` or None."""
    if status is None:
        return []
    from gateway.api.documents import DocumentsView  # for sites that have documents

    queues = status.destinations if isinstance(status, DocumentsView) else ()
    counts = {queue.name: queue.waiting + queue.refused for queue in queues}
    return [f"{count} documents for destination {name}" for name, count in counts.items() if count]


class LeftBehind(Part):
    """Records at each stop what waits in the journal, for a later start with another directory."""

    def __init__(self, file: WholeFile, journal: Path) -> None:
        """Read the file. Blocks."""
        self._file: Final = file
        self._journal: Final = str(journal.resolve())
        self._stored: dict[str, str] = {}  # what waits, by directory
        try:
            self._stored = msgspec.json.decode(file.read() or b"{}", type=dict[str, str])
        except (StorageError, msgspec.DecodeError) as error:
            _log.error("cannot read what waited at the last stop", extra={"reason": str(error)})
        self.elsewhere: Final = {
            directory: waiting
            for directory, waiting in self._stored.items()
            if directory != self._journal and Path(directory).is_dir()
        }

    def health(self) -> ServiceHealth:
        """Return a warning for each directory that has a backlog and is not in use."""
        return ServiceHealth(
            warnings=tuple(
                f"{directory} is no longer the journal, but has undelivered data: {waiting}; to deliver it,"
                " point `journal: directory` there again and restart; to discard it, delete it and restart"
                for directory, waiting in self.elsewhere.items()
            )
        )

    def record(self, waiting: Sequence[str]) -> None:
        """Store what waits in the current journal. Blocks."""
        wanted = self.elsewhere | ({self._journal: ", ".join(waiting)} if waiting else {})
        if wanted == self._stored:
            return
        try:
            self._file.write(msgspec.json.encode(wanted))
        except StorageError as error:
            _log.warning("cannot store what waits in the journal", extra={"reason": str(error)})
