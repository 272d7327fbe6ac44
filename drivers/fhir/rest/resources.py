"""Client-side helpers for finding a resource again by identifier and comparing it with the server's copy."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, Final
from urllib.parse import quote

from drivers.fhir.definitions.resource import Resource

URI_SYSTEM: Final = "urn:ietf:rfc:3986"  # the system of identifiers that are URIs
TAG_SYSTEM: Final = "urn:edge-gateway:documents"  # the system of the gateway's tags
_WITHOUT: Final = """
AdverseEvent AuditEvent Binary Bundle CapabilityStatement CompartmentDefinition Composition ConceptMap
GraphDefinition ImplementationGuide Linkage MedicationKnowledge MedicinalProductContraindication
MedicinalProductIndication MedicinalProductIngredient MedicinalProductInteraction
MedicinalProductManufactured MedicinalProductUndesirableEffect MessageHeader NamingSystem
OperationDefinition OperationOutcome Parameters Provenance QuestionnaireResponse SearchParameter
SpecimenDefinition Subscription SubstanceNucleicAcid SubstancePolymer SubstanceProtein
SubstanceReferenceInformation SubstanceSourceMaterial SubstanceSpecification TerminologyCapabilities
TestReport TestScript VerificationResult
"""
WITHOUT_IDENTIFIERS: Final = frozenset(_WITHOUT.split())
"""Resource types that have no `identifier` list in R4."""

_SPECIAL: Final = re.compile(r"([\\$,|])")
_PLAIN: Final = re.compile(r"[A-Za-z0-9:._-]*")
_REWRITTEN_BY_SERVER: Final = frozenset({"id", "meta", "text"})  # a server may rewrite these
_SERVER_MANAGED: Final = frozenset({"id", "meta"})
_LABELS: Final = ("profile", "security", "tag")
_WHITESPACE: Final = re.compile(r"\s+")


def business_query(resource: Resource) -> str | None:
    """Return the query `identifier=system%7Cvalue` for the first complete and current identifier, or None.

    A globally unique identifier such as a UUID takes precedence, because the reports of one order may share
    its number.
    """
    listed, candidates = resource.get("identifier"), []
    for identifier in listed if isinstance(listed, list) else [listed]:
        if isinstance(identifier, dict) and identifier.get("use") not in {"old", "temp"}:
            system, value = identifier.get("system"), identifier.get("value")
            if isinstance(system, str) and isinstance(value, str) and system and value:
                candidates.append((system, value))
    candidates.sort(key=lambda pair: pair[0] != URI_SYSTEM)
    return token_query("identifier", *candidates[0]) if candidates else None


def add_tracking_identifier(resource: Resource, mark: uuid.UUID) -> tuple[Resource, str]:
    """Return the resource with an added identifier for finding it again, and the search query for that
    identifier.

    Types without identifiers get a tag instead.
    """
    if resource.get("resourceType") not in WITHOUT_IDENTIFIERS:
        added = {"system": URI_SYSTEM, "value": mark.urn}
        listed = resource.get("identifier")
        identifiers = [*(listed if isinstance(listed, list) else ()), added]
        return {**resource, "identifier": identifiers}, token_query("identifier", URI_SYSTEM, mark.urn)
    meta = resource.get("meta")
    meta = meta if isinstance(meta, dict) else {}
    listed = meta.get("tag")
    tags = [*(listed if isinstance(listed, list) else ()), {"system": TAG_SYSTEM, "code": str(mark)}]
    return {**resource, "meta": {**meta, "tag": tags}}, token_query("_tag", TAG_SYSTEM, str(mark))


def token_query(name: str, system: str, value: str) -> str:
    """Return a token search for `system|value` (FHIR R4, "Escaping Search Parameters")."""
    return f"{name}={_encoded(system)}%7C{_encoded(value)}"


def value_query(name: str, value: str) -> str:
    """Return a token search for a value in any system."""
    return f"{name}={_encoded(value)}"


def escape_token(text: str) -> str:
    """Escape the characters that separate the parts of a search value."""
    return _SPECIAL.sub(r"\\\1", text) if _SPECIAL.search(text) else text


def _encoded(text: str) -> str:
    if _PLAIN.fullmatch(text):  # most identifiers, for which `quote` is much slower
        return text.replace(":", "%3A")
    return quote(escape_token(text), safe="")


def matches_query(resource: Mapping[str, Any], query: str) -> bool:
    """Return whether a search result really matches the query.

    Some servers ignore parameters that they do not support.
    """
    listed, meta = resource.get("identifier"), resource.get("meta")
    tags = meta.get("tag") if isinstance(meta, dict) else None
    pairs = [
        ("identifier", identifier, "value")
        for identifier in (listed if isinstance(listed, list) else [listed])
    ]
    pairs += [("_tag", tag, "code") for tag in (tags if isinstance(tags, list) else ())]
    return any(
        isinstance(item, dict)
        and (
            token_query(name, str(item.get("system")), str(item.get(key))) == query
            or value_query(name, str(item.get(key))) == query
        )
        for name, item, key in pairs
    )


def has_conditional_references(resource: Resource) -> bool:
    """Return whether a resource has a reference like `Patient?identifier=…`, which servers resolve only in
    transactions.
    """
    return any(
        "?" in reference and not reference.startswith(("http:", "https:", "urn:", "#"))
        for reference in _references(resource)
    )


def _references(value: object) -> Iterator[str]:
    waiting = [value]
    while waiting:
        item = waiting.pop()
        if isinstance(item, list):
            waiting += item
        elif isinstance(item, dict):
            if isinstance(item.get("reference"), str):
                yield item["reference"]
            waiting += item.values()


def version_of(resource: Mapping[str, Any]) -> str:
    """Return `meta.versionId`, or an empty string if there is none."""
    meta = resource.get("meta")
    version = meta.get("versionId") if isinstance(meta, dict) else None
    return version if isinstance(version, str) else ""


def is_contained_in(sent: Resource, stored: Mapping[str, Any]) -> bool:
    """Return whether the server's resource contains all content of the sent one, apart from id, meta and
    text.
    """
    return _is_within(
        {name: value for name, value in sent.items() if name not in _REWRITTEN_BY_SERVER}, stored
    )


def is_same(sent: Resource, stored: Mapping[str, Any]) -> bool:
    """Return whether the server's resource equals the sent one, including narrative, labels and digits, with
    no extra elements.
    """
    sent_content, stored_content = (
        {name: value for name, value in resource.items() if name not in _SERVER_MANAGED}
        for resource in (sent, stored)
    )
    return _has_labels(sent.get("meta"), stored.get("meta")) and _is_within(
        sent_content, stored_content, is_exact=True
    )


def _has_labels(sent: object, stored: object) -> bool:
    """Return whether the stored `meta` has all labels of the sent one.

    Servers keep earlier labels (R4, "Updating metadata").
    """
    if not isinstance(sent, dict):
        return True
    stored_meta = stored if isinstance(stored, dict) else {}
    return all(
        any(_is_within(label, stored_label) for stored_label in list_or_empty(stored_meta.get(name)))
        for name in _LABELS
        for label in list_or_empty(sent.get(name))
    )


def list_or_empty(value: object) -> list[Any]:
    """Return `value` if it is a list, otherwise an empty list."""
    return value if isinstance(value, list) else []


def _is_within(sent: object, stored: object, *, is_exact: bool = False) -> bool:
    """Return whether the stored value contains the sent one.

    With `is_exact`, it must not add elements or digits.
    """
    if isinstance(sent, dict):
        if not isinstance(stored, dict) or (is_exact and not stored.keys() <= sent.keys()):
            return False
        return all(
            _is_same_reference(value, stored.get(name))
            if name == "reference" and isinstance(value, str)
            else _is_same_text(value, stored.get(name))
            if name == "div" and isinstance(value, str)
            else name in stored and _is_within(value, stored[name], is_exact=is_exact)
            for name, value in sent.items()
        )
    if isinstance(sent, list):
        if not isinstance(stored, list) or len(sent) != len(stored):
            return False
        return all(_is_within(*pair, is_exact=is_exact) for pair in zip(sent, stored, strict=True))
    if isinstance(sent, int | Decimal) and not isinstance(sent, bool):
        is_number = isinstance(stored, int | Decimal) and not isinstance(stored, bool)
        return is_number and sent == stored and (not is_exact or str(sent) == str(stored))
    return type(sent) is type(stored) and sent == stored


def _is_same_text(sent: str, stored: object) -> bool:
    """Compare two narratives, ignoring whitespace, which servers reformat."""
    return isinstance(stored, str) and _WHITESPACE.sub("", sent) == _WHITESPACE.sub("", stored)


def _is_same_reference(sent: str, stored: object) -> bool:
    """Compare two references.

    Servers shorten their own URLs and replace a conditional reference with its target.
    """
    if not isinstance(stored, str):
        return False
    if "?" in sent:
        return sent == stored or f"/{stored}".rpartition("/")[0].endswith(f"/{sent.partition('?')[0]}")
    return sent == stored or sent.endswith(f"/{stored}") or stored.endswith(f"/{sent}")
