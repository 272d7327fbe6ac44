"""Checks what resources in one Bundle or container say of each other. FHIR R4, "Bundle", "References"."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.examination import Examination, shown
from drivers.fhir.validation.places import ElementPath
from drivers.fhir.validation.rules import CONTAINED, FULL_URL, IN_BUNDLES
from drivers.fhir.validation.scope import LITERAL

REFERRED_TO: Final = "dom-3"
"""Its expression goes through the whole resource for each contained one."""

WITHOUT_URLS: Final = ("transaction", "batch", "transaction-response", "batch-response")
_PARTS: Final = ("subject", "encounter", "author", "attester", "custodian", "event", "section")
INCLUDED: Final[Mapping[str, tuple[str, ...]]] = {
    "document Composition": _PARTS,
    "message MessageHeader": ("focus",),
}
"""By the types of a Bundle and its first resource: elements whose references lead to other entries."""

_LOCAL_REFERENCE: Final = re.compile(r'"(#[A-Za-z0-9.-]*)"')
LOCAL: Final = ("urn:uuid:", "urn:oid:")
"""Addresses that only mean something within a Bundle."""


def check_entries(bundle: Mapping[str, Any], place: ElementPath, examination: Examination) -> None:
    """An address of an entry agrees with type and id of its resource."""
    needs_url = bundle.get("type") not in WITHOUT_URLS
    for index, entry in _objects(bundle.get("entry")):
        url, resource = entry.get("fullUrl"), entry.get("resource")
        at = (((place, "entry"), index), "fullUrl")
        if url is None and needs_url and isinstance(resource, dict) and "id" in resource:
            expected = "the address of the resource"
            examination.report(at, "nothing", expected, rule=FULL_URL, is_warning=True)
        if not isinstance(url, str) or not isinstance(resource, dict):
            continue
        if ":" not in url:
            examination.report(at, shown(url), "a whole address: https://… or urn:uuid:…", rule=FULL_URL)
        address = LITERAL.fullmatch(url)
        if address is None or not address["base"]:
            continue
        name, id_ = resource.get("resourceType"), resource.get("id")
        type_, _, id_there = address[0].removeprefix(address["base"]).partition("/")
        if isinstance(name, str) and name in RESOURCE_TYPES and type_ != name:
            expected = f"that of a {name}, as the resource is one"
            examination.report(at, f"the address of a {type_}", expected, rule=FULL_URL)
        elif isinstance(id_, str) and id_there.partition("/")[0] != id_:  # official examples do so
            expected = f"{id_}, the id of the resource"
            examination.report(at, shown(id_there), expected, rule=FULL_URL, is_warning=True)


def check_included(bundle: Mapping[str, Any], place: ElementPath, examination: Examination) -> None:
    """A document has what its Composition refers to, a message what its header is about.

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
        at = ((((place, "entry"), first[0]), "resource"), name)
        for address, where in _references(resource.get(name), at):
            if address[:1] != "#" and entries.find(address, url if isinstance(url, str) else "") is None:
                examination.report(
                    where, shown(address), f"an entry of this {bundle['type']}", rule=IN_BUNDLES
                )


def _references(value: Any, place: ElementPath) -> Iterator[tuple[str, ElementPath]]:
    """The addresses in an element, with their places."""
    waiting = [(value, place)]
    while waiting:
        one, at = waiting.pop()
        if isinstance(one, list):
            waiting += [(below, (at, index)) for index, below in enumerate(one)]
        elif isinstance(one, dict):
            address = one.get("reference")
            if isinstance(address, str):
                yield address, (at, "reference")
            waiting += [(below, (at, name)) for name, below in one.items() if name != "extension"]


def check_contained(resource: Mapping[str, Any], place: ElementPath, examination: Examination) -> None:
    """Each has an id of its own, and is referred to by it or refers to its container: dom-3."""
    seen = set()
    references = _local_references(resource)
    refers_back = "#" in references
    for index, one in _objects(resource.get("contained")):
        id_ = one.get("id")
        at = ((place, "contained"), index)
        if id_ is None:
            expected = "an id, by which it is referred to"
            examination.report((at, "id"), "nothing", expected, rule=CONTAINED)
        elif not isinstance(id_, str):
            continue
        elif id_ in seen:
            expected = "an id for each contained resource"
            examination.report((at, "id"), f"{shown(id_)} twice", expected, rule=CONTAINED)
        elif f"#{id_}" not in references and not (refers_back and "#" in _local_references(one)):
            expected = f"one to #{id_}, or from it to #"
            examination.report(at, "no reference to this resource", expected, rule=REFERRED_TO)
        seen.add(id_)


def _local_references(resource: Mapping[str, Any]) -> set[str]:
    """Of References, and of addresses such as Measure.library. What else begins with # does no harm."""
    return set(_LOCAL_REFERENCE.findall(json.dumps(resource, default=str)))


def check_local_reference(reference: Mapping[str, Any], place: ElementPath, examination: Examination) -> None:
    """A reference with an address that only this Bundle knows leads to one of its entries."""
    address = reference.get("reference")
    if not isinstance(address, str) or not address.startswith(LOCAL):
        return
    scope = examination.scope
    if scope.entries is not None and scope.resolve(address) is None:
        expected = "the fullUrl of an entry of this Bundle"
        examination.report((place, "reference"), shown(address), expected, rule=IN_BUNDLES)


def _objects(values: Any) -> Iterator[tuple[int, Mapping[str, Any]]]:
    """Those of a list that have the right type."""
    for index, one in enumerate(values if isinstance(values, list) else ()):
        if isinstance(one, dict):
            yield index, one
