"""Reads the subjects of a resource or Bundle. See `core/documents/document_subjects.py`.

A server overwrites a resource whatever its patient is. Each written resource is therefore a subject with
only a number of its own, and patients are mentioned separately.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias
from urllib.parse import parse_qs, unquote

from gateway.core.documents.clinical_identity import Identifier, PatientIdentity
from gateway.core.documents.document_subjects import Subject, SubjectType
from gateway.pipeline.translate.documents.json_document import JsonDocuments

_Object: TypeAlias = Mapping[str, Any]
_XML_START: Final = re.compile(rb"[\s\0\xef\xbb\xbf\xfe\xff]*<")  # after any byte order mark
_PATIENT_ELEMENTS: Final = ("subject", "patient", "beneficiary", "for")


def read_subjects(data: bytes) -> Sequence[Subject]:
    """Return the subjects of a document in JSON or XML. Raises ValueError if it is not a resource."""
    root = _parse(data)
    if not (type_ := _text(root, "resourceType")):
        raise ValueError("found no resourceType, expected a FHIR resource")
    entries = _objects(root, "entry") if type_ == "Bundle" else []
    keys = [key for entry in entries for key in _entry_keys(entry)]
    if type_ != "Bundle" or _text(root, "type") == "document":
        keys += [_address(root), _business_key(root)]
    resources = [root, *(resource for entry in entries for resource in _objects(entry, "resource"))]
    resources += [inner for resource in resources for inner in _objects(resource, "contained")]
    numbers = dict.fromkeys(
        number.value for resource in resources for number in _identifiers(resource) if _references(resource)
    )
    patients = dict.fromkeys(patient for resource in resources for patient in _patients(resource))
    return [
        *(Subject(SubjectType.REPORT, item=key) for key in dict.fromkeys(keys) if key),
        *(Subject(SubjectType.MENTION, patient) for patient in patients if patient != PatientIdentity()),
        *([Subject(SubjectType.MENTION, other_numbers=tuple(numbers))] if numbers else ()),
    ]


def _parse(data: bytes) -> _Object:
    if not _XML_START.match(data):
        root: _Object = JsonDocuments().look(data).root
        return root
    from drivers.fhir.definitions.definitions import standard_definitions  # large, and needed only for XML
    from drivers.fhir.xml.reading import read_xml

    try:
        return read_xml(data, standard_definitions()).resource
    except ValueError:  # its message may quote the document
        raise ValueError("found malformed XML, expected a FHIR resource") from None


def _entry_keys(entry: _Object) -> Iterator[str]:
    """Yield the keys of what an entry overwrites or corrects."""
    request = next(iter(_objects(entry, "request")), {})
    is_update = _text(request, "method") in {"PUT", "PATCH", "DELETE"}
    if is_update:
        path, mark, query = _text(request, "url").partition("?")
        yield "/".join(path.split("/")[-1 if mark else -2 :]) + mark + unquote(query)
    for resource in _objects(entry, "resource"):
        # Unless they are updated, patients, visits and staff only accompany the clinical resources.
        is_clinical = _references(resource) and _text(resource, "resourceType") != "Encounter"
        if is_update or (is_clinical and "ifNoneExist" not in request):
            yield _business_key(resource)


def _address(resource: _Object) -> str:
    return f"{_text(resource, 'resourceType')}/{id_}" if (id_ := _text(resource, "id")) else ""


def _business_key(resource: _Object) -> str:
    """Return the URL of a conditional update by the first identifier that has a system, if there is one."""
    for identifier in _objects(resource, "identifier"):
        if (system := _text(identifier, "system")) and (value := _text(identifier, "value")):
            return f"{_text(resource, 'resourceType')}?identifier={system}|{value}"
    return ""


def _references(resource: _Object) -> list[_Object]:
    """Return the references that may name the patient of a resource."""
    actors = [actor for member in _objects(resource, "participant") for actor in _objects(member, "actor")]
    return [
        *(reference for name in _PATIENT_ELEMENTS for reference in _objects(resource, name)),
        *(actor for actor in actors if _target_type(actor) == "Patient"),
    ]


def _target_type(reference: _Object) -> str:
    """Return the resource type that a reference states, or an empty string."""
    path, mark, _ = _text(reference, "reference").partition("/_history/")[0].partition("?")
    return _text(reference, "type") or ["", *path.split("/")][-1 if mark else -2]


def _patients(resource: _Object) -> Iterator[PatientIdentity]:
    if _text(resource, "resourceType") == "Patient":
        names = tuple(text for name in _objects(resource, "name") for text in _names(name) if text)
        yield PatientIdentity((*_identifiers(resource), *_logical_id(_text(resource, "id"))), names)
    for reference in _references(resource):
        if _target_type(reference) not in {"", "Patient"}:
            continue
        path, _, query = _text(reference, "reference").partition("?")
        tokens = (token.rpartition("|") for token in parse_qs(query).get("identifier", ()))
        numbers = (
            *_identifiers(reference),
            *(_identifier(value, system) for system, _, value in tokens if value),
            *_logical_id(path.partition("Patient/")[2].partition("/")[0]),
        )
        yield PatientIdentity(numbers, (display,) if (display := _text(reference, "display")) else ())


def _names(name: _Object) -> tuple[str, str]:
    given = name.get("given")
    parts = [name.get("family"), *(given if isinstance(given, list) else [given])]
    return " ".join(part for part in parts if isinstance(part, str)), _text(name, "text")


def _logical_id(id_: str) -> tuple[Identifier, ...]:
    """Return a server's id of a patient, with an authority that no business identifier has."""
    return (Identifier(id_, "Patient.id", "Patient.id"),) if id_ else ()


def _identifiers(holder: _Object) -> list[Identifier]:
    return [
        _identifier(value, _text(identifier, "system"))
        for identifier in _objects(holder, "identifier")
        if (value := _text(identifier, "value"))
    ]


def _identifier(value: str, system: str) -> Identifier:
    return Identifier(value, authority_id=system.removeprefix("urn:oid:"))


def _objects(holder: _Object, name: str) -> list[_Object]:
    value = holder.get(name)
    return [item for item in (value if isinstance(value, list) else [value]) if isinstance(item, Mapping)]


def _text(holder: _Object, name: str) -> str:
    return value if isinstance(value := holder.get(name), str) else ""
