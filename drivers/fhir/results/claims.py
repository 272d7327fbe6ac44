"""Assigns each stored resource to at most one group of a transaction."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import Group
from drivers.fhir.results.identity import path_of
from drivers.fhir.results.lookup import ResultLookup


class Claims:
    """The stored resources that a group replaces or withdraws."""

    def __init__(self, lookup: ResultLookup) -> None:
        self._lookup: Final = lookup
        self.paths: Final[set[str]] = set()

    def add(self, group: Group, resources: Iterable[Resource]) -> None:
        """Append the resources to `Group.stored`, unless another group has them."""
        for resource in resources:
            if path_of(resource) not in self.paths and group.is_same_section(resource):
                self.paths.add(path_of(resource))
                group.stored.append(resource)

    async def available(self, group: Group, resources: Iterable[Resource]) -> list[Resource]:
        """Return the resources of the group's patient that no group has claimed."""
        unique = {path_of(resource): resource for resource in resources if group.is_same_section(resource)}
        unclaimed = [resource for path, resource in unique.items() if path not in self.paths]
        return await self._lookup.filter_by_patient(group.subject, unclaimed)
