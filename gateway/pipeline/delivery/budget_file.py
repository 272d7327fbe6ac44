"""Persists the uplinks' data budget usage across restarts."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.delivery.budget import BudgetUse

FILE: Final = "budgets"


class BudgetFile:
    """The file that stores budget usage. Every method blocks."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = AtomicFile(filesystem, state / FILE)

    def read(self) -> dict[str, BudgetUse]:
        """Return the usage by uplink key. Raises `StorageError` if the file is corrupt."""
        return self._file.read_json(dict[str, BudgetUse], default={})

    def write(self, uses: Mapping[str, BudgetUse]) -> None:
        """Store the usage durably. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(uses))
