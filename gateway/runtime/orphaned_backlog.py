"""Reports a backlog that was left in another journal directory."""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageError
from gateway.core.formatting import format_count
from gateway.core.service import BacklogEntry, KeepsBacklog, MonitoredPart, ServiceHealth
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json

_log = logging.getLogger("gateway.journal")

NAME: Final = "earlier journal"
_UNCOUNTED: Final = "whatever was waiting when the gateway crashed"
_STORED_ENTRY: Final = re.compile(r"(?:up to )?(\d+) \w+ for (uplink|destination) (.+)")


def _encode(entry: BacklogEntry) -> str:
    """Return the stored form of an entry. Earlier releases parse and show it, so it must not change."""
    amount = (
        f"up to {entry.count} batches" if entry.kind == "uplink" else format_count(entry.count, "document")
    )
    return f"{amount} for {entry.kind} {entry.name}"


def _decode(stored: str) -> BacklogEntry | None:
    """Parse the result of `_encode`. Return None for any other text, which is still reported."""
    if match := _STORED_ENTRY.fullmatch(stored):
        count, kind, name = match.groups()
        return BacklogEntry("uplink" if kind == "uplink" else "destination", name, int(count))
    return None


class AbandonedBacklog(MonitoredPart):
    """Records the journal's backlog at each stop, so that a later start with another directory can warn about
    it.
    """

    def __init__(
        self, file: AtomicFile, journal: Path, services: Sequence[KeepsBacklog], *, is_on_trial: bool = False
    ) -> None:
        """Read the file. Blocks. `services` have not started yet."""
        self._file: Final = StateFile(
            file,
            as_json(dict[str, str]),
            consequence="a start with another journal directory may not report this backlog",
            empty={},
        )
        self._journal: Final = str(journal.resolve())
        stored: dict[str, str] = {}  # description of the backlog, by directory
        try:
            stored = self._file.load() or {}
        except StorageError as error:
            _log.error("cannot read the backlog recorded at the last shutdown", extra={"reason": str(error)})
        if is_on_trial and self._journal not in stored:  # a crash may be followed by a rollback
            self._file.save(stored | {self._journal: _UNCOUNTED})
        self.elsewhere: Final[dict[str, str]] = {}
        for directory, waiting in stored.items():
            if directory != self._journal and Path(directory).is_dir():
                entries = {text: _decode(text) for text in waiting.split(", ")}
                backlog = [entry for entry in entries.values() if entry is not None]
                moved = {
                    entry for service in services for entry in service.backlog_to_migrate(directory, backlog)
                }
                if rest := ", ".join(text for text, entry in entries.items() if entry not in moved):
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

    def record(self, waiting: Sequence[BacklogEntry]) -> None:
        """Save the current journal's backlog. Blocks."""
        backlogs = self.elsewhere | ({self._journal: ", ".join(map(_encode, waiting))} if waiting else {})
        self._file.save(backlogs)
