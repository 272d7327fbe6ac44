"""Detects that the user has changed a running demo, which then need not agree with its simulators."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

from gateway.disk.state_directory import DOCUMENTS
from gateway.pipeline.commands.interventions import FILE as OVERRIDES

_HELD_QUEUES: Final = Path("journal", DOCUMENTS, "held")  # the demo does not require the documents feature


class UserChanges:
    """Watches the configuration files, manual overrides and held queues, from the time of its creation."""

    def __init__(self, config: Path, state: Path) -> None:
        self._config: Final = config
        self._interventions: Final = (state / OVERRIDES, state / _HELD_QUEUES)
        self._at_start: Final = self._modification_times()
        self._is_changed = False

    def exist(self) -> bool:
        """Return whether anything has been changed, even if the change was undone."""
        self._is_changed = self._is_changed or self._modification_times() != self._at_start
        return self._is_changed

    def _modification_times(self) -> dict[Path, int]:
        times = {}
        for path in (*self._config.rglob("*.yaml"), *self._interventions):
            with contextlib.suppress(FileNotFoundError):
                times[path] = path.stat().st_mtime_ns
        return times
