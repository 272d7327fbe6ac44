"""Validates resources by the definitions of the standard, and by profiles."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import LEVELS_MAX
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.bundles import check_contained, check_entries, check_included
from drivers.fhir.validation.compiler import RESOURCES, Compiler
from drivers.fhir.validation.conformance import Conformance
from drivers.fhir.validation.examination import Examination, Probe, TooManyFaults, shown
from drivers.fhir.validation.places import ElementPath, levels_of
from drivers.fhir.validation.scope import Scope, entries_of


class Validator:
    """For any number of resources; it keeps what it compiled."""

    def __init__(self, definitions: Definitions | None = None, profiles: Sequence[str] = ()) -> None:
        """`profiles`: each resource of their type has to follow them, beside those that it names. URLs."""
        self.definitions: Final = definitions or Definitions()
        self._compiler: Final = Compiler(self.definitions)
        self._profiles: Final[dict[str, list[str]]] = {}
        for url in profiles:
            structure = self.definitions.type(url)
            if structure is None:
                raise ValueError(f"found no profile {url}, expected it in the packages")
            self._profiles.setdefault(structure.type, []).append(url)

    def examine(self, resource: Mapping[str, Any]) -> Examination:
        """All that is wrong with it."""
        examination = Examination(resource, self, Scope(resource), Conformance())
        name = resource.get("resourceType")
        root: ElementPath = (None, name if isinstance(name, str) else "")
        try:
            self.check_resource(resource, root, examination)
        except RecursionError:  # the caller stands deep in calls itself
            examination.report(root, "too many levels", f"{LEVELS_MAX} at most")
        except TooManyFaults:
            examination.is_whole = False
        examination.conformance.tell_unchecked(examination)
        return examination

    def conforms(self, value: Any, profile: str, examination: Examination) -> bool | None:
        """Whether a resource or element follows a profile. None: nobody here can say."""
        structure, rules = self.definitions.type(profile), self._compiler.rules(profile)
        if structure is None or rules is None:
            return None
        conformance = examination.conformance
        type_name = value.get("resourceType", "") if isinstance(value, dict) else ""
        if type_name and structure.kind == "resource" and structure.type not in {type_name, *RESOURCES}:
            return False

        def examine() -> bool:
            probe = Probe(value, self, examination.scope.of(value), conformance)
            try:
                rules.check(value, (None, str(type_name)), probe)
            except TooManyFaults:
                return False
            conformance.remember_unchecked(value, probe)
            return True

        return conformance.answer((id(value), profile), examine)

    def check_resource(
        self, value: Any, place: ElementPath, examination: Examination, profiles: Sequence[str] = ()
    ) -> None:
        """A resource, alone or within another one."""
        if type(value) is not dict:
            examination.report_shape(place, value, "a resource", rule="type Resource")
            return
        name = value.get("resourceType")
        if not isinstance(name, str) or name not in RESOURCE_TYPES:
            _report_type(name, place, examination)
            return
        levels = levels_of(place)
        outer = examination.scope
        examination.scope = _scope_of(value, place, levels, examination)
        for url in self._profiles_of(value, name, place, examination, profiles) or (name,):
            rules = self._compiler.rules(url)
            assert rules is not None
            rules.check(value, place, examination)
        if "contained" in value:
            check_contained(value, place, examination)
        if name == "Bundle":
            check_entries(value, place, examination)
            check_included(value, place, examination)
        examination.scope = outer

    def _profiles_of(
        self,
        resource: Mapping[str, Any],
        name: str,
        place: ElementPath,
        examination: Examination,
        profiles: Sequence[str],
    ) -> list[str]:
        """Those that are here, of this type. They say all that the type says."""
        meta = resource.get("meta")
        named = meta.get("profile") if isinstance(meta, dict) else None
        if not (named or profiles or self._profiles):
            return []
        found = []
        claimed = [one for one in named if isinstance(one, str)] if isinstance(named, list) else []
        for url in dict.fromkeys([*claimed, *profiles, *self._profiles.get(name, ())]):
            structure = self.definitions.type(url)
            if structure is None:
                examination.cannot_check(place, f"profile {url}", "its definition is not here")
            elif structure.type != name:
                said, rule = f"a {name} with the profile {url}", f"type of {url}"
                examination.report(place, said, f"a {structure.type}", rule=rule)
            else:
                found.append(url)
        return found


def _scope_of(value: Mapping[str, Any], place: ElementPath, levels: int, examination: Examination) -> Scope:
    """A contained resource belongs to its container; an entry sees the other ones."""
    outer = examination.scope
    parent, step = place
    if parent is None:
        return Scope(value, entries=entries_of(value))
    if isinstance(step, int) and parent[1] == "contained":
        return Scope(value, outer=outer, levels=levels)
    entry = examination.value_at(parent)
    url = entry.get("fullUrl") if isinstance(entry, dict) else None
    entries = entries_of(value) or outer.entries
    return Scope(value, entries=entries, url=url if isinstance(url, str) else "", levels=levels)


def _report_type(name: Any, place: ElementPath, examination: Examination) -> None:
    if not isinstance(name, str):
        found = "nothing" if name is None else shown(name)
        expected = "the type, such as Patient"
        examination.report((place, "resourceType"), found, expected, rule="type Resource")
        return
    expected = f"a type of FHIR R4{examination.hint(name, RESOURCE_TYPES)}"
    examination.report((place, "resourceType"), shown(name), expected, rule="type Resource")
