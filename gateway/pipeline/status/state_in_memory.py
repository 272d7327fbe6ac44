"""Warns if the state would not outlast a reboot."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.config.site import Site
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.disk.mounts import memory_mount
from gateway.disk.state_directory import journal_parent_dir

NAME: Final = "state in memory"


def memory_warnings(site: Site, state: Path) -> tuple[str, ...]:
    """Return a warning if the state directory or the journal is in memory, even if that is intended."""
    journal = journal_parent_dir(state, site.journal.directory)
    for name, directory in (("state", state), ("journal", journal)):
        if (mount := memory_mount(directory)) is None:
            continue
        is_overlay = mount.file_system == "overlay"
        where = "an overlay on tmpfs" if is_overlay else mount.file_system
        advice = " that the overlay leaves out (overlayroot=tmpfs:recurse=0)" if is_overlay else ""
        has_values = directory == journal or memory_mount(journal) is not None
        lost = "undelivered values and the history" if has_values else "users, overrides and the audit"
        warning = (
            f"the {name} directory {directory.absolute()} is in memory ({where} at {mount.place}), so a "
            f"reboot or power cut loses {lost}: put it on a disk{advice}, or set "
            "`journal: {in_memory: intended}`"
        )
        return (warning,)
    return ()


class StateInMemory(MonitoredPart):
    """The finding of one run. The open files stay on the mounts that they had at the start."""

    def __init__(self, site: Callable[[], Site], state: Path) -> None:
        self._site: Final = site
        self._warnings: Final = memory_warnings(site(), state)
        for warning in self.health().warnings:
            logging.getLogger("gateway").warning(warning)

    @property
    def has_findings(self) -> bool:
        """Whether the state is in memory, and the configuration does not declare that as intended."""
        return bool(self._warnings) and self._site().journal.in_memory == "warn"

    def health(self) -> ServiceHealth:
        """Return only a warning, which fails neither `/healthz` nor a probation."""
        return ServiceHealth(warnings=self._warnings if self.has_findings else (), names_itself=True)
