"""What the fleet adds to `gateway service`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.fleet.locations import INSTALLED_PROGRAMS, Locations
from gateway.terminal.hooks import CommandHooks, ServiceReport


class Hooks(CommandHooks):
    """The releases and files that the installer has put on this machine."""

    def service_reports(self, root: Path) -> Iterator[ServiceReport]:
        """Yield the state of the releases. A fleet server need not be a member, and then has none."""
        if (root / Locations().updates.relative_to("/")).exists():
            from gateway.fleet.releases.overview import overview

            releases = overview(Locations(programs=root / INSTALLED_PROGRAMS.relative_to("/")))
            yield ServiceReport(releases.lines, releases.findings)

    def installed_files(self, root: Path) -> tuple[Path, ...]:
        """Include the whole folder of programs, unless it has more, such as the virtual environment."""
        locations = Locations()
        ours = (locations.store, locations.unpacked, locations.firmware)
        entries = (root / INSTALLED_PROGRAMS.relative_to("/")).glob("*")
        has_more = any(INSTALLED_PROGRAMS / path.name not in ours for path in entries)
        return (locations.updates, *(ours if has_more else (INSTALLED_PROGRAMS,)))
