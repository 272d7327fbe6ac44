"""Decides which documents are versions of the same thing. A doubtful match counts as a match."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from operator import itemgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.documents.clinical_identity import Match, PatientIdentity
from gateway.core.documents.document_subjects import ENTRY_TYPES, Subject, SubjectType
from gateway.features.documents.resending.ages import Age
from gateway.features.documents.resending.aliases import Aliases, Owner, may_be_same_visit

_NO_TIME: Final = ""
_EVERY_TIME: Final = "*"  # the slot for all later versions, whatever their times
_OPEN_TIME: Final = "?"  # the slot for later versions that replace a result of any time
_OF_ONE_VISIT: Final = frozenset({SubjectType.VISIT, SubjectType.DIAGNOSIS, SubjectType.PROCEDURE})
_ZONE_AND_PUNCTUATION: Final = re.compile(r"[+-]\d\d:?\d\d$|\D")


class Version(NamedTuple):
    """A document, reduced to what is compared."""

    age: Age
    digest: str
    subjects: tuple[Subject, ...]  # as it arrived, and after the destination's edits
    edited: tuple[Subject, ...] = ()  # only the latter


class LatestVersions:
    """The latest version of each subject of some documents. Its memory depends only on those documents."""

    def __init__(self, watched: Iterable[Version], aliases: Aliases) -> None:
        self._aliases: Final = aliases
        # `_slots` by type, number and time, so that a long series of readings is not compared pair by pair
        self._watched: Final[dict[tuple[SubjectType, str, str], set[Subject]]] = {}
        self._oldest: Final[dict[Subject, Age]] = {}  # of the watched documents, by slot
        self._latest: Final[dict[Subject, tuple[Age, str, Subject]]] = {}  # by slot
        for version in watched:
            for slot in (slot for subject in version.subjects for slot in _slots(subject)):
                oldest = self._oldest.get(slot)
                if oldest is None or version.age < oldest:
                    self._oldest[slot] = version.age
                    for number in _numbers(slot, [Owner(slot.patient, slot.visit)]):
                        self._watched.setdefault((slot.type, number, slot.time or _EVERY_TIME), set()).add(
                            slot
                        )

    def add(self, version: Version) -> None:
        """Record a version that the receiver has."""
        for subject in version.subjects:
            self._add(version.age, version.digest, subject)

    def later(self, version: Version) -> dict[Subject, Age]:
        """Return the outdated subjects of a watched document, each with the age of its latest version."""
        return {subject: latest[0] for subject, latest in self._outdated(version)}

    def replaced(self, version: Version) -> set[Subject]:
        """Return the outdated subjects of a watched document whose content the latest version replaces."""
        return {subject for subject, (_, _, later) in self._outdated(version) if not later.is_partial}

    def ages(self) -> set[Age]:
        """Return the ages of the versions that are the latest of a watched subject."""
        return {age for age, _, _ in self._latest.values()}

    @property
    def count(self) -> int:
        """An upper limit for the number of `ages`."""
        return len(self._latest)

    def is_later(self, version: Version) -> bool:
        """Return whether a document outdates one of the watched ones."""
        for later in version.subjects:
            owners = self._aliases.owners(later)
            for earlier in self._similar(later, owners):
                if self._oldest[earlier] < version.age and _replaces(later, owners, earlier):
                    return True
        return False

    def link_orders(self, version: Version) -> None:
        """Apply the later versions of a watched document to both of its order numbers.

        Earlier documents may have only the placer number, and later ones only the filler number.
        """
        for subject, (age, digest, later) in list(self._outdated(version)):
            if subject.order != later.order:
                self._add(age, digest, replace(later, order=subject.order))

    def _outdated(self, version: Version) -> Iterator[tuple[Subject, tuple[Age, str, Subject]]]:
        for subject in version.subjects if self._latest else ():
            found = [latest for slot in _slots(subject) if (latest := self._latest.get(slot))]
            if found:
                age, digest, later = max(found, key=itemgetter(0))
                if age > version.age and digest != version.digest:
                    yield subject, (age, digest, later)

    def _add(self, age: Age, digest: str, later: Subject) -> None:
        owners = self._aliases.owners(later)
        for earlier in self._similar(later, owners):
            latest = self._latest.get(earlier)
            if (latest is None or latest[0] < age) and _replaces(later, owners, earlier):
                self._latest[earlier] = age, digest, later

    def _similar(self, later: Subject, owners: Collection[Owner]) -> Iterator[Subject]:
        time = _OPEN_TIME if later.is_correction else comparable_time(later) or _OPEN_TIME
        for number in _numbers(later, owners):
            for key in (time, _EVERY_TIME):
                yield from self._watched.get((later.type, number, key), ())


class ReusedNumbers:
    """Finds merges whose retired number was used again. Resending one could merge two different people."""

    def __init__(self, watched: Iterable[Version]) -> None:
        self.reused: Final[dict[Age, Age]] = {}  # merge → a later document with its retired number
        self._merges: Final[dict[str, list[tuple[Age, PatientIdentity, PatientIdentity]]]] = {}
        for version in watched:
            for subject in version.subjects:
                if subject.type is SubjectType.PATIENT and (retired := subject.former_patient):
                    for number in retired.identifiers:
                        self._merges.setdefault(number.value, []).append(
                            (version.age, retired, _main(subject))
                        )

    def add(self, version: Version) -> None:
        """Record a version that the receiver has."""
        patients = (_main(subject) for subject in version.subjects if subject.type is SubjectType.PATIENT)
        for patient in patients:
            merges = (merge for number in patient.identifiers for merge in self._merges.get(number.value, ()))
            for age, retired, survivor in merges:
                is_retired = retired.compare(patient) is not Match.DIFFERENT
                if age < version.age and is_retired and survivor.compare(patient) is not Match.SAME:
                    self.reused[age] = version.age


def _main(subject: Subject) -> PatientIdentity:
    """Return the patient's main number. A survivor may list a retired number among the others."""
    return PatientIdentity(subject.patient.identifiers[:1])


