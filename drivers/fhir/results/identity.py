"""The identifiers, times and references by which two versions of a result are compared."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

UNIQUE: Final = "urn:ietf:rfc:3986"
"""Identifier system for one resource: patient, key, time and line."""
KEY_AND_TIME: Final = "urn:edge-gateway:result-time"
"""Identifier system shared by the lines of an observation, independent of the patient."""
KEY: Final = "urn:edge-gateway:result"
"""Identifier system shared by all uses of a sample number and code, at any time."""
TEXT: Final = "urn:edge-gateway:result-text"
"""Identifier system shared by the lines of a text that are numbered in OBX-4 or OBX-21."""
READING: Final = "urn:edge-gateway:reading"
"""Identifier system shared by the repetitions of a device's value under several order numbers."""
SENDER: Final = "urn:edge-gateway:sender"
"""Identifier system for the application that sent a report whose numbers have no authority."""
REPORTER: Final = "urn:edge-gateway:reporter"
"""Identifier system for the application that sent any other report, or cancelled an order's results."""
PARENT: Final = "urn:edge-gateway:parent-result"
"""Identifier system for the parent result of a panel, as `code|sub-ID|text`."""
WITHDRAWN: Final = "entered-in-error"
_DERIVED: Final = re.compile(r"urn:uuid:[0-9a-f]{8}-[0-9a-f]{4}-5[0-9a-f-]{21}")  # a version 5 UUID
_ADDENDA: Final = frozenset({"55107-7", "35265-8"})  # in LOINC
_DATE_LENGTH: Final = len("2026-01-31")

Token: TypeAlias = tuple[str, str]
"""The system and value of an identifier."""


def objects(value: object) -> list[dict[str, Any]]:
    """Return the JSON objects of an element that may be missing, single or repeated."""
    return [item for item in (value if isinstance(value, list) else [value]) if isinstance(item, dict)]


def identifier_token(identifier: Mapping[str, Any]) -> Token:
    """Return the system and value of an identifier."""
    return str(identifier.get("system", "")), str(identifier.get("value", ""))


def identifier_tokens(resource: Mapping[str, Any]) -> list[Token]:
    """Return all identifiers of a resource."""
    return [identifier_token(identifier) for identifier in objects(resource.get("identifier"))]


def identifier_value(resource: Mapping[str, Any], system: str) -> str:
    """Return the value of the first current identifier in `system`, or an empty string."""
    for identifier in objects(resource.get("identifier")):
        if identifier.get("system") == system and identifier.get("use") != "old":
            return str(identifier.get("value", ""))
    return ""


def with_identifier_values(entry: dict[str, Any], values: Mapping[str, str]) -> dict[str, Any]:
    """Return a transaction entry with derived identifiers replaced, in its resource and in its condition."""
    resource, request = entry["resource"], dict(entry["request"])
    identifiers = [
        {**identifier, "value": values[value]}
        if (value := str(identifier.get("value"))) in values
        else identifier
        for identifier in objects(resource.get("identifier"))
    ]
    for name in request.keys() & {"url", "ifNoneExist"}:
        start, separator, value = str(request[name]).rpartition("|")
        request[name] = start + separator + values.get(value, value)
    return {**entry, "resource": {**resource, "identifier": identifiers}, "request": request}


def with_identifier(resource: dict[str, Any], system: str, value: str) -> dict[str, Any]:
    """Return a resource whose only identifier in `system` has this value. An empty value removes it."""
    if identifier_value(resource, system) == value:
        return resource
    others = [item for item in objects(resource.get("identifier")) if item.get("system") != system]
    return {**resource, "identifier": others + [{"system": system, "value": value}] * bool(value)}


def without_identity(resource: dict[str, Any]) -> dict[str, Any]:
    """Return a resource without the identifiers by which a later version finds it."""
    identifiers = [
        identifier
        for identifier in objects(resource.get("identifier"))
        if identifier.get("system") not in {KEY, KEY_AND_TIME, TEXT}
        and not is_derived(identifier_token(identifier))
    ]
    rest = {name: value for name, value in resource.items() if name != "identifier"}
    return {**resource, "identifier": identifiers} if identifiers else rest


def has_other_sender(first: Mapping[str, Any], second: Mapping[str, Any]) -> bool:
    """Return whether two reports are known to come from different applications."""
    return len({identifier_value(report, SENDER) for report in (first, second)} - {""}) > 1


def order_numbers(resource: Mapping[str, Any], *kinds: str) -> set[Token]:
    """Return the identifiers whose type is one of `kinds`, such as `PLAC` or `FILL`."""
    return {
        identifier_token(identifier)
        for identifier in objects(resource.get("identifier"))
        for type_ in objects(identifier.get("type"))
        if any(coding.get("code") in kinds for coding in objects(type_.get("coding")))
    }


def has_same_numbers(stored: Mapping[str, Any], resource: Mapping[str, Any]) -> bool:
    """Return False if both have a placer number, or both a filler number, and the numbers differ."""
    pairs = [(order_numbers(stored, kind), order_numbers(resource, kind)) for kind in ("PLAC", "FILL")]
    return not any(first and second and first.isdisjoint(second) for first, second in pairs)


def is_derived(token: Token) -> bool:
    """Return whether an identifier has the form that `$identity` writes."""
    return token[0] == UNIQUE and bool(_DERIVED.fullmatch(token[1]))


