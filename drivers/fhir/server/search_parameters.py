"""The R4 search parameters that the server supports, and the elements that they index.

Each resource becomes index rows of (parameter, system, value, low, high). Times are in nanoseconds since
1970, and quantities in millionths.
"""

from __future__ import annotations

import calendar
import enum
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final, NamedTuple

from drivers.fhir.patient_types import PATIENT_TYPES
from gateway.core.clock import NS_PER_S


class Kind(enum.StrEnum):
    """The type of a search parameter, named as in the standard."""

    TOKEN = enum.auto()
    STRING = enum.auto()
    DATE = enum.auto()
    REFERENCE = enum.auto()
    QUANTITY = enum.auto()
    URI = enum.auto()


OPEN_START: Final = -(1 << 63)  # the limits of the index; some systems write 9999-12-31 for "no end"
OPEN_END: Final = (1 << 63) - 1
MILLION: Final = 1_000_000
QUANTITY_MAX: Final = 10**12
TEXT_MAX: Final = 400  # characters of a string that are compared


class Parameter(NamedTuple):
    """A search parameter.

    `paths` locates its values; `target` is a reference's only target type, or empty for several.
    """

    kind: Kind
    paths: tuple[str, ...]
    target: str = ""


class Row(NamedTuple):
    """An index row: one value of one parameter of one resource."""

    name: str
    system: str
    value: str
    low: int = 0
    high: int = 0


def _token(*paths: str) -> Parameter:
    return Parameter(Kind.TOKEN, paths)


def _string(*paths: str) -> Parameter:
    return Parameter(Kind.STRING, paths)


def _date(*paths: str) -> Parameter:
    return Parameter(Kind.DATE, paths)


def _reference(path: str, target: str = "") -> Parameter:
    return Parameter(Kind.REFERENCE, (path,), target)


def _of_patient(name: str) -> dict[str, Parameter]:
    """Return the common parameters of a patient's resource type, with those for its patient and its visit."""
    type_, parameters = PATIENT_TYPES[name], dict(COMMON)
    if type_.patient == "subject":
        parameters["subject"] = _reference("subject")
    parameters["patient"] = _reference(type_.patient, "Patient")
    if type_.visit and name != "Immunization":  # R4 defines no such parameter for it
        parameters["encounter"] = _reference(type_.visit, "Encounter")
    return parameters


