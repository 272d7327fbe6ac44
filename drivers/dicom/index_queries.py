"""Finds patients, studies, series and objects in the query index (PS3.4, annex C).

Each object repeats the attributes of its series, study and patient, and the copies often disagree. The rules:

1. A study or series has every value that one of its objects has. It matches with all of its objects.
2. An object without a patient ID or issuer has that of its study, if the study has only one.
3. If a study names several patients, these rules apply to the objects of each patient separately.
4. Studies without a patient ID belong to different patients.
5. So do studies with one ID and no issuer whose names or dates of birth differ: sites count independently.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Final, NamedTuple, TypeAlias

from drivers.dicom.matching import (
    INDEXED,
    INSTANCE_UID,
    ISSUER,
    LISTED_WITH_STUDY,
    OF_IMAGE,
    OF_SERIES,
    OF_STUDY,
    PATIENT_ID,
    SERIES_DETAILS,
    SERIES_UID,
    STUDY_LISTS,
    STUDY_UID,
    UNIQUE_KEYS,
    Condition,
    all_of,
    conditions_of,
    is_universal,
    listed_values,
)
from drivers.dicom.missing_objects import MissingObjects
from drivers.dicom.wire.names import comparable_name

MIXED_STUDY: Final = "the objects of a study have different patient IDs"  # fits into an ErrorComment
SEVERAL_ISSUERS: Final = "the patient ID has several issuers: name one, or a study"
PARTLY_ISSUED: Final = "the patient ID occurs with and without an issuer: name a study"
SEVERAL_PEOPLE: Final = "the patient ID has several names or dates of birth: name a study"
OTHER_PATIENT: Final = "the stored objects have another patient ID or issuer"
INCOMPLETE: Final = "some accepted objects have been deleted or are unreadable"
PATIENT_COUNTS: Final = tuple(f"NumberOfPatientRelated{unit}" for unit in ("Studies", "Series", "Instances"))
_DETAILS: Final = ", ".join(f"IFNULL({name}, '') AS {name}" for name in SERIES_DETAILS)
_JOINED: Final = "objects LEFT JOIN details USING (epoch, number)"
_OBJECTS: Final = f"(SELECT objects.rowid AS arrival, objects.*, {_DETAILS} FROM {_JOINED})"  # noqa: S608
_SHARED: Final = (*OF_STUDY, *OF_SERIES, "SOPClassUID")  # usually equal in all objects of a series
_IDENTIFIERS: Final = (PATIENT_ID, ISSUER)
_PATIENT: Final = ", ".join(_IDENTIFIERS)

Entry: TypeAlias = Mapping[str, str]
"""The attributes of a match and of the levels above it, with their counts, by keyword."""
_Patient: TypeAlias = tuple[str, str]  # ID and issuer


class Location(NamedTuple):
    """A stored object."""

    document: str
    sop_class: str
    syntax: str
    study: str
    series: str
    instance: str


class Selection(NamedTuple):
    """The objects that a retrieval names."""

    objects: Sequence[Location]
    withheld: Sequence[Location]  # have the requested UIDs, but are not of the requested patient
    missing: int  # the number of objects that were accepted, but cannot be sent
    refusal: str  # why nothing may be sent, or empty


class _Person(NamedTuple):
    """An entity of the patient level."""

    patient: _Patient
    studies: frozenset[str]  # empty if the ID and issuer are enough


class _Variant(NamedTuple):
    """Those objects of a study that agree in the attributes of `_SHARED`."""

    stored: Mapping[str, str]
    usable: Mapping[str, str]  # the values that meet their condition or, without one, are not empty
    objects: int
    first_match: int | None  # the row of the first object that meets the conditions on images

    @property
    def patient(self) -> _Patient:
        return self.stored[PATIENT_ID], self.stored[ISSUER]


class IndexQueries:
    """Reads the query index. All methods block. Keys are those of `matching.KEYS`."""

    def __init__(self, database: sqlite3.Connection, missing: MissingObjects) -> None:
        self._database: Final = database
        self._missing: Final = missing

    def find(self, level: str, keys: Mapping[str, str]) -> Iterator[Entry]:
        """Yield one entry for each matching entity at a query level, by the arrival of its study."""
        conditions, details_of = conditions_of(keys), cache(self._contradicting_details)
        seen: set[Hashable] = set()
        for study in self._candidate_studies(conditions):
            if level != "PATIENT":
                seen.clear()
            for entry in self._matches_in(study, level, conditions):
                entity = (
                    _person_of(*patient_key(entry), details_of)
                    if level == "PATIENT"
                    else entry[UNIQUE_KEYS[level]]
                )
                if entity not in seen:
                    seen.add(entity)
                    yield entry

    def patient_counts(self, patient_id: str, issuer: str, study: str) -> Entry:
        """Return the attributes of `PATIENT_COUNTS` for a `patient_key`."""
        person = _person_of(patient_id, issuer, study, self._contradicting_details)
        scope = _studies_of(patient_id) if patient_id else _in_study(study)
        objects = [
            location
            for location, patient in self._owned_objects(scope)
            if patient == person.patient and (not person.studies or location.study in person.studies)
        ]
        studies, series = {item.study for item in objects}, {(item.study, item.series) for item in objects}
        counts = len(studies), len(series), len(objects)
        return dict(zip(PATIENT_COUNTS, map(str, counts), strict=True))

    def select(self, level: str, keys: Mapping[str, str]) -> Selection:
        """Return the objects of a retrieval, oldest first.

        Only the issuer and the unique keys of `level` and above count, literally (PS3.4, C.4.2.1.4.1).
        """
        patient_id, issuer = ("" if is_universal(keys.get(name, "")) else keys[name] for name in _IDENTIFIERS)
        if level == "PATIENT":
            return self._select_patient(patient_id, issuer)
        names = list(UNIQUE_KEYS.values())[1 : list(UNIQUE_KEYS).index(level) + 1]
        uids = {name: keys[name] for name in names if not is_universal(keys.get(name, ""))}
        read = self._owned_objects if patient_id or issuer else self._objects
        found, patients = (
            list(read(all_of(conditions_of(uids).values()))),
            defaultdict[str, set[_Patient]](set),
        )
        for location, patient in found:
            patients[location.study].add(patient)
        meant = {study: _meant((patient_id, issuer), named) for study, named in patients.items()}
        objects = [location for location, patient in found if patient in meant[location.study]]
        withheld = [location for location, patient in found if patient not in meant[location.study]]
        missing = self._missing.count(
            {name: listed_values(text) for name, text in uids.items()},
            stored=(location.instance for location, _ in found),
        )
        refusal = MIXED_STUDY if any(map(_are_several, meant.values())) else ""
        return Selection(objects, withheld, missing, OTHER_PATIENT if found and not objects else refusal)

    def mixes_patients(self, study: str) -> bool:
        """Return whether the objects of a study have different patient IDs or issuers."""
        return _are_several(self._patients_in(study))

    def _select_patient(self, patient_id: str, issuer: str) -> Selection:
        found = list(self._owned_objects(_studies_of(patient_id)))
        issuers = {patient[1] for _, patient in found if patient[0] == patient_id}
        if issuer and issuers and issuer not in issuers:
            return Selection((), (), 0, OTHER_PATIENT)
        if not issuer and len(issuers) > 1:
            return Selection((), (), 0, PARTLY_ISSUED if _only_value(issuers) else SEVERAL_ISSUERS)
        issuer = issuer or _only_value(issuers)
        if not issuer and self._contradicting_details(patient_id):
            return Selection((), (), 0, SEVERAL_PEOPLE)
        objects = [location for location, patient in found if patient == (patient_id, issuer)]
        studies, stored = {item.study for item in objects}, (item.instance for item, _ in found)
        missing = self._missing.count_of_patient(patient_id, issuer, studies=studies, stored=stored)
        return Selection(objects, (), missing, "")

    def _contradicting_details(self, patient_id: str) -> Mapping[str, set[str]]:
        """Return the names and dates of birth of each study of an ID without an issuer, unless all agree."""
        where = Condition(f"{PATIENT_ID} = ? AND {ISSUER} = ''", (patient_id,))
        rows = self._rows(f"DISTINCT {STUDY_UID}, PatientName, REPLACE(PatientBirthDate, '.', '')", where)
        people = [(study, (comparable_name(name), born)) for study, name, born in rows]
        details = defaultdict[str, set[str]](set)
        for study, person in people if _are_several([person for _, person in people]) else ():
            details[study].update(filter(None, person))
        return dict(details)

    def _rows(self, columns: Condition | str, where: Condition, rest: str = "") -> sqlite3.Cursor:
        sql, parameters = (columns, ()) if isinstance(columns, str) else columns
        query = f"SELECT {sql} FROM {_OBJECTS} WHERE {where.sql} {rest}"  # noqa: S608 - see `Condition`
        return self._database.execute(query, (*parameters, *where.parameters))

    # Retrievals

    def _objects(self, where: Condition) -> Iterator[tuple[Location, _Patient]]:
        uids = f"SOPClassUID, TransferSyntaxUID, {STUDY_UID}, {SERIES_UID}, {INSTANCE_UID}"
        for row in self._rows(f"{_PATIENT}, epoch || '/' || number, {uids}", where, "ORDER BY arrival"):
            yield Location(*row[2:]), row[:2]

    def _owned_objects(self, where: Condition) -> Iterator[tuple[Location, _Patient]]:
        """Like `_objects`, but complete the patients from their studies."""
        owners = cache(lambda study: _owners(study, self._patients_in(study)))
        for location, patient in self._objects(where):
            yield location, owners(location.study).get(patient, patient)

    def _patients_in(self, study: str) -> list[_Patient]:
        return self._rows(f"DISTINCT {_PATIENT}", _in_study(study)).fetchall()

    # Queries

    def _candidate_studies(self, conditions: Mapping[str, Condition]) -> list[str]:
        """Return a superset of the matching studies. With a unique key, it needs no scan of the table."""
        unique = [conditions[name] for name in UNIQUE_KEYS.values() if name in conditions][-1:]
        where = all_of(unique or map(_in_any_object, conditions.values()))
        return [study for (study,) in self._rows(STUDY_UID, where, "GROUP BY 1 ORDER BY MIN(arrival)")]

    def _matches_in(self, study: str, level: str, conditions: Mapping[str, Condition]) -> Iterator[Entry]:
        """Yield an entry for each matching series of a study or, at the image level, each matching object.

        An entry has its own values where they are usable, and otherwise those of the levels above.
        """
        on_images = all_of(conditions[name] for name in OF_IMAGE if name in conditions)
        variants = self._variants(study, conditions, on_images)
        totals = dict.fromkeys(INDEXED, "") | _study_totals(variants)
        by_variant: dict[tuple[str, ...], Entry] = {}
        for part, series in _matching_series(study, variants, conditions.keys()):
            count = {"NumberOfSeriesRelatedInstances": str(sum(variant.objects for variant in series))}
            entry = totals | count | _merge(series, OF_SERIES)
            if level in {"PATIENT", "STUDY"}:
                entry |= part
            else:
                entry |= {name: part[name] for name in OF_STUDY if name in part} | _merge(series, OF_STUDY)
            if level == "IMAGE":
                by_variant |= {(*item.stored.values(),): entry | _merge([item], _SHARED) for item in series}
            else:  # some viewers also request the attributes of an image
                first = min(variant.first_match for variant in series if variant.first_match)
                for row in self._rows(
                    ", ".join(OF_IMAGE), Condition("arrival = ?", (str(first),))
                ).fetchall():
                    yield entry | dict(zip(OF_IMAGE, row, strict=True))
        if by_variant:
            where = all_of([_in_study(study), on_images])
            for row in self._rows(", ".join((*_SHARED, *OF_IMAGE)), where, "ORDER BY arrival"):
                if match := by_variant.get(row[: len(_SHARED)]):
                    yield {**match, **dict(zip(OF_IMAGE, row[len(_SHARED) :], strict=True))}

    def _variants(
        self, study: str, conditions: Mapping[str, Condition], on_images: Condition
    ) -> list[_Variant]:
        """Return the variants of a study, oldest first."""
        tested = {name: test for name, test in conditions.items() if name not in OF_IMAGE}
        shared, tests = ", ".join(_SHARED), "".join(f", {test.sql}" for test in tested.values())
        columns = Condition(
            f"COUNT(*), MIN(arrival) FILTER (WHERE {on_images.sql}), {shared}{tests}",
            all_of([on_images, *tested.values()]).parameters,
        )
        variants = []
        for objects, first_match, *values in self._rows(
            columns, _in_study(study), f"GROUP BY {shared} ORDER BY MIN(arrival)"
        ):
            stored = dict(zip(_SHARED, values, strict=False))
            is_usable = stored | dict(zip(tested, values[len(_SHARED) :], strict=True))
            usable = {name: stored[STUDY_LISTS.get(name, name)] for name in is_usable if is_usable[name]}
            variants.append(_Variant(stored, usable, objects, first_match))
        return variants


def patient_key(entry: Entry) -> tuple[str, str, str]:
    """Return what decides the patient of an entry: the ID and issuer and, unless it has both, the study."""
    return entry[PATIENT_ID], entry[ISSUER], "" if entry[PATIENT_ID] and entry[ISSUER] else entry[STUDY_UID]


def _person_of(
    patient_id: str, issuer: str, study: str, details_of: Callable[[str], Mapping[str, set[str]]]
) -> _Person:
    if not patient_id:
        return _Person(("", issuer), frozenset({study}))
    details = {} if issuer else details_of(patient_id)
    studies = frozenset(uid for uid in details if details[uid] == details.get(study))
    return _Person((patient_id, issuer), studies)


def _meant(wanted: _Patient, named: set[_Patient]) -> set[_Patient]:
    """Return the patients of a study that a request means. What no object states contradicts nothing."""
    for part, key in enumerate(wanted):
        if key and any(patient[part] for patient in named):
            named = {patient for patient in named if patient[part] == key}
    return named


def _are_several(patients: Collection[tuple[str, str]]) -> bool:
    return any(len(set(values) - {""}) > 1 for values in zip(*patients, strict=True))


def _matching_series(
    study: str, variants: Sequence[_Variant], tested: Collection[str]
) -> Iterator[tuple[Mapping[str, str], Sequence[_Variant]]]:
    """Yield the variants of each series that meets all conditions, after the attributes of its study."""

    def meets(values: Collection[str], names: Collection[str]) -> bool:
        return all(name in values for name in tested if name in names)

    if not meets(_merge(variants, STUDY_LISTS), STUDY_LISTS):
        return
    owners = _owners(study, [variant.patient for variant in variants])
    for part in _groups(variants, lambda variant: owners.get(variant.patient)):
        of_study = _merge(part, LISTED_WITH_STUDY)
        for series in _groups(part, lambda variant: variant.stored[SERIES_UID]):
            has_image = any(variant.first_match for variant in series)
            if has_image and meets(of_study, OF_STUDY) and meets(_merge(series, OF_SERIES), OF_SERIES):
                yield of_study, series


def _in_study(study: str) -> Condition:
    return Condition(f"{STUDY_UID} = ?", (study,))


def _in_any_object(test: Condition) -> Condition:
    """Return the condition that an object's study has an object that passes `test`."""
    sql = f"{STUDY_UID} IN (SELECT {STUDY_UID} FROM {_OBJECTS} WHERE {test.sql})"  # noqa: S608 - as above
    return Condition(sql, test.parameters)


