"""Reports a backlog that was left in another journal directory."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.figures import counted
from gateway.core.service import Part, ServiceHealth
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import WholeFile

_log = logging.getLogger("gateway.journal")

NAME: Final = "earlier journal"
_FOR_DESTINATION: Final = " for destination "


def waiting_documents(status: object) -> list[str]:
    """Describe the queues that are not empty, given the status of the service `documents` or None."""
    if status is None:
        return []
    from gateway.features.documents.api import DocumentsView  # for sites that have documents

    queues = status.destinations if isinstance(status, DocumentsView) else ()
    counts = {queue.name: queue.waiting + queue.refused for queue in queues}
    return [
        f"{counted(count, 'document')}{_FOR_DESTINATION}{name}" for name, count in counts.items() if count
    ]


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
        if any(_FOR_DESTINATION in waiting for waiting in self.elsewhere.values()):
            self._omit_documents_taken_over()

    def _omit_documents_taken_over(self) -> None:
        """The service `documents` moves these when it starts, and warns if it cannot."""
        from gateway.features.documents.rollback import journal_to_take_over  # for sites that have documents

        directory = journal_to_take_over(RealFileSystem(), self._file.path.parent, self._journal)
        waiting = self.elsewhere.pop(directory, "").split(", ")
        if rest := ", ".join(part for part in waiting if _FOR_DESTINATION not in part):
            self.elsewhere[directory] = rest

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