_SPECIMEN: Final = _reference("specimen", "Specimen")
_NAME: Final = ("name.text", "name.family", "name.given", "name.prefix", "name.suffix")
_LINES: Final = ("text", "line", "city", "district", "state", "postalCode", "country")
_ADDRESS: Final = tuple(f"address.{part}" for part in _LINES)
COMMON: Final[Mapping[str, Parameter]] = {
    "identifier": _token("identifier"),
    "_tag": _token("meta.tag"),
    "_profile": Parameter(Kind.URI, ("meta.profile",)),
}
PARAMETERS: Final[Mapping[str, Mapping[str, Parameter]]] = {
    "AllergyIntolerance": {
        **_of_patient("AllergyIntolerance"),
        "clinical-status": _token("clinicalStatus"),
        "verification-status": _token("verificationStatus"),
        "category": _token("category"),
        "code": _token("code"),
        "criticality": _token("criticality"),
        "type": _token("type"),
        "date": _date("recordedDate"),
    },
    "Appointment": {
        **_of_patient("Appointment"),
        "status": _token("status"),
        "date": _date("start"),
        "service-type": _token("serviceType"),
        "appointment-type": _token("appointmentType"),
    },
    "Condition": {
        **_of_patient("Condition"),
        "clinical-status": _token("clinicalStatus"),
        "verification-status": _token("verificationStatus"),
        "category": _token("category"),
        "code": _token("code"),
        "onset-date": _date("onsetDateTime", "onsetPeriod"),
        "recorded-date": _date("recordedDate"),
    },
    "Coverage": {
        **_of_patient("Coverage"),
        "status": _token("status"),
        "type": _token("type"),
        "beneficiary": _reference("beneficiary", "Patient"),
        "payor": _reference("payor"),
    },
    "Device": {
        **COMMON,
        "status": _token("status"),
        "type": _token("type"),
        "device-name": _string("deviceName.name", "type.text", "type.coding.display"),
        "manufacturer": _string("manufacturer"),
        "model": _string("modelNumber"),
        "patient": _reference("patient", "Patient"),
        "location": _reference("location", "Location"),
        "organization": _reference("owner", "Organization"),
    },
    "DiagnosticReport": {
        **_of_patient("DiagnosticReport"),
        "status": _token("status"),
        "category": _token("category"),
        "code": _token("code"),
        "date": _date("effectiveDateTime", "effectivePeriod"),
        "issued": _date("issued"),
        "result": _reference("result", "Observation"),
        "based-on": _reference("basedOn"),
        "performer": _reference("performer"),
        "specimen": _SPECIMEN,
        "conclusion": _token("conclusionCode"),
    },
    "DocumentReference": {
        **_of_patient("DocumentReference"),
        "identifier": _token("identifier", "masterIdentifier"),
        "status": _token("status"),
        "category": _token("category"),
        "type": _token("type"),
        "date": _date("date"),
        "period": _date("context.period"),
    },
    "Encounter": {
        **_of_patient("Encounter"),
        "status": _token("status"),
        "class": _token("class"),
        "type": _token("type"),
        "date": _date("period"),
        "location": _reference("location.location", "Location"),
        "participant": _reference("participant.individual"),
        "reason-code": _token("reasonCode"),
        "service-provider": _reference("serviceProvider", "Organization"),
    },
    "ImagingStudy": {
        **_of_patient("ImagingStudy"),
        "status": _token("status"),
        "started": _date("started"),
        "modality": _token("modality", "series.modality"),
        "series": _token("series.uid"),
        "instance": _token("series.instance.uid"),
        "dicom-class": _token("series.instance.sopClass"),
        "bodysite": _token("series.bodySite"),
        "basedon": _reference("basedOn"),
    },
    "Immunization": {
        **_of_patient("Immunization"),
        "status": _token("status"),
        "vaccine-code": _token("vaccineCode"),
        "date": _date("occurrenceDateTime"),
        "lot-number": _string("lotNumber"),
    },
    "Location": {
        **COMMON,
        "name": _string("name"),
        "partof": _reference("partOf", "Location"),
    },
    "Observation": {
        **_of_patient("Observation"),
        "status": _token("status"),
        "category": _token("category"),
        "code": _token("code"),
        "date": _date("effectiveDateTime", "effectivePeriod", "effectiveInstant"),
        "device": _reference("device"),
        "value-quantity": Parameter(Kind.QUANTITY, ("valueQuantity",)),
        "value-concept": _token("valueCodeableConcept"),
        "value-string": _string("valueString", "valueCodeableConcept.text"),
        "data-absent-reason": _token("dataAbsentReason"),
        "component-code": _token("component.code"),
        "component-value-quantity": Parameter(Kind.QUANTITY, ("component.valueQuantity",)),
        "combo-code": _token("code", "component.code"),
        "based-on": _reference("basedOn"),
        "performer": _reference("performer"),
        "specimen": _SPECIMEN,
    },
    "Patient": {
        **COMMON,
        "active": _token("active"),
        "gender": _token("gender"),
        "birthdate": _date("birthDate"),
        "death-date": _date("deceasedDateTime"),
        "name": _string(*_NAME),
        "family": _string("name.family"),
        "given": _string("name.given"),
        "address": _string(*_ADDRESS),
        "address-city": _string("address.city"),
        "address-postalcode": _string("address.postalCode"),
        "telecom": _token("telecom"),
        "general-practitioner": _reference("generalPractitioner"),
        "organization": _reference("managingOrganization", "Organization"),
    },
    "Procedure": {
        **_of_patient("Procedure"),
        "status": _token("status"),
        "category": _token("category"),
        "code": _token("code"),
        "date": _date("performedDateTime", "performedPeriod"),
    },
    "ServiceRequest": {
        **_of_patient("ServiceRequest"),
        "status": _token("status"),
        "intent": _token("intent"),
        "priority": _token("priority"),
        "category": _token("category"),
        "code": _token("code"),
        "requisition": _token("requisition"),
        "authored": _date("authoredOn"),
        "occurrence": _date("occurrenceDateTime", "occurrencePeriod"),
        "based-on": _reference("basedOn"),
        "requester": _reference("requester"),
        "performer": _reference("performer"),
        "specimen": _SPECIMEN,
    },
    "Specimen": {
        **_of_patient("Specimen"),
        "status": _token("status"),
        "type": _token("type"),
        "accession": _token("accessionIdentifier"),
        "collected": _date("collection.collectedDateTime", "collection.collectedPeriod"),
        "container": _token("container.type"),
        "parent": _reference("parent", "Specimen"),
    },
}
"""The search parameters of each resource type. The server stores only the types listed here."""


def index_rows(resource: Mapping[str, Any]) -> Iterator[Row]:
    """Yield the index rows of a resource of a supported type."""
    for name, parameter in PARAMETERS[resource["resourceType"]].items():
        for path in parameter.paths:
            for value in _values(resource, path.split(".")):
                yield from _ROWS[parameter.kind](name, value)


def _values(value: Any, steps: Sequence[str]) -> Iterator[Any]:
    if isinstance(value, list):
        for item in value:
            yield from _values(item, steps)
    elif not steps:
        if value is not None:
            yield value
    elif isinstance(value, dict) and steps[0] in value:
        yield from _values(value[steps[0]], steps[1:])