def _studies_of(patient_id: str) -> Condition:
    return _in_any_object(Condition(f"{PATIENT_ID} = ?", (patient_id,)))


def _owners(study: str, named: Collection[_Patient]) -> Mapping[_Patient, _Patient]:
    """Complete the patients that the objects of a study name. Objects without a study are unrelated."""
    if not study:
        return {}
    only_id = _only_value(patient_id for patient_id, _ in named)
    issuers = defaultdict[str, set[str]](set)
    for patient_id, issuer in named:
        issuers[patient_id or only_id].add(issuer)
    return {
        (patient_id, issuer): (patient_id or only_id, issuer or _only_value(issuers[patient_id or only_id]))
        for patient_id, issuer in named
    }


def _only_value(values: Iterable[str]) -> str:
    distinct = set(values) - {""}
    return distinct.pop() if len(distinct) == 1 else ""


def _groups(
    variants: Iterable[_Variant], key: Callable[[_Variant], _Patient | str | None]
) -> Iterable[list[_Variant]]:
    """Group variants by a key. One with an empty key stays alone."""
    groups = defaultdict[Hashable, list[_Variant]](list)
    for number, variant in enumerate(variants):
        groups[key(variant) or number].append(variant)
    return groups.values()


def _merge(variants: Sequence[_Variant], names: Collection[str]) -> dict[str, str]:
    """Return the first usable value of each attribute that has one."""
    return {name: text for item in reversed(variants) for name, text in item.usable.items() if name in names}


def _study_totals(variants: Sequence[_Variant]) -> dict[str, str]:
    def distinct(name: str) -> Collection[str]:
        return dict.fromkeys(variant.stored[name] for variant in variants)

    return {
        **{name: "\\".join(filter(None, distinct(listed))) for name, listed in STUDY_LISTS.items()},
        "NumberOfStudyRelatedSeries": str(len(distinct(SERIES_UID))),
        "NumberOfStudyRelatedInstances": str(sum(variant.objects for variant in variants)),
    }