def _numbers(subject: Subject, owners: Iterable[Owner]) -> set[str]:
    """Return numbers of which all versions of the subject share at least one."""
    if subject.type in {SubjectType.IMAGE, SubjectType.REPORT}:
        return {subject.item}
    patients = {number.value for owner in owners for number in owner.patient.identifiers}
    if subject.order is None:
        return patients
    numbers = [number.value for number in (subject.order.placer, subject.order.filler) if number]
    return {*numbers, *(f"one number {patient}" for patient in patients if len(numbers) == 1)}


def _slots(subject: Subject) -> Iterator[Subject]:
    """Yield the keys for the later versions of a subject. Readings that one version replaces share a key."""
    time = _NO_TIME if subject.is_preliminary else comparable_time(subject)
    for key in (time, _OPEN_TIME) if time else (_EVERY_TIME if subject.time else _NO_TIME,):
        yield replace(subject, time=key, other_numbers=(), in_study=None)


def comparable_time(subject: Subject) -> str:
    """Return the time of a result in a form that ignores its precision and zone."""
    if subject.type is not SubjectType.RESULT:
        return _NO_TIME
    return _ZONE_AND_PUNCTUATION.sub("", subject.time).rstrip("0")


def _replaces(later: Subject, owners: Iterable[Owner], earlier: Subject) -> bool:
    """Compare two subjects that agree in type, time and one of their `_numbers`."""
    if later.type is SubjectType.IMAGE:  # its number is unique worldwide, and its patient may be corrected
        return True
    has_patients = later.patient.identifiers and earlier.patient.identifiers
    if has_patients and not any(
        owner.patient.compare(earlier.patient) is not Match.DIFFERENT
        and (later.type not in _OF_ONE_VISIT or may_be_same_visit(owner.visit, earlier.visit))
        for owner in owners
    ):
        return False
    if later.type in {SubjectType.PATIENT, SubjectType.VISIT, SubjectType.REPORT}:
        return True
    if later.type in ENTRY_TYPES:  # any entry outdates a list, and a list outdates an earlier action
        return earlier.item in {"", later.item} or (not later.item and earlier.is_correction)
    if later.order is None or earlier.order is None:  # without times too, these are separate readings
        is_same = later.order == earlier.order and (later.is_correction or bool(later.time and earlier.time))
    elif not (later.order.placer and earlier.order.placer) and not (
        later.order.filler and earlier.order.filler
    ):
        # One has only the placer number, and the other only the filler number.
        is_same = bool(has_patients) and _may_equal(later.procedure, earlier.procedure)
    else:
        is_same = later.order.compare(earlier.order) is not Match.DIFFERENT
    is_same_procedure = _may_equal(later.procedure, earlier.procedure)
    if later.type is SubjectType.RESULT:
        return is_same and is_same_procedure and _may_equal(later.item, earlier.item)
    return is_same and (is_same_procedure or later.is_correction)


def _may_equal(first: str, second: str) -> bool:
    return not first or not second or first == second
