"""Converts between the identifiers of a Patient and the conditions that search for them."""

from __future__ import annotations

from urllib.parse import unquote

from msgspec.structs import replace

from drivers.fhir.definitions.resource import Resource, objects_in
from drivers.fhir.rest.resources import value_query
from drivers.fhir.results.numbers import Number, as_identifier, kind_of
from drivers.fhir.updates.instructions import BundleEntry
from gateway.core.documents.clinical_identity import Identifier, PatientIdentity


def number_condition(number: Number) -> str:
    """Return the condition for a number, with the literal `|` by which `matching` knows to check results."""
    system, value = (value_query("", str(number.get(name)))[1:] for name in ("system", "value"))
    return f"identifier={system.replace('%3A', ':')}|{value}"


def find_number(patient: Resource, condition: str) -> Number | None:
    """Return the identifier that a condition searches for, or None if the patient does not have it."""
    wanted = unquote(condition)
    for identifier in objects_in(patient, "identifier"):
        if unquote(number_condition(identifier)) == wanted:
            return identifier
    return None


def with_condition(entry: BundleEntry, condition: str) -> BundleEntry:
    """Return a Patient entry that addresses another record."""
    request = entry["request"]
    address = {"ifNoneExist": condition} if request.get("ifNoneExist") else {"url": f"Patient?{condition}"}
    return {**entry, "request": {**request, **address}}


def typed_number(number: Number) -> Identifier:
    """Return a number with its authority and its type."""
    return replace(as_identifier(number), type=kind_of(number))


def identity_of(*patients: Resource) -> PatientIdentity:
    """Return the numbers of one person's resources."""
    return PatientIdentity(
        tuple(typed_number(number) for patient in patients for number in objects_in(patient, "identifier"))
    )


def links_of(patient: Resource, type_: str) -> dict[str, Resource]:
    """Return the links of one type by their target."""
    links = [link for link in objects_in(patient, "link") if link.get("type") == type_]
    return {
        str(link["other"].get("reference")): link for link in links if isinstance(link.get("other"), dict)
    }
