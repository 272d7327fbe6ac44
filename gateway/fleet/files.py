"""The fleet's files outside the state directory, for restores and the factory reset."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.config.site import Site
from gateway.fleet.config import FleetSpec
from gateway.fleet.locations import Locations

# state of a system image on probation; contains no site data
_IMAGE_FILES: Final = frozenset({"formats.env", "rauc.json"})


def lacking(site: Site) -> Iterator[str]:
    """Yield a message if the repository folder that the fleet server should serve does not exist."""
    fleet = site.section(FleetSpec)
    server = None if fleet is None else fleet.section.server
    if server is not None and not os.path.lexists(server.repository):
        yield f"the fleet's repository: copy it to {server.repository} from the machine on which you publish"


def reset(state: Path) -> Iterator[Path]:
    """Yield the paths of the identity, keys, maps and firmware to delete, then purge the store.

    Releases are kept.
    """
    locations = Locations.from_state_dir(state)
    yield locations.identity
    if locations.updates.is_dir():
        yield from sorted(path for path in locations.updates.iterdir() if path.name not in _IMAGE_FILES)
    yield from (locations.agent, locations.firmware, locations.unpacked_dir)
    if locations.store.is_dir():
        from gateway.fleet.content.store import FileStore
        from gateway.fleet.releases.releases import Releases

        FileStore(locations.store).collect(Releases(locations).trees_in_use())
