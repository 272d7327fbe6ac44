"""The values that drivers store themselves, as one shared table."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from gateway.api.ports import Devices, Ports
from gateway.core.pair.shared_state import Absence, Entries, Replacement


class StoredTags:
    """A `TableOwner` for all running drivers that are a `SharingDriver`."""

    def __init__(self, ports: Ports) -> None:
        self._devices: Final = ports.host(Devices)

    async def shared_entries(self) -> Entries:
        """Return the values, by the identities of their tags."""
        values: dict[str, bytes] = {}
        for driver in self._devices.sharing_drivers():
            values |= (await driver.shared_entries()).values
        return Entries(values, Absence.MISSING, confirms_edits=True)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Offer the changes to each driver."""
        return [
            key for driver in self._devices.sharing_drivers() for key in await driver.merge_entries(changes)
        ]