def _token_rows(name: str, value: Any) -> Iterator[Row]:
    """Yield the rows for a code, boolean, Coding, CodeableConcept or Identifier."""
    if isinstance(value, bool):
        yield Row(name, "", "true" if value else "false")
    elif isinstance(value, str):
        yield Row(name, "", value)
    elif isinstance(value, dict):
        if isinstance(value.get("coding"), list):
            for coding in value["coding"]:
                yield from _token_rows(name, coding)
            return
        code = value.get("code", value.get("value"))
        if isinstance(code, str):
            yield Row(name, str(value.get("system", "")), code)


def _string_rows(name: str, value: Any) -> Iterator[Row]:
    """Yield the row for a string. Its `system` column holds the original text, for :exact."""
    if isinstance(value, str):
        yield Row(name, value[:TEXT_MAX], normalize_text(value))


def normalize_text(text: str) -> str:
    """Normalise a string for comparison by removing case and accents."""
    unaccented = "".join(
        char for char in unicodedata.normalize("NFKD", text) if not unicodedata.combining(char)
    )
    return unaccented.casefold()[:TEXT_MAX]


def _uri_rows(name: str, value: Any) -> Iterator[Row]:
    if isinstance(value, str):
        yield Row(name, "", value)


def _reference_rows(name: str, value: Any) -> Iterator[Row]:
    """Yield the rows for a Reference: `Patient/1` as type and id, an external URL unchanged, and an
    identifier separately.
    """
    if not isinstance(value, dict):
        return
    reference = value.get("reference")
    if isinstance(reference, str):
        type_, slash, id_ = reference.partition("/")
        yield Row(name, type_, id_) if slash and ":" not in type_ else Row(name, "", reference)
    identifier = value.get("identifier")
    if isinstance(identifier, dict):
        yield from _token_rows(f"{name}:identifier", identifier)


def _quantity_rows(name: str, value: Any) -> Iterator[Row]:
    """Yield the rows for a Quantity: one for its unit code, and one for its human-readable unit."""
    number: Any = value.get("value") if isinstance(value, dict) else None
    is_number = isinstance(number, int | Decimal) and not isinstance(number, bool)
    if is_number and -QUANTITY_MAX < number < QUANTITY_MAX:  # `abs` overflows for a Decimal such as 1e9999999
        low = int(number * MILLION)
        for unit in dict.fromkeys(str(value.get(key) or "") for key in ("code", "unit")):
            yield Row(name, str(value.get("system", "")), unit, low, low + 1)


def _date_rows(name: str, value: Any) -> Iterator[Row]:
    if isinstance(value, str):
        range_ = time_range(value)
        if range_ is not None:
            yield Row(name, "", "", *range_)
    elif isinstance(value, dict):  # a Period
        start, end = (time_range(str(value.get(key, ""))) for key in ("start", "end"))
        if start is not None or end is not None:
            yield Row(name, "", "", start[0] if start else OPEN_START, end[1] if end else OPEN_END)


_ROWS: Final = {
    Kind.TOKEN: _token_rows,
    Kind.STRING: _string_rows,
    Kind.DATE: _date_rows,
    Kind.REFERENCE: _reference_rows,
    Kind.QUANTITY: _quantity_rows,
    Kind.URI: _uri_rows,
}

_TIME: Final = re.compile(
    r"(\d{4})(?:-(\d\d)(?:-(\d\d)(?:T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,9})\d*)?)?(Z|[+-]\d\d:\d\d)?)?)?)?",
    re.ASCII,
)
_DAY_NS: Final = 86_400 * NS_PER_S


def time_range(text: str) -> tuple[int, int] | None:
    """Return the half-open range in ns that a date or time covers, or None if it is invalid.

    The default zone is UTC.
    """
    match = _TIME.fullmatch(text)
    if match is None:
        return None
    year, month, day, hour, minute, second, fraction, zone = match.groups()
    try:
        start = datetime(
            int(year), int(month or 1), int(day or 1), int(hour or 0), int(minute or 0),
            min(int(second or 0), 59), tzinfo=UTC,
        )  # fmt: skip
    except ValueError:
        return None
    low = calendar.timegm(start.timetuple()) * NS_PER_S + int((fraction or "").ljust(9, "0"))
    if zone and zone != "Z":
        hours, minutes = int(zone[1:3]), int(zone[4:6])
        shift_ns = (hours * 60 + minutes) * 60 * NS_PER_S
        low += shift_ns if zone[0] == "-" else -shift_ns
    if hour is not None:
        width = 60 * NS_PER_S if second is None else 10 ** (9 - len(fraction or ""))
    elif day is not None:
        width = _DAY_NS
    elif month is not None:
        width = calendar.monthrange(int(year), int(month))[1] * _DAY_NS
    else:
        width = (366 if calendar.isleap(int(year)) else 365) * _DAY_NS
    return max(OPEN_START, min(low, OPEN_END - 1)), max(OPEN_START + 1, min(low + width, OPEN_END))
