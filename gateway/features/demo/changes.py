"""Detects that the user has changed a running demo, which then need not agree with its simulators."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

from gateway.pipeline.commands.interventions import FILE as OVERRIDES


class UserChanges:
    """Watches the configuration files and the manual overrides, from the time of its creation."""

    def __init__(self, config: Path, state: Path) -> None:
        self._config: Final = config
        self._overrides: Final = state / OVERRIDES
        self._at_start: Final = self._modification_times()
        self._is_changed = False

    def exist(self) -> bool:
        """Return whether anything has been changed, even if the change was undone."""
        self._is_changed = self._is_changed or self._modification_times() != self._at_start
        return self._is_changed

    def _modification_times(self) -> dict[Path, int]:
        times = {}
        for path in (*self._config.rglob("*.yaml"), self._overrides):
            with contextlib.suppress(FileNotFoundError):
                times[path] = path.stat().st_mtime_ns
        return times
