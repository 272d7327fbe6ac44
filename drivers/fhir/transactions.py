"""Post-processing of the transaction Bundles that maps write."""

from __future__ import annotations

from typing import Any

from drivers.fhir.updates.instructions import with_encoded_instructions
from drivers.fhir.updates.patient_details import contradicts


def deduplicate_entries(bundle: dict[str, Any]) -> dict[str, Any]:
    """Return the Bundle with only the first entry for each request, and with update instructions encoded as
    links.

    A transaction must not change a resource twice (R4, "Transaction Processing Rules"). References to the
    removed entries are redirected to the first one. Two people with one number both stay, so that a
    destination rejects the transaction.
    """
    entries = bundle.get("entry")
    if bundle.get("resourceType") != "Bundle" or not isinstance(entries, list):
        return bundle
    entries = [with_encoded_instructions(entry) if isinstance(entry, dict) else entry for entry in entries]
    bundle = {**bundle, "entry": entries}
    if bundle.get("type") != "transaction":
        return bundle
    first_entries: dict[tuple[Any, ...], dict[str, Any]] = {}
    other_urls: dict[Any, Any] = {}
    for entry in entries:
        request = entry.get("request", {})
        condition = request.get("ifNoneExist") or (
            request.get("url") if request.get("method") == "PUT" else None
        )
        key = (request.get("method"), request.get("url"), condition) if condition else (id(entry),)
        first = first_entries.setdefault(_diagnosis_key(entry) or key, entry)
        if first is not entry and _are_two_people(entry.get("resource"), first.get("resource")):
            first_entries[id(entry),] = entry
        elif first is not entry:
            other_urls[entry.get("fullUrl")] = first.get("fullUrl")
    if not other_urls:
        return bundle
    return {**bundle, "entry": [with_references(entry, other_urls) for entry in first_entries.values()]}


def _diagnosis_key(entry: dict[str, Any]) -> tuple[str, ...]:
    """Return what equal lines of a listed diagnosis share. Only their first identifier counts the lines."""
    resource = entry.get("resource")
    if not isinstance(resource, dict) or resource.get("resourceType") != "Condition":
        return ()
    match resource.get("identifier"):
        case [_, *others, {"system": "urn:edge-gateway:list"} as last]:
            return (repr({**resource, "identifier": [*others, last]}),)
    return ()


def _are_two_people(one: Any, other: Any) -> bool:
    is_patient = (isinstance(item, dict) and item.get("resourceType") == "Patient" for item in (one, other))
    return all(is_patient) and contradicts(one, other)


def with_references(body: Any, urls: dict[Any, Any]) -> Any:
    """Return a copy in which each reference that is a key of `urls` is replaced by its value."""
    if isinstance(body, dict):
        return {
            key: urls.get(value, value)
            if key == "reference" and isinstance(value, str)
            else with_references(value, urls)
            for key, value in body.items()
        }
    return [with_references(item, urls) for item in body] if isinstance(body, list) else body
