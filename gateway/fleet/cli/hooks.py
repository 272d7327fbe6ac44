"""The fleet's hooks into the `gateway service` command."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.fleet.locations import INSTALLED_PROGRAMS, Locations
from gateway.terminal.hooks import CommandHooks, ServiceReport


class Hooks(CommandHooks):
    """Hooks that report the releases and files that the installer has put on this machine."""

    def service_reports(self, root: Path) -> Iterator[ServiceReport]:
        """Yield the state of the releases, if any. A fleet server that is not itself a member has none."""
        if (root / Locations().updates.relative_to("/")).exists():
            from gateway.fleet.releases.overview import overview

            releases = overview(Locations(programs=root / INSTALLED_PROGRAMS.relative_to("/")))
            yield ServiceReport(releases.lines, releases.findings)

    def installed_files(self, root: Path) -> tuple[Path, ...]:
        """Return the paths that the installer has created.

        The whole program directory is included unless it also contains other files, such as the virtual
        environment.
        """
        locations = Locations()
        fleet_paths = (locations.store, locations.unpacked_dir, locations.firmware)
        entries = (root / INSTALLED_PROGRAMS.relative_to("/")).glob("*")
        has_more = any(INSTALLED_PROGRAMS / path.name not in fleet_paths for path in entries)
        return (locations.updates, *(fleet_paths if has_more else (INSTALLED_PROGRAMS,)))
