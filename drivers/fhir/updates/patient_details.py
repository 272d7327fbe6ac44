"""Compares the name and date of birth in a message with those of a stored patient."""

from __future__ import annotations

import hashlib
import re
import unicodedata
from itertools import product
from typing import Final

from drivers.fhir.definitions.resource import Resource, objects_in
from gateway.core.documents.clinical_identity import Match

_FORMER: Final = "formerly-"  # starts the element id of a name; digests of former family names follow
_FORMER_MAX: Final = 6  # as many as fit into the 64 characters of an id
_PLAIN_LETTERS: Final = str.maketrans(
    {"ø": "o", "æ": "a", "œ": "o", "ł": "l", "đ": "d", "ð": "d", "þ": "th", "\u0131": "i"}
)
_TRANSCRIBED: Final = re.compile(r"(?<=[aou])e|(?<=a)a")  # Mueller for Müller, Haakon for Håkon


def compare_details(patient: Resource, record: Resource) -> Match:
    """Compare date of birth, family name and given name. `POSSIBLE` means that one of them is missing."""
    ours, theirs = _full_names(patient), _full_names(record)
    born, stored_born = _birth_date(patient), _birth_date(record)
    is_imprecise = born != stored_born and not _has_other_birth_date(patient, record)
    if not (ours and theirs and born) or is_imprecise:
        return Match.POSSIBLE
    is_same = born == stored_born and not ours.isdisjoint(theirs)
    return Match.SAME if is_same and not _has_other_second_name(patient, record) else Match.DIFFERENT


def has_other_name_and_birth_date(patient: Resource, record: Resource) -> bool:
    """Return whether the dates of birth differ, and so does the family name or the given name."""
    ours, theirs = _full_names(patient), _full_names(record)
    has_other_name = bool(ours and theirs) and ours.isdisjoint(theirs)
    return contradicts(patient, record) or (has_other_name and _has_other_birth_date(patient, record))


def contradicts(patient: Resource, record: Resource) -> bool:
    """Return whether the dates of birth differ, and the record has never had the family name."""
    if not _has_other_birth_date(patient, record):
        return False
    return bool(_family_digests(patient) and _family_digests(record)) and not agrees(patient, record)


def agrees(patient: Resource, record: Resource) -> bool:
    """Return whether the record has the patient's date of birth, or has ever had the family name."""
    if _birth_date(patient) and _birth_date(patient) == _birth_date(record):
        return True
    return not set(_family_digests(patient)).isdisjoint([*_family_digests(record), *_former_digests(record)])


def with_former_names(merged: Resource, stored: Resource, incoming: Resource) -> Resource:
    """Return an updated patient that remembers the family names that it no longer has.

    `incoming` has such a name if its message was late. Only digests are kept, so applications show no name
    that was corrected or masked.
    """
    current = _family_digests(merged)
    known = dict.fromkeys([*_family_digests(incoming), *_family_digests(stored), *_former_digests(stored)])
    former = [digest for digest in known if digest not in current][:_FORMER_MAX]
    names = objects_in(merged, "name")
    if not former and not _former_digests(merged):
        return merged
    names = [_without_former(name) for name in names]
    free = next((at for at, name in enumerate(names) if "id" not in name), None)
    if former and free is not None:
        names[free] = {**names[free], "id": _FORMER + ".".join(former)}
    return {**merged, "name": names} if names else merged


def _without_former(name: Resource) -> Resource:
    return {key: value for key, value in name.items() if key != "id" or not str(value).startswith(_FORMER)}


def _former_digests(record: Resource) -> list[str]:
    ids = (str(name.get("id")) for name in objects_in(record, "name"))
    return [digest for id_ in ids if id_.startswith(_FORMER) for digest in id_[len(_FORMER) :].split(".")]


def _family_digests(patient: Resource) -> list[str]:
    families = (_folded(str(name.get("family", ""))) for name in objects_in(patient, "name"))
    return [hashlib.sha256(family.encode()).hexdigest()[:8] for family in families if family]


def _full_names(patient: Resource) -> set[tuple[str, str]]:
    """Return each family name with its first given name."""
    pairs = (
        (_folded(str(name.get("family", ""))), _folded(_first(name.get("given"))))
        for name in objects_in(patient, "name")
    )
    return {pair for pair in pairs if all(pair)}


def _has_other_second_name(patient: Resource, record: Resource) -> bool:
    """Return whether both have second given names that differ, as twins do. An initial fits its name."""
    ours, theirs = (
        [_folded(given or "") for name in objects_in(person, "name") for given in name.get("given", [])[1:2]]
        for person in (patient, record)
    )
    pairs = list(product(ours, theirs))
    return bool(pairs) and not any(one.startswith(other) or other.startswith(one) for one, other in pairs)


def _first(texts: object) -> str:
    return str(next(iter(texts), None) or "") if isinstance(texts, list) else ""


def _birth_date(patient: Resource) -> str:
    return str(patient.get("birthDate") or "")


def _has_other_birth_date(patient: Resource, record: Resource) -> bool:
    """Return whether both have a date, and they differ. A year agrees with each of its days."""
    ours, theirs = _birth_date(patient), _birth_date(record)
    return not ours.startswith(theirs) and not theirs.startswith(ours)


def _folded(name: str) -> str:
    """Return a name without case, accents, spaces and punctuation."""
    letters = "".join(filter(str.isalnum, unicodedata.normalize("NFKD", name).casefold()))
    return _TRANSCRIBED.sub("", letters.translate(_PLAIN_LETTERS))
