"""What uplinks have used of their budgets, over restarts."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile
from gateway.pipeline.delivery.budget import BudgetUse

FILE: Final = "budgets"


class BudgetFile:
    """Every method blocks."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = WholeFile(filesystem, state / FILE)

    def read(self) -> dict[str, BudgetUse]:
        """By uplink. Raises `StorageError` where it is damaged."""
        return self._file.read_json(dict[str, BudgetUse], default={})

    def write(self, uses: Mapping[str, BudgetUse]) -> None:
        """Durable once it returns. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(uses))
