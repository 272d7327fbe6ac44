"""The resource types that belong to a patient, for moves, merges and the gateway's own server."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from drivers.fhir.results.identity import objects, reference_target


class PatientType(NamedTuple):
    """How a resource type refers to its patient and its visit."""

    patient: str  # the path of the reference
    visit: str = ""  # the same; empty if the resource stays with its patient when a visit moves
    is_chart_entry: bool = False  # unlike visits, orders and results; see `updates/chart_matching.py`


PATIENT_TYPES: Final[Mapping[str, PatientType]] = MappingProxyType(
    {
        "Encounter": PatientType("subject"),
        "ServiceRequest": PatientType("subject", "encounter"),
        "DiagnosticReport": PatientType("subject", "encounter"),
        "Observation": PatientType("subject", "encounter"),
        "ImagingStudy": PatientType("subject", "encounter"),
        "Specimen": PatientType("subject"),  # it follows its order or report
        "AllergyIntolerance": PatientType("patient", is_chart_entry=True),
        "Appointment": PatientType("participant.actor", is_chart_entry=True),
        "Condition": PatientType("subject", "encounter", is_chart_entry=True),
        "Coverage": PatientType("beneficiary", is_chart_entry=True),
        "DocumentReference": PatientType("subject", "context.encounter", is_chart_entry=True),
        "Immunization": PatientType("patient", "encounter", is_chart_entry=True),
        "Procedure": PatientType("subject", "encounter", is_chart_entry=True),
    }
)
CHART_TYPES: Final = tuple(name for name, type_ in PATIENT_TYPES.items() if type_.is_chart_entry)
FORMER_PATIENT: Final = "urn:edge-gateway:former-patient"
"""The system of the tag of a moved resource. Its code is the `Patient/id` that the resource has left."""
_OTHER: Final = PatientType("subject", "encounter")


def patient_references(resource: Mapping[str, Any]) -> list[str]:
    """Return the references of the element that names the patient. An appointment's include other actors."""
    return _references(resource, _type_of(resource).patient.split("."))


def filed_under(resource: Mapping[str, Any]) -> frozenset[str]:
    """Return the present and former patients of a resource. They tell the copies of merged records apart."""
    tags = [tag for meta in objects(resource.get("meta")) for tag in objects(meta.get("tag"))]
    former = [str(tag.get("code")) for tag in tags if tag.get("system") == FORMER_PATIENT]
    return frozenset([*patient_references(resource), *former])


def visit_references(resource: Mapping[str, Any]) -> list[str]:
    """Return the references to the visits that a resource follows."""
    return _references(resource, _type_of(resource).visit.split("."))


def with_patients(resource: Mapping[str, Any], new: Mapping[str, str]) -> dict[str, Any]:
    """Return a copy in which the patients that are keys of `new` are replaced."""
    return dict(_replaced(resource, _type_of(resource).patient.split("."), new))


def with_visits(resource: Mapping[str, Any], new: Mapping[str, str]) -> dict[str, Any]:
    """Return a copy in which the visits that are keys of `new` are replaced. An empty value removes one."""
    return dict(_replaced(resource, _type_of(resource).visit.split("."), new))


def _type_of(resource: Mapping[str, Any]) -> PatientType:
    return PATIENT_TYPES.get(str(resource.get("resourceType")), _OTHER)


def _references(value: object, path: Sequence[str]) -> list[str]:
    if isinstance(value, list):
        return [target for item in value for target in _references(item, path)]
    if not isinstance(value, Mapping):
        return []
    if path:
        return _references(value.get(path[0]), path[1:])
    return [target] if (target := reference_target(value)) else []


def _replaced(value: Any, path: Sequence[str], new: Mapping[str, str]) -> Any:
    if isinstance(value, list):
        return [changed for item in value if (changed := _replaced(item, path, new))]
    if not isinstance(value, Mapping) or (path and path[0] not in value):
        return value
    if path:
        changed = {**value, path[0]: _replaced(value[path[0]], path[1:], new)}
        return {key: child for key, child in changed.items() if child or key != path[0]}
    target = new.get(reference_target(value))
    return value if target is None else {"reference": target} if target else None
