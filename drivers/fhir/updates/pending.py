"""The server's resources as they will be after a completed transaction, for rules that span several."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import path_of
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import update_entry


class PendingState:
    """A completed transaction that can still be changed.

    The address of a resource is its `Type/id` if the server has it, and otherwise the fullUrl of its entry.
    """

    def __init__(self, ready: list[BundleEntry], source: Sequence[BundleEntry], server: ServerState) -> None:
        """`ready` is changed in place. It starts with the entries of `source`, which have instructions."""
        self.server: Final = server
        self.lookup: Final = ResultLookup(server, source)
        self._entries: Final = ready
        self._source: Final = source
        self._addresses: Final[dict[str, str]] = {}  # by fullUrl
        self._numbers: Final[dict[str, int]] = {}  # the index of each entry, by address
        self._unchanged: Final[dict[str, Resource]] = {}  # stored resources that a conditional create finds
        for number, entry in enumerate(ready):
            request, url = entry.get("request"), str(entry.get("fullUrl", number))
            if isinstance(request, dict) and isinstance(entry.get("resource"), dict):
                target = str(request.get("url"))
                self._addresses[url] = target if "/" in target and "?" not in target else url
                self._numbers[self._addresses[url]] = number

    def written(self, *types: str) -> Iterator[tuple[str, Resource]]:
        """Yield the address and content of the transaction's resources of these types."""
        for address, number in list(self._numbers.items()):
            resource = self._entries[number]["resource"]
            if resource.get("resourceType") in types and address not in self._unchanged:
                yield address, resource

    def address(self, reference: str) -> str:
        """Return the address of a reference's target."""
        return self._addresses.get(reference, reference)

    def is_written(self, address: str) -> bool:
        """Return whether the transaction has an entry for a resource."""
        return address in self._numbers

    def instructions(self, address: str) -> dict[str, list[str]]:
        """Return the instructions that a resource's entry had when it was merged."""
        number = self._numbers.get(address, len(self._source))
        return update_instructions(self._source[number]) if number < len(self._source) else {}

    def stated(self, address: str) -> Resource:
        """Return a resource as its entry had it before it was merged."""
        number = self._numbers.get(address, len(self._source))
        return dict(self._source[number]["resource"]) if number < len(self._source) else {}

    async def resolve(self, reference: str) -> str:
        """As `address`, but also find the resource that makes a conditional create unnecessary."""
        address = self.address(reference)
        request = self._entries[self._numbers[address]]["request"] if address in self._numbers else {}
        if request.get("ifNoneExist") and address not in self._unchanged:
            matches = await self.server.matching(request["url"], request["ifNoneExist"])
            if len(matches) == 1:
                self._addresses[reference] = path = path_of(matches[0])
                self._numbers[path], self._unchanged[path] = self._numbers.pop(address), matches[0]
                return path
        return address

    async def get(self, address: str) -> Resource | None:
        """Return a resource as it will be, or None if it does not exist."""
        if address in self._unchanged:
            return self._unchanged[address]
        if address in self._numbers:
            resource: Resource = self._entries[self._numbers[address]]["resource"]
            return resource
        return await self.lookup.read(address)

    def put(self, address: str, before: Resource, after: Resource) -> None:
        """Change a resource. `before` is what `get` or a search has returned."""
        if after == before:
            return
        if address not in self._numbers:
            self._numbers[address] = len(self._entries)
            self._entries.append(update_entry(before, after))
            return
        number = self._numbers[address]
        change = update_entry(before, after) if self._unchanged.pop(address, None) else {"resource": after}
        self._entries[number] = {**self._entries[number], **change}

    def remove(self, address: str) -> None:
        """Leave out a new resource to which nothing refers. Its entry becomes empty, so indexes stay."""
        self._entries[self._numbers.pop(address)] = {}


def with_list(resource: Resource, name: str, items: list[Any]) -> Resource:
    """Return a copy with a list, or without the element if that is empty, which FHIR forbids."""
    if items:
        return {**resource, name: items}
    return {key: value for key, value in resource.items() if key != name}
