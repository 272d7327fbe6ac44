"""Validates resources against the standard definitions and against profiles."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import LEVELS_MAX
from drivers.fhir.fhirpath.model import get_type_registry
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.bundles import check_bundle, check_contained
from drivers.fhir.validation.compiler import Compiler
from drivers.fhir.validation.conformance import Conformance
from drivers.fhir.validation.differentials import check_differential
from drivers.fhir.validation.examination import Examination, Probe, TooManyFindingsError, format_value
from drivers.fhir.validation.locations import ElementPath, path_depth
from drivers.fhir.validation.objects import ObjectRules
from drivers.fhir.validation.questionnaires.conditions import check_questionnaire
from drivers.fhir.validation.questionnaires.lookup import FormFinder
from drivers.fhir.validation.questionnaires.responses import check_response
from drivers.fhir.validation.scope import Scope, index_entries


class Validator:
    """Reusable resource validator that caches its compiled rules."""

    def __init__(self, definitions: Definitions | None = None, profiles: Sequence[str] = ()) -> None:
        """Create a validator.

        Each resource must conform to the `profiles` (URLs) for its type, and to those that it claims.
        """
        self.definitions: Final = definitions or Definitions()
        self._compiler: Final = Compiler(self.definitions)
        self._forms: Final = FormFinder(self.definitions)
        self._profiles: Final[dict[str, list[str]]] = {}
        for url in profiles:
            structure = self.definitions.type(url)
            if structure is None:
                raise ValueError(f"no package contains the profile {url}")
            self._profiles.setdefault(structure.type, []).append(url)
        for type_name, url in self.definitions.global_profiles():
            self._profiles.setdefault(type_name, []).append(url)

    def examine(self, resource: Mapping[str, Any]) -> Examination:
        """Validate a resource and return the examination with all its findings."""
        examination = Examination(resource, self, Scope(resource), Conformance())
        name = resource.get("resourceType")
        root: ElementPath = (None, name if isinstance(name, str) else "")
        try:
            self.check_resource(resource, root, examination)
        except RecursionError:  # the caller's stack was already deep
            examination.report(root, "too many levels of nesting", f"at most {LEVELS_MAX}")
        except TooManyFindingsError:
            examination.is_complete = False
        examination.conformance.report_unchecked(examination)
        return examination

    def conforms(self, value: Any, profile: str, examination: Examination) -> bool | None:
        """Return whether a resource or element conforms to a profile, or None if that cannot
        be determined.
        """
        structure, check = self.definitions.type(profile), self._compiler.profile_check(profile)
        if structure is None or check is None:
            return None
        conformance = examination.conformance
        type_name = value.get("resourceType", "") if isinstance(value, dict) else ""
        if type_name and structure.kind == "resource" and structure.type != type_name:
            if not self._derives_from(type_name, structure.type):
                return False
            return None if structure.is_profile else True

        def examine() -> bool:
            probe = Probe(value, self, examination.scope.for_value(value), conformance)
            try:
                check(value, (None, str(type_name)), probe)
            except TooManyFindingsError:
                return False
            conformance.remember_unchecked(value, probe)
            return True

        return conformance.get_or_check((id(value), profile), examine)

    def _derives_from(self, name: Any, base: str) -> bool:
        """Return whether a resource type is derived from `base`, such as Patient from DomainResource."""
        type_ = get_type_registry(self.definitions).find_by_name(name) if isinstance(name, str) else None
        return type_ is not None and base in type_.names

    def check_resource(
        self,
        value: Any,
        path: ElementPath,
        examination: Examination,
        profiles: Sequence[str] = (),
        *,
        base_rules: ObjectRules | None = None,
    ) -> None:
        """Check a top-level or nested resource.

        `base_rules` replace the rules of its type, if the profile of the outer resource constrains it.
        """
        if type(value) is not dict:
            examination.report_shape(path, value, "a resource", rule="type Resource")
            return
        name = value.get("resourceType")
        if not isinstance(name, str) or name not in RESOURCE_TYPES:
            _report_type(name, path, examination)
            return
        levels = path_depth(path)
        outer = examination.scope
        examination.scope = _scope_of(value, path, levels, examination)
        errors_before = examination.shape_errors
        urls = self._applicable_profiles(value, name, path, examination, profiles)
        if base_rules is not None:
            base_rules.check(value, path, examination)
        for url in urls or (() if base_rules else (name,)):
            rules = self._compiler.rules(url)
            assert rules is not None
            rules.check(value, path, examination)
        if name == "StructureDefinition" and errors_before == examination.shape_errors:
            check_differential(value, path, examination)
        if name == "Questionnaire":
            check_questionnaire(value, path, examination)
        elif name == "QuestionnaireResponse" and not isinstance(examination, Probe):
            check_response(value, path, examination, self._forms)
        if "contained" in value:
            check_contained(value, path, examination)
        if name == "Bundle":
            check_bundle(value, path, examination)
        examination.scope = outer

    def _applicable_profiles(
        self,
        resource: Mapping[str, Any],
        name: str,
        path: ElementPath,
        examination: Examination,
        profiles: Sequence[str],
    ) -> list[str]:
        """Return the available profiles that apply to a resource.

        Each includes all rules of the base type.
        """
        meta = resource.get("meta")
        named = meta.get("profile") if isinstance(meta, dict) else None
        if not (named or profiles or self._profiles):
            return []
        applicable = []
        claimed = (
            [profile for profile in named if isinstance(profile, str)] if isinstance(named, list) else []
        )
        for url in dict.fromkeys([*claimed, *profiles, *self._profiles.get(name, ())]):
            structure = self.definitions.type(url)
            if structure is None:
                examination.cannot_check_profile(path, url, "its definition is not available")
            elif structure.type != name and self._derives_from(name, structure.type):
                if structure.is_profile:  # otherwise its rules are among those of the resource type
                    examination.cannot_check_profile(path, url, "it constrains an abstract type")
            elif structure.type != name:
                actual, rule = f"a {name} with the profile {url}", f"type of {url}"
                examination.report(path, actual, f"a {structure.type}", rule=rule)
            else:
                applicable.append(url)
        return applicable


def _scope_of(value: Mapping[str, Any], path: ElementPath, levels: int, examination: Examination) -> Scope:
    """Return a resource's scope.

    A contained resource shares its container's, and a Bundle entry can resolve the other entries.
    """
    outer = examination.scope
    parent, step = path
    if parent is None:
        return Scope(value, entries=index_entries(value))
    if isinstance(step, int) and parent[1] == "contained":
        return Scope(value, outer=outer, levels=levels)
    entry = examination.value_at(parent)
    url = entry.get("fullUrl") if isinstance(entry, dict) else None
    if outer.resource.get("resourceType") == "Parameters":  # its own URL, or that of the Parameters
        url = (outer.entries and outer.entries.url_of(value)) or outer.url
    entries = index_entries(value, outer.entries)
    return Scope(value, entries=entries, url=url if isinstance(url, str) else "", levels=levels)


def _report_type(name: Any, path: ElementPath, examination: Examination) -> None:
    if not isinstance(name, str):
        actual = "nothing" if name is None else format_value(name)
        expected = "the resource type, such as Patient"
        examination.report((path, "resourceType"), actual, expected, rule="type Resource")
        return
    expected = f"a FHIR R4 resource type{examination.hint(name, RESOURCE_TYPES)}"
    examination.report((path, "resourceType"), format_value(name), expected, rule="type Resource")
