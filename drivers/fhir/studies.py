"""Merging of ImagingStudy resources: each DICOM object lists only its own series and instance, but a server
holds them all.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource, UnreadableResourceError, objects_in, read_json

TYPE: Final = "ImagingStudy"
GROWING_ELEMENTS: Final = frozenset({"series", "modality", "numberOfSeries", "numberOfInstances"})
"""Elements that change whenever a DICOM object is added to the study."""
UID_SYSTEM: Final = "urn:dicom:uid"  # the system of Study Instance UIDs (FHIR R4, ImagingStudy, Notes)
OTHER_PATIENT: Final = "the server has a study with this Study Instance UID for another patient"
_PATIENT: Final = re.compile(r"(?:^|/)(Patient/[^/]+)(?:/_history/[^/]+)?$")


def is_study_with_series(resource: Mapping[str, Any]) -> bool:
    """Return whether a resource is an ImagingStudy that lists at least one series."""
    return resource.get("resourceType") == TYPE and bool(objects_in(resource, "series"))


def study_uid(resource: Mapping[str, Any]) -> str:
    """Return the Study Instance UID as written in the identifier (`urn:oid:1.2.3`), or an empty string."""
    for identifier in objects_in(resource, "identifier"):
        if identifier.get("system") == UID_SYSTEM and isinstance(identifier.get("value"), str):
            return str(identifier["value"])
    return ""


def merge_studies(stored: Mapping[str, Any], *others: Mapping[str, Any]) -> Resource:
    """Return the stored study plus the modalities, series and instances that only the other studies list.

    Existing content is unchanged, except for the series and instance counts, which never decrease.
    """
    series: dict[str, Resource] = {}
    instances: dict[str, dict[str, Mapping[str, Any]]] = {}  # keyed by series, then by instance
    modalities: dict[tuple[object, object], Mapping[str, Any]] = {}
    for study in (stored, *others):
        for item in objects_in(study, "series"):
            key = _key(item)
            series.setdefault(key, dict(item))
            series_instances = instances.setdefault(key, {})
            for instance in objects_in(item, "instance"):
                series_instances.setdefault(_key(instance), instance)
        for item in objects_in(study, "modality"):
            modalities.setdefault((item.get("system"), item.get("code")), item)
    for key, item in series.items():
        if instances[key]:
            item["instance"] = list(instances[key].values())
        item["numberOfInstances"] = max(_count(item), len(instances[key]))
    study = {**stored, "series": list(series.values())}
    if modalities:
        study["modality"] = sorted(modalities.values(), key=lambda modality: str(modality.get("code")))
    study["numberOfSeries"] = max(_count(stored, "numberOfSeries"), len(series))
    study["numberOfInstances"] = max(_count(stored), sum(map(_count, series.values())))
    return study


def lacks_objects_of(stored: Mapping[str, Any], more: Mapping[str, Any]) -> bool:
    """Return whether `more` lists series or instances that the stored study lacks."""
    stored_uids = _uids(stored)
    return not _uids(more) <= stored_uids


def subject_of(study: Mapping[str, Any]) -> str:
    """Return the reference to the study's patient, or an empty string."""
    subject = study.get("subject")
    return str(subject.get("reference") or "") if isinstance(subject, dict) else ""


def subject_at_server(study: Mapping[str, Any], entries: Sequence[Any], response: bytes) -> str:
    """Return the server's location for the study's patient, taken from the response to a Bundle
    of `entries`.
    """
    subject = subject_of(study)
    try:
        results = objects_in(read_json(response), "entry")
    except UnreadableResourceError:
        return subject
    for entry, result in zip(entries, results if len(results) == len(entries) else (), strict=False):
        if isinstance(entry, dict) and entry.get("fullUrl") == subject:
            outcome = result.get("response")
            return str(outcome.get("location") or "") if isinstance(outcome, dict) else ""
    return subject


def belongs_to_other_patient(stored_study: Mapping[str, Any], subject: str) -> bool:
    """Return whether a stored study is known to belong to a different patient than the reference `subject`.

    Modalities reuse a Study Instance UID when the wrong worklist entry stays selected.
    """
    stored, incoming = _PATIENT.search(subject_of(stored_study)), _PATIENT.search(subject)
    return stored is not None and incoming is not None and stored[1] != incoming[1]


def _uids(study: Mapping[str, Any]) -> set[tuple[str, str]]:
    return {
        (_key(series), key)
        for series in objects_in(study, "series")
        for key in ("", *map(_key, objects_in(series, "instance")))
    }


def _key(item: Mapping[str, Any]) -> str:
    return str(item.get("uid") or item)


def _count(item: Mapping[str, Any], name: str = "numberOfInstances") -> int:
    count = item.get(name)
    return count if isinstance(count, int) else 0
