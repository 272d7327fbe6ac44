"""The attributes that queries can match, by level, and their conditions in SQL (PS3.4, C.2.2.2)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

PATIENT_ID, ISSUER = "PatientID", "IssuerOfPatientID"
STUDY_UID, SERIES_UID, INSTANCE_UID = "StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID"
UNIQUE_KEYS: Final = {"PATIENT": PATIENT_ID, "STUDY": STUDY_UID, "SERIES": SERIES_UID, "IMAGE": INSTANCE_UID}
"""The attribute that identifies an entity at each query level, from the top (PS3.4, C.6)."""

OF_STUDY: Final = (
    PATIENT_ID, ISSUER, "PatientName", "PatientBirthDate", "PatientSex",
    STUDY_UID, "StudyID", "StudyDate", "StudyTime", "AccessionNumber", "StudyDescription",
    "ReferringPhysicianName",
)  # fmt: skip
SERIES_DETAILS: Final = ("SeriesDate", "SeriesTime", "ProtocolName", "StationName", "InstitutionName")
"""The attributes that releases up to 0.6.0 have recorded neither in the journal nor in the index."""
OF_SERIES: Final = (
    SERIES_UID, "SeriesNumber", "SeriesDescription", "Modality", "BodyPartExamined", *SERIES_DETAILS,
)  # fmt: skip
OF_IMAGE: Final = (INSTANCE_UID, "SOPClassUID", "InstanceNumber", "TransferSyntaxUID")
INDEXED: Final = (*OF_STUDY, *OF_SERIES, *OF_IMAGE)
"""The attributes that are indexed for each object."""
LISTED_WITH_STUDY: Final = (*OF_STUDY, "InstitutionName")  # as viewers do, although each series has its own
STUDY_LISTS: Final = {"ModalitiesInStudy": "Modality", "SOPClassesInStudy": "SOPClassUID"}
"""The attributes of a study that list the values of another attribute in all its objects."""
KEYS: Final = (*INDEXED, *STUDY_LISTS)
"""The attributes that a query can match."""

_NAMES: Final = ("PatientName", "ReferringPhysicianName")  # matched case-insensitively
_DATES: Final = ("PatientBirthDate", "StudyDate", "SeriesDate")
_TIMES: Final = ("StudyTime", "SeriesTime")
_NUMBERS: Final = ("SeriesNumber", "InstanceNumber")
_INTEGER: Final = re.compile(r" *[+-]?[0-9]+ *")
_RANGE: Final = re.compile(r"(\d{0,14}(?:\.\d+)?)(?:-(\d{0,14}(?:\.\d+)?))?")


class Condition(NamedTuple):
    """A test of one object. Only known column names become SQL text; values are always parameters."""

    sql: str
    parameters: tuple[str, ...]


def all_of(conditions: Iterable[Condition]) -> Condition:
    """Return the conjunction of conditions, which is true if there are none."""
    terms = [Condition("1", ()), *conditions]
    parameters = tuple(parameter for term in terms for parameter in term.parameters)
    return Condition(" AND ".join(f"({term.sql})" for term in terms), parameters)


def is_universal(text: str) -> bool:
    """Return whether a key's value matches everything."""
    return not text.strip("*")


def conditions_of(keys: Mapping[str, str]) -> dict[str, Condition]:
    """Return the condition of each key that restricts the matches."""
    return {name: _condition(name, text) for name, text in keys.items() if not is_universal(text)}


def listed_values(text: str) -> list[str]:
    """Return the values of a key that may have several."""
    return [item.strip() for item in text.split("\\")]


def _condition(name: str, text: str) -> Condition:
    assert name in KEYS
    attribute = STUDY_LISTS.get(name, name)
    column, several = f'"{attribute}"', tuple(listed_values(text))
    if attribute.endswith("UID"):
        return Condition(f"{column} IN ({', '.join('?' * len(several))})", several)
    if name in STUDY_LISTS:
        return Condition(" OR ".join([f"{column} GLOB ?"] * len(several)), tuple(map(_glob, several)))
    separator = "." if name in _DATES else ":"  # of the old forms 2026.01.11 and 10:15
    if name in _DATES + _TIMES and (period := _RANGE.fullmatch(text.replace(separator, ""))):
        first, last = period.groups(default=period[1])
        value = f"REPLACE({column}, '{separator}', '')"
        if name in _TIMES:  # 1015 is 101500.000000
            value = f"{value} || SUBSTR('000000.000000', LENGTH({value}) + 1)"
        # `~` sorts after digits, so that 2359 covers that whole minute
        return Condition(f"{column} <> '' AND {value} BETWEEN ? AND ?", (first, f"{last}~"))
    if name in _NUMBERS and _INTEGER.fullmatch(text):
        return Condition(f"{column} GLOB '*[0-9]' AND CAST({column} AS REAL) = CAST(? AS REAL)", (text,))
    if name in _NAMES:
        return Condition(f"is_name_match(?, {column})", (text,))
    if "*" in text or "?" in text:
        return Condition(f"{column} GLOB ?", (_glob(text),))
    return Condition(f"{column} = ?", (text,))


def _glob(text: str) -> str:
    """Convert a DICOM wildcard pattern to GLOB. `*` and `?` are the same, but brackets must be escaped."""
    return text.replace("[", "[[]")
