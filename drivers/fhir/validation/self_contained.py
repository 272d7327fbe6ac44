"""Checks that documents and messages include what they refer to, and nothing else.

FHIR R4, "Documents", "Content and Assembly"; "Messaging".
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final

from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.rules import IN_BUNDLES
from drivers.fhir.validation.scope import Entries, objects_in

_INCLUDED: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    ("document", "Composition"): (
        "subject",
        "encounter",
        "author",
        "attester",
        "custodian",
        "event",
        "section",
    ),
    ("message", "MessageHeader"): ("focus",),
}
"""By Bundle type and first resource type: the elements whose references must resolve to other entries."""

_NARRATIVE_LINK: Final = re.compile(r"""\s(?:href|src)\s*=\s*["']([^"'#]+)""")


def check_self_contained(bundle: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check the references between the entries of a document or message. Other Bundles have no such rules."""
    entries, type_ = examination.scope.entries, bundle.get("type")
    if entries is None or type_ not in ("document", "message"):
        return
    resources = {
        index: entry["resource"]
        for index, entry in objects_in(bundle.get("entry"))
        if isinstance(entry.get("resource"), dict)
    }
    first = resources.get(0, {})
    names = _INCLUDED.get((type_, str(first.get("resourceType"))))
    if names is None:
        return  # bdl-11 and bdl-12 report this
    url = entries.url_of(first) or ""
    for name in names:
        for address, at in _references(first.get(name), ((((path, "entry"), 0), "resource"), name)):
            if not address.startswith("#") and not entries.matches(address, url):
                examination.report(at, format_value(address), _expected(address, entries), rule=IN_BUNDLES)
    stylesheets = _check_stylesheets(bundle, path, examination) if type_ == "document" else set()
    linked = _linked_to(first, list(resources.values()), entries)
    for index, resource in resources.items():
        if id(resource) not in linked and id(resource) not in stylesheets:
            examination.report(
                ((path, "entry"), index),
                f"an entry that no chain of references connects to the {first['resourceType']}",
                f"a reference to or from another part of the {type_}",
                rule=IN_BUNDLES,
                is_warning=type_ == "message",  # R4 forbids unrelated entries only in documents
            )


def _expected(address: str, entries: Entries) -> str:
    """Describe the missing target, and why an entry with the same type and id does not count."""
    expected = f"an entry of this {entries.holder['type']}"
    name, _, version = address.partition("/_history/")
    if not entries.has_name(name):
        return expected
    return f"{expected} (one has this type and id, but its {'version or ' if version else ''}fullUrl differs)"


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
            waiting += [
                (below, (at, name))
                for name, below in item.items()
                if name not in {"extension", "modifierExtension", "identifier"}
            ]


def _check_stylesheets(bundle: Mapping[str, Any], path: ElementPath, examination: Examination) -> set[int]:
    """Check that relative stylesheet links name a Binary in the document, and return the id() of each."""
    binaries: dict[str, int] = {}
    for _index, entry in objects_in(bundle.get("entry")):
        resource = entry.get("resource")
        if isinstance(resource, dict) and resource.get("resourceType") == "Binary":
            for name in (f"Binary/{resource.get('id')}", str(entry.get("fullUrl"))):
                binaries[name] = id(resource)
    used = set()
    for index, link in objects_in(bundle.get("link")):
        url = link.get("url")
        if link.get("relation") != "stylesheet" or not isinstance(url, str):
            continue
        if url in binaries:
            used.add(binaries[url])
        elif ":" not in url or url.startswith("urn:"):
            at, expected = (((path, "link"), index), "url"), "a Binary in this document with the stylesheet"
            examination.report(at, format_value(url), expected, rule=IN_BUNDLES)
    return used


def _linked_to(first: Mapping[str, Any], resources: list[Mapping[str, Any]], entries: Entries) -> set[int]:
    """Return the id() of each resource that references connect to `first`, in either direction."""
    # The nodes are resources and lists of matches. Linking to the list keeps the graph linear in size even if
    # many references each match many versions of a resource.
    neighbours: dict[int, list[int]] = defaultdict(list)

    def connect(left: object, right: object) -> None:
        neighbours[id(left)].append(id(right))
        neighbours[id(right)].append(id(left))

    by_canonical = {
        resource["url"]: resource for resource in resources if isinstance(resource.get("url"), str)
    }
    for resource in resources:
        url = entries.url_of(resource) or ""
        for address in _addresses(resource):
            if targets := entries.matches(address, url):
                if id(targets) not in neighbours:
                    for target in targets:
                        connect(targets, target)
                connect(resource, targets)
            elif (definition := by_canonical.get(address.partition("|")[0])) is not None:
                connect(resource, definition)
    linked, waiting = {id(first)}, [id(first)]
    while waiting:
        found = set(neighbours[waiting.pop()]) - linked
        linked |= found
        waiting += found
    return linked


def _addresses(resource: Mapping[str, Any]) -> Iterator[str]:
    """Yield the strings that may refer to another entry: references, URLs and links in narratives."""
    waiting: list[Any] = [resource]
    while waiting:
        item = waiting.pop()
        if isinstance(item, dict):
            waiting += (value for name, value in item.items() if name != "data")
        elif isinstance(item, list):
            waiting += item
        elif isinstance(item, str):
            if item.startswith("<"):
                yield from _NARRATIVE_LINK.findall(item)
            elif "/" in item or ":" in item:
                yield item
