"""Finds the Questionnaire that a response names: contained, in a package, or in an enclosing Bundle."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.limits import Timer
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.questionnaires.forms import Form
from drivers.fhir.validation.questionnaires.values import Json, member, objects

# Limit (FHIR): `include` and `exclude` rules of a ValueSet that comes in the same document as a response.
# Beyond: Its codes are reported as not checked.
VALUE_SET_RULES_MAX: Final = 1000
_SUBJECT: Final = "the answers"


class FormFinder:
    """Finds and caches forms. Those of packages are kept, the others only for the current document."""

    def __init__(self, definitions: Definitions) -> None:
        self._definitions: Final = definitions
        self._packaged: Final[dict[int, Form]] = {}  # keyed by the id() of the definition

    def find(self, response: Json, path: ElementPath, examination: Examination) -> Form | None:
        """Return the form of a response, or report why there is none.

        A package takes precedence over the Bundle, so that a sender cannot replace the receiver's rules.
        """
        canonical = member(response, "questionnaire", str)
        if not canonical:
            if "item" in response:
                examination.cannot_check(path, _SUBJECT, "the response does not name its Questionnaire")
            return None
        at = (path, "questionnaire")
        packaged = self._definitions.resource(canonical)
        resource = packaged or self._in_document(canonical, path, examination)
        if resource is None:
            cause = "it is not in a package, in the Bundle or contained"
            if "|" in canonical and self._definitions.has(canonical.partition("|")[0]):
                cause = "the packages have only another version of it"
            examination.cannot_check(at, f"{_SUBJECT} to the Questionnaire {canonical}", cause)
            return None
        if resource.get("resourceType") != "Questionnaire":
            found = f"the URL of a {resource.get('resourceType')}"
            rule = "type of QuestionnaireResponse.questionnaire"
            examination.report(at, found, "that of a Questionnaire", rule=rule)
            return None
        if packaged:
            if id(resource) not in self._packaged:
                self._packaged[id(resource)] = Form(
                    resource, self._definitions, _contained_index(resource).get
                )
            return self._packaged[id(resource)]
        forms: dict[int, Form] = examination.conformance.cache.setdefault(Form, {})
        if id(resource) not in forms:
            container = examination.scope.container
            is_contained = resource is _index(container, examination).get(f"#{resource.get('id')}")
            own = _index(container if is_contained else resource, examination)
            nearby = ChainMap(own, *_bundle_indexes(path, examination))
            find = partial(_find_value_set, nearby, examination.conformance.timer)
            forms[id(resource)] = Form(resource, self._definitions, find)
        return forms[id(resource)]

    def _in_document(self, canonical: str, path: ElementPath, examination: Examination) -> Json | None:
        scope = examination.scope
        if canonical.startswith("#"):
            return scope.resolve(canonical)
        indexes = [_index(scope.container, examination), *_bundle_indexes(path, examination)]
        return ChainMap(*indexes).get(canonical) or scope.resolve(canonical)


def _find_value_set(nearby: Mapping[str, Json], timer: Timer, canonical: str) -> Json | None:
    """Find a ValueSet of the document. Each step of an expansion calls this, which limits its time."""
    timer.tick()
    resource = nearby.get(canonical)
    compose = member(resource, "compose", dict)
    if len(objects(compose, "include")) + len(objects(compose, "exclude")) > VALUE_SET_RULES_MAX:
        return None
    return resource


def _bundle_indexes(path: ElementPath | None, examination: Examination) -> list[dict[str, Json]]:
    """Return the indexes of the Bundles around a path, innermost first."""
    indexes = []
    while path is not None:
        path, step = path
        if step == "entry":
            indexes.append(_index(examination.value_at(path), examination))
    return indexes


def _index(holder: Json, examination: Examination) -> dict[str, Json]:
    """Return the resources that a Bundle or a container holds, by canonical URL and `#id`."""
    indexes: dict[int, dict[str, Json]] = examination.conformance.cache.setdefault(_index, {})
    if id(holder) not in indexes:
        entries = [entry.get("resource") for entry in objects(holder, "entry")]
        indexes[id(holder)] = {**_by_canonical(entries), **_contained_index(holder)}
    return indexes[id(holder)]


def _contained_index(container: Json) -> dict[str, Json]:
    contained = objects(container, "contained")
    return {**_by_canonical(contained), **{f"#{resource.get('id')}": resource for resource in contained}}


def _by_canonical(resources: Iterable[Any]) -> Mapping[str, Json]:
    index = {}
    for resource in resources:
        url = member(resource, "url", str)
        if url and resource.get("resourceType") in ("Questionnaire", "ValueSet"):
            index[url] = index[f"{url}|{resource.get('version')}"] = resource
    return index