def is_legacy(resource: Mapping[str, Any]) -> bool:
    """Return whether the resource's identifier has the older form, without patient and time."""
    return not identifier_value(resource, KEY_AND_TIME) and any(map(is_derived, identifier_tokens(resource)))


def legacy_token(text: str, line: int = 1) -> Token:
    """Return the identifier that `$identity` derives for the `line`-th use of `text` in a message."""
    return UNIQUE, uuid.uuid5(uuid.NAMESPACE_OID, text if line == 1 else f"{text} {line}").urn


def first_coding(resource: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the primary coding of `code`. A concept with only a text yields that text as its code."""
    for concept in objects(resource.get("code")):
        codings = (coding for coding in objects(concept.get("coding")) if "code" in coding)
        return next(codings, {"code": concept.get("text")})
    return {}


def _code_of(resource: Mapping[str, Any]) -> str:
    # further lines are alternate texts
    return str(first_coding(resource).get("code") or "").partition("\n")[0]


def has_same_code(first: Mapping[str, Any], second: Mapping[str, Any]) -> bool:
    """Return whether two resources have the same primary code, whatever its display text is."""
    return _code_of(first) == _code_of(second)


def section_of(result: Mapping[str, Any]) -> str:
    """Return the code of a result if it is only a suffix, such as `&IMP`. Identifiers do not contain it."""
    code = _code_of(result)
    return code if code.startswith("&") else ""


def is_addendum(result: Mapping[str, Any]) -> bool:
    """Return whether the code of a result names an addendum."""
    codings = (coding for concept in objects(result.get("code")) for coding in objects(concept.get("coding")))
    return any((code := str(coding.get("code"))).endswith("&ADT") or code in _ADDENDA for coding in codings)


def path_of(resource: Mapping[str, Any]) -> str:
    """Return `Type/id` of a stored resource."""
    return f"{resource.get('resourceType')}/{resource.get('id')}"


def reference_target(reference: Mapping[str, Any]) -> str:
    """Return the `Type/id` or URN that a Reference points to, without base URL and version."""
    return "/".join(str(reference.get("reference", "")).partition("/_history/")[0].split("/")[-2:])


def targets(resource: Mapping[str, Any], element: str) -> list[str]:
    """Return the targets of the references in `element`."""
    return [target for reference in objects(resource.get(element)) if (target := reference_target(reference))]


def result_paths(reports: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the paths of the results that reports list."""
    return [path for report in reports for path in targets(report, "result")]


def time_of(resource: Mapping[str, Any]) -> str:
    """Return the time of an observation, report or specimen as written, or an empty string."""
    for holder, name in (
        (resource, "effective"),
        *((c, "collected") for c in objects(resource.get("collection"))),
    ):
        starts = [period.get("start") for period in objects(holder.get(f"{name}Period"))]
        for text in (holder.get(f"{name}DateTime"), *starts):
            if isinstance(text, str):
                return text
    return ""


def has_time_of_day(time: str) -> bool:
    """Return whether a FHIR dateTime is more precise than a date."""
    return len(time) > _DATE_LENGTH


def seconds_between(first: str, second: str) -> float | None:
    """Return the distance between two FHIR dateTimes, or None if one is missing or invalid.

    If one has no time of day, only the dates are compared.
    """
    if not (has_time_of_day(first) and has_time_of_day(second)):
        first, second = first[:_DATE_LENGTH], second[:_DATE_LENGTH]
    if first and first == second:
        return 0
    try:
        start, end = (datetime.fromisoformat(text) for text in (first, second))
    except ValueError:
        return None
    return abs(
        (start.replace(tzinfo=start.tzinfo or UTC) - end.replace(tzinfo=end.tzinfo or UTC)).total_seconds()
    )


def is_same_time(first: str, second: str) -> bool:
    """Return whether two FHIR dateTimes are the same instant, or the same day if one has no time of day."""
    return seconds_between(first, second) == 0


def is_same_day(first: str, second: str) -> bool:
    """Return whether two FHIR dateTimes are written with the same date."""
    return first[:_DATE_LENGTH] == second[:_DATE_LENGTH]


def observed_value(observation: Mapping[str, Any]) -> dict[str, Any]:
    """Return the elements that hold an Observation's value, its attachment or the reason for none."""
    value = {
        name: element
        for name, element in observation.items()
        if name.startswith("value") or name in {"component", "dataAbsentReason"}
    }
    attachments = [item for item in objects(observation.get("extension")) if "valueAttachment" in item]
    return {**value, "extension": attachments} if attachments else value


def comparable_value(observation: Mapping[str, Any], *, like: object = None) -> object:
    """Return an Observation's value without units and display texts, for comparing it with a legacy one.

    Legacy texts lack their unit and legacy times their time of day. If the value is a text that adds only
    such an ending to `like`, the result is `like`.
    """
    value = observed_value(observation)
    for name, separator in (("valueString", " "), ("valueDateTime", "T")):
        if isinstance(text := value.get(name), str):
            return like if isinstance(like, str) and text.rpartition(separator)[0] == like else text
    for quantity in objects(value.get("valueQuantity")):
        return f"{quantity.get('comparator', '')}{quantity.get('value')}"  # equal to the text `<5`
    for concept in objects(value.get("valueCodeableConcept")):
        return _code_of({"code": concept})
    return value
