"""Searches for the entries of a patient's chart, such as allergies and diagnoses."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import patient_references, visit_references
from drivers.fhir.results.identity import objects, path_of
from drivers.fhir.updates.instructions import BundleEntry, condition_of
from drivers.fhir.updates.server_state import (
    RequestDeniedError,
    ServerState,
    UnauthorisedError,
    UnknownPathError,
)


class LenientState:
    """A `ServerState` that has no resources of an optional type whose search is denied.

    A site that sends no allergies needs no permission to read them, and its merges must still succeed.
    """

    def __init__(self, server: ServerState, *, optional: set[str], skipped: Collection[str]) -> None:
        """Types that are both `optional` and `skipped` are not searched."""
        self._server: Final = server
        self._optional: Final = optional
        self._skipped: Final = optional.intersection(skipped)
        self.denied: Final[set[str]] = set()

    async def search(self, type_: str, query: str) -> list[Resource]:
        """Return the results of a search. See `ServerState.search`."""
        if type_ in self.denied or type_ in self._skipped:
            return []
        try:
            return await self._server.search(type_, query)
        # With an invalid login the transaction fails too, and is retried with these searches.
        except (RequestDeniedError, UnauthorisedError, UnknownPathError):
            if type_ not in self._optional:
                raise
            self.denied.add(type_)
            return []

    async def matching(self, type_: str, condition: str) -> list[Resource]:
        """Return the resources that match a condition. See `ServerState.matching`."""
        return await self._server.matching(type_, condition)

    async def read(self, type_: str, id_: str) -> Resource | None:
        """Read a resource by its id. See `ServerState.read`."""
        return await self._server.read(type_, id_)


async def chart_entries(type_: str, records: Collection[str], server: ServerState) -> list[Resource]:
    """Return the resources of a chart type that belong to any of these records, given as `Patient/id`."""
    results = await server.search(type_, f"patient={','.join(sorted(records))}") if records else []
    own = (item for item in results if any(patient in records for patient in patient_references(item)))
    return list({path_of(item): item for item in own}.values())


async def visit_addresses(
    resource: Resource, entries: Sequence[BundleEntry], server: ServerState
) -> set[str]:
    """Return the fullUrl of the visit of a transaction's resource, and its `Encounter/id` if it is stored."""
    addresses = set(visit_references(resource))
    for entry in [entry for entry in entries if entry.get("fullUrl") in addresses]:
        if condition := condition_of(entry, "Encounter"):
            addresses.update(map(path_of, await server.matching("Encounter", condition)))
        else:
            addresses.update(str(request.get("url")) for request in objects(entry.get("request")))
    return addresses
