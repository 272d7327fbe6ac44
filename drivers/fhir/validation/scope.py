"""The context of a resource during validation: its container, and the targets of its references."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

LITERAL: Final = re.compile(
    r"(?P<base>(?:https?|HTTPS?)://\S+/)?(?P<type>[A-Z]\w+)/[A-Za-z0-9.-]{1,64}(?:/_history/[A-Za-z0-9.-]{1,64})?",
    re.ASCII,
)
"""A reference URL that includes the resource type. FHIR R4, "References", "Literal References"."""


class Entries:
    """The resources of a Bundle, indexed by fullUrl."""

    def __init__(self, bundle: Mapping[str, Any]) -> None:
        self._by_url: Final[dict[str, Mapping[str, Any]]] = {}
        self._urls: Final[dict[int, str]] = {}  # keyed by the id() of each resource
        entries = bundle.get("entry")
        for entry in entries if isinstance(entries, list) else ():
            url = entry.get("fullUrl") if isinstance(entry, dict) else None
            resource = entry.get("resource") if isinstance(entry, dict) else None
            if isinstance(url, str) and isinstance(resource, dict):
                self._by_url.setdefault(url, resource)
                self._urls[id(resource)] = url

    def url_of(self, resource: Any) -> str | None:
        """Return the fullUrl of a resource, or None if it is not an entry."""
        return self._urls.get(id(resource))

    def find(self, reference: str, url: str) -> Mapping[str, Any] | None:
        """Resolve a reference from the entry with the fullUrl `url`.

        A relative reference uses that entry's base URL.
        """
        reference = reference.partition("/_history/")[0]
        target = self._by_url.get(reference)
        if target is None and ":" not in reference:
            entry = LITERAL.fullmatch(url)
            if entry is not None and entry["base"]:
                target = self._by_url.get(entry["base"] + reference)
        return target


def index_entries(resource: Mapping[str, Any]) -> Entries | None:
    """Return the entry index of a Bundle, or None for any other resource."""
    return Entries(resource) if resource.get("resourceType") == "Bundle" else None


class Scope:
    """The surroundings of one resource, used to resolve its references."""

    __slots__ = ("_contained", "_outer", "container", "context", "entries", "levels", "resource", "url")

    def __init__(
        self,
        resource: Mapping[str, Any],
        *,
        outer: Scope | None = None,
        entries: Entries | None = None,
        url: str = "",
        levels: int = 1,
    ) -> None:
        """Create a scope. `outer` is the container's scope if the resource is contained.

        `entries` indexes its Bundle, in which it has the fullUrl `url`. `levels` is the number of steps in
        its path.
        """
        self.resource: Final = resource
        self.container: Final[Mapping[str, Any]] = resource if outer is None else outer.container
        self.entries: Final[Entries | None] = entries if outer is None else outer.entries
        self.url: Final[str] = url if outer is None else outer.url
        self.levels: Final = levels
        self.context: Any = None  # FHIRPath context, created by the first invariant
        self._outer: Final = outer
        self._contained: dict[Any, Mapping[str, Any]] | None = None

    def contained(self) -> Mapping[Any, Mapping[str, Any]]:
        """Return the contained resources of the container, by id."""
        if self._outer is not None:
            return self._outer.contained()
        if self._contained is None:
            contained = self.resource.get("contained")
            items = contained if isinstance(contained, list) else ()
            resources = [item for item in items if isinstance(item, dict) and isinstance(item.get("id"), str)]
            self._contained = {item["id"]: item for item in reversed(resources)}
        return self._contained

    def resolve(self, reference: Any) -> Mapping[str, Any] | None:
        """Return the target of a Reference or URL, or None if it is not available."""
        address = reference.get("reference") if isinstance(reference, dict) else reference
        if not isinstance(address, str):
            return None
        if address.startswith("#"):
            return self.container if address == "#" else self.contained().get(address[1:])
        return None if self.entries is None else self.entries.find(address, self.url)

    def for_value(self, value: Any) -> Scope:
        """Return the scope of a referenced resource. An element has the scope of its resource."""
        if value is self.container:
            return Scope(value, entries=self.entries, url=self.url)
        if not isinstance(value, dict):
            return self
        id_ = value.get("id")
        if value is self.resource or (isinstance(id_, str) and self.contained().get(id_) is value):
            return Scope(value, outer=self if self._outer is None else self._outer)
        url = None if self.entries is None else self.entries.url_of(value)
        return self if url is None else Scope(value, entries=index_entries(value) or self.entries, url=url)
