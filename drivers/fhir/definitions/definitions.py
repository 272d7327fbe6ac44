"""The FHIR R4 definitions and user-supplied ones. Each is loaded on first use."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from drivers.fhir.definitions.standard import read_standard, standard_urls
from drivers.fhir.definitions.structure import Element, Structure

CORE: Final = "http://hl7.org/fhir/StructureDefinition/"


class Definitions:
    """StructureDefinitions, ValueSets, CodeSystems and Questionnaires by their canonical URL."""

    def __init__(self, resources: Iterable[Mapping[str, Any]] = ()) -> None:
        """Add `resources` from user packages to the standard definitions.

        StructureDefinitions need snapshots.
        """
        self._added: Final[dict[str, Mapping[str, Any]]] = {}
        self._versions: Final[dict[str, Mapping[str, Any]]] = {}  # keyed by `url|version`
        for resource in resources:
            self._added[resource["url"]] = resource
            if "version" in resource:
                self._versions[f"{resource['url']}|{resource['version']}"] = resource
        self._structures: Final[dict[str, Structure]] = {}

    def urls(self) -> Iterable[str]:
        """Return the URLs of all definitions."""
        return standard_urls().keys() | self._added.keys()

    def resource(self, canonical: str) -> Mapping[str, Any] | None:
        """Return the definition with this `url` or `url|version` as a FHIR resource.

        Standard definitions are reduced.
        """
        if canonical in self._versions:
            return self._versions[canonical]
        url, _, version = canonical.partition("|")
        if version and canonical in standard_urls():
            url, version = canonical, ""  # old HL7 v2 tables have the version in their URL
        definition = self._added.get(url)
        if definition is None:
            definition = read_standard(url)
        if definition is not None and version:
            actual = definition.get("version", version)
            if actual != version and not str(actual).startswith(f"{version}."):  # 1.2 stands for 1.2.3
                return None
        return definition

    def global_profiles(self) -> list[tuple[str, str]]:
        """Return (type, URL) for the profiles that an implementation guide requires of every resource."""
        return [
            (entry["type"], entry["profile"])
            for resource in self._added.values()
            if resource["resourceType"] == "ImplementationGuide"
            for entry in resource["global"]
        ]

    def with_fallback(self, find: Callable[[str], Mapping[str, Any] | None]) -> Definitions:
        """Return a view that also has the ValueSets that `find` returns. It is called for every lookup."""
        return _WithFallback(self, find)

    def has(self, url: str) -> bool:
        """Return whether a definition exists.

        Resources refer to many unknown URLs, so misses are not cached.
        """
        return url in self._added or url in standard_urls()

    def type(self, name: str) -> Structure | None:
        """Return a type or profile by its name (Patient, HumanName, string) or canonical URL."""
        cached = self._structures.get(name)
        if cached is not None:
            return cached
        definition = self.resource(name if ":" in name else CORE + name)
        if definition is None or definition["resourceType"] != "StructureDefinition":
            return None
        is_profile = definition.get("derivation") == "constraint"
        base = self.type(definition["type"].rpartition("/")[2]) if is_profile else None
        structure = Structure(definition, base)
        return self._structures.setdefault(name, structure)  # another thread may have cached it first

    def children(self, element: Element, type_name: str) -> Mapping[str, Element]:
        """Return the possible children of an element of this type: its own if it defines any, otherwise the
        type's.
        """
        if element.children:
            return element.children
        structure = self.type(type_name)
        return {} if structure is None else structure.root.children


class _WithFallback(Definitions):
    def __init__(self, first: Definitions, find: Callable[[str], Mapping[str, Any] | None]) -> None:
        super().__init__()
        self._first: Final = first
        self._find: Final = find

    def resource(self, canonical: str) -> Mapping[str, Any] | None:
        """Return a definition, or else a ValueSet of the fallback."""
        definition, other = self._first.resource(canonical), self._find(canonical)
        if definition is not None:
            return definition
        return other if other is not None and other.get("resourceType") == "ValueSet" else None

    def has(self, url: str) -> bool:
        """Return whether a definition exists, not counting the fallback."""
        return self._first.has(url)


@functools.cache
def standard_definitions() -> Definitions:
    """Return the standard definitions alone, shared by all threads so that each is loaded once."""
    return Definitions()
