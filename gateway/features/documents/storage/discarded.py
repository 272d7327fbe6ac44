"""Remembers which records `forget` discarded, since after a restart the journal treats them as delivered."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.features.documents.records import id_text, parse_id
from gateway.features.documents.storage.repetitions import Repetitions

RANGES_MAX: Final = 100  # for each destination


class DiscardedQueues:
    """For each destination, the ranges of positions that were waiting when its queue was discarded."""

    def __init__(self, path: Path, filesystem: FileSystem, repetitions: Repetitions) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, path),
            as_json(dict[str, str]),
            consequence="a restart treats discarded documents as delivered",
        )
        self._repetitions: Final = repetitions
        self._ranges: dict[str, str] = {}

    def load(self) -> None:
        """Read the file, once `repetitions` has the journal's records. Blocking. Raises `StorageError`."""
        self._ranges = self._file.load() or {}
        for name, text in self._ranges.items():
            try:
                for range_text in text.split(","):
                    after, last = map(parse_id, range_text.split())
                    self._apply(name, after, last)
            except ValueError as error:
                raise StorageError(f"{self._file.path}: file is damaged") from error

    def add(self, name: str, *, after: Position, last: Position) -> Callable[[], None]:
        """Record a discarded queue, and return the blocking function that saves the file."""
        self._apply(name, after, last)
        earlier = self._ranges[name].split(",") if name in self._ranges else []
        self._ranges[name] = ",".join([*earlier, f"{id_text(after)} {id_text(last)}"][-RANGES_MAX:])
        return partial(self._save, dict(self._ranges))

    def _save(self, ranges: dict[str, str]) -> None:
        self._file.save(ranges)

    def _apply(self, name: str, after: Position, last: Position) -> None:
        self._repetitions.discard(name, lambda position: after < position <= last)
