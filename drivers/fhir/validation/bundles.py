"""Checks the references between resources in one Bundle or container. FHIR R4, "Bundle", "References"."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.rules import CONTAINED, FULL_URL, IN_BUNDLES
from drivers.fhir.validation.scope import LITERAL

CONTAINED_IS_REFERENCED: Final = "dom-3"
"""The invariant checked here in Python, because its expression scans the whole resource for each contained
one.
"""

WITHOUT_URLS: Final = ("transaction", "batch", "transaction-response", "batch-response")
_PARTS: Final = ("subject", "encounter", "author", "attester", "custodian", "event", "section")
INCLUDED: Final[Mapping[str, tuple[str, ...]]] = {
    "document Composition": _PARTS,
    "message MessageHeader": ("focus",),
}
"""By Bundle type and first resource type: the elements whose references must resolve to other entries."""

_LOCAL_REFERENCE: Final = re.compile(r'"(#[A-Za-z0-9.-]*)"')
LOCAL: Final = ("urn:uuid:", "urn:oid:")
"""Prefixes of references that are meaningful only within a Bundle."""


def check_entries(bundle: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check that the fullUrl of each entry matches the type and id of its resource."""
    needs_url = bundle.get("type") not in WITHOUT_URLS
    for index, entry in _objects(bundle.get("entry")):
        url, resource = entry.get("fullUrl"), entry.get("resource")
        at = (((path, "entry"), index), "fullUrl")
        if url is None and needs_url and isinstance(resource, dict) and "id" in resource:
            expected = "the URL of the resource"
            examination.report(at, "nothing", expected, rule=FULL_URL, is_warning=True)
        if not isinstance(url, str) or not isinstance(resource, dict):
            continue
        if ":" not in url:
            examination.report(
                at, format_value(url), "an absolute URL: https://… or urn:uuid:…", rule=FULL_URL
            )
        address = LITERAL.fullmatch(url)
        if address is None or not address["base"]:
            continue
        name, id_ = resource.get("resourceType"), resource.get("id")
        type_, _, url_id = address[0].removeprefix(address["base"]).partition("/")
        if isinstance(name, str) and name in RESOURCE_TYPES and type_ != name:
            expected = f"that of a {name}, to match the resource"
            examination.report(at, f"the URL of a {type_}", expected, rule=FULL_URL)
        # only a warning, because official examples do this
        elif isinstance(id_, str) and url_id.partition("/")[0] != id_:
            expected = f"{id_}, the id of the resource"
            examination.report(at, format_value(url_id), expected, rule=FULL_URL, is_warning=True)


def check_included(bundle: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check that a document includes what its Composition refers to, and a message the focus of its header.

    FHIR R4, "Documents", "Content and Assembly"; "Messaging".
    """
    first = next(_objects(bundle.get("entry")), None)
    entries = examination.scope.entries
    resource = None if first is None else first[1].get("resource")
    if first is None or entries is None or not isinstance(resource, dict):
        return
    names = INCLUDED.get(f"{bundle.get('type')} {resource.get('resourceType')}", ())
    url = first[1].get("fullUrl")
    for name in names:
        at = ((((path, "entry"), first[0]), "resource"), name)
        for address, reference_path in _references(resource.get(name), at):
            if address[:1] != "#" and entries.find(address, url if isinstance(url, str) else "") is None:
                examination.report(
                    reference_path,
                    format_value(address),
                    f"an entry of this {bundle['type']}",
                    rule=IN_BUNDLES,
                )


def _references(value: Any, path: ElementPath) -> Iterator[tuple[str, ElementPath]]:
    """Yield each reference within an element, with its path."""
    waiting = [(value, path)]
    while waiting:
        item, at = waiting.pop()
        if isinstance(item, list):
            waiting += [(below, (at, index)) for index, below in enumerate(item)]
        elif isinstance(item, dict):
            address = item.get("reference")
            if isinstance(address, str):
                yield address, (at, "reference")
            waiting += [(below, (at, name)) for name, below in item.items() if name != "extension"]


def check_contained(resource: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check that each contained resource has a unique id, and is referenced or refers to its container
    (dom-3).
    """
    seen = set()
    references = _local_references(resource)
    refers_back = "#" in references
    for index, contained in _objects(resource.get("contained")):
        id_ = contained.get("id")
        at = ((path, "contained"), index)
        if id_ is None:
            expected = "an id by which it can be referenced"
            examination.report((at, "id"), "nothing", expected, rule=CONTAINED)
        elif not isinstance(id_, str):
            continue
        elif id_ in seen:
            expected = "a unique id for each contained resource"
            examination.report((at, "id"), f"{format_value(id_)} twice", expected, rule=CONTAINED)
        elif f"#{id_}" not in references and not (refers_back and "#" in _local_references(contained)):
            expected = f"a reference to #{id_}, or one from it to #"
            examination.report(at, "no reference to this resource", expected, rule=CONTAINED_IS_REFERENCED)
        seen.add(id_)


def _local_references(resource: Mapping[str, Any]) -> set[str]:
    """Return all strings that look like local references, including URLs such as Measure.library.

    False positives are harmless.
    """
    return set(_LOCAL_REFERENCE.findall(json.dumps(resource, default=str)))


def check_local_reference(reference: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check that a urn:uuid or urn:oid reference resolves to an entry of this Bundle."""
    address = reference.get("reference")
    if not isinstance(address, str) or not address.startswith(LOCAL):
        return
    scope = examination.scope
    if scope.entries is not None and scope.resolve(address) is None:
        expected = "the fullUrl of an entry of this Bundle"
        examination.report((path, "reference"), format_value(address), expected, rule=IN_BUNDLES)


def _objects(values: Any) -> Iterator[tuple[int, Mapping[str, Any]]]:
    """Yield the index and value of each JSON object in a list."""
    for index, item in enumerate(values if isinstance(values, list) else ()):
        if isinstance(item, dict):
            yield index, item
