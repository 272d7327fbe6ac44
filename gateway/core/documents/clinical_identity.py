"""Decides whether two documents mean the same patient, visit or order.

The rules are in docs/development/clinical-identity.md. No value here may reach a log, metric or status.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final, TypeVar

import msgspec

_T = TypeVar("_T")
_RECORD_TYPES: Final = frozenset({"", "MR", "MRN", "MRT", "PI", "PN", "PT"})


class Match(enum.Enum):
    """The result of comparing two identities."""

    SAME = "same"
    POSSIBLE = "possible"  # equal numbers whose authorities cannot be compared
    CONFLICT = "conflict"  # one number agrees, and another contradicts it
    DIFFERENT = "different"


class DoubtfulMatchError(ValueError):
    """It is not certain what a document refers to. The message contains no patient data."""


class Confidential(msgspec.Struct, frozen=True, omit_defaults=True):
    """A record that holds patient data."""

    def __repr__(self) -> str:
        """Omit all fields."""
        return f"{type(self).__name__}(…)"


class Identifier(Confidential, frozen=True):
    """A number with the authority that assigned it."""

    value: str
    authority: str = ""  # its local name
    authority_id: str = ""  # its object identifier or address
    type: str = ""  # such as MR or SS

    @property
    def has_authority(self) -> bool:
        """Whether the authority is known, by name or by id."""
        return bool(self.authority or self.authority_id)

    @property
    def is_record_number(self) -> bool:
        """Whether a patient number can identify a record, unlike an account or insurance number."""
        return self.type in _RECORD_TYPES

    def compare_authority(self, other: Identifier) -> Match:
        """Return whether both numbers come from the same range. An authority's id outranks its name."""
        if self.type and other.type and self.type != other.type:
            return Match.DIFFERENT
        for ours, theirs in ((self.authority_id, other.authority_id), (self.authority, other.authority)):
            if ours and theirs:
                return Match.SAME if ours == theirs else Match.DIFFERENT
        is_equal = (self.authority or self.authority_id) == (other.authority or other.authority_id)
        return Match.SAME if is_equal else Match.POSSIBLE

    def compare(self, other: Identifier) -> Match:
        """Compare value and authority."""
        return self.compare_authority(other) if self.value == other.value else Match.DIFFERENT


class PatientIdentity(Confidential, frozen=True):
    """The numbers of one patient. A number without an authority has been given that of its sender."""

    identifiers: tuple[Identifier, ...] = ()  # the main number comes first
    names: tuple[str, ...] = ()  # only for searching

    def compare(self, other: PatientIdentity) -> Match:
        """Compare the main number of each side with all numbers of the other.

        Secondary numbers alone prove nothing: twins share an insurance number, and clerks enter 999999999.
        """
        matches = {
            main.compare(number)
            for one, another in ((self, other), (other, self))
            for main in one.identifiers[:1]
            for number in another.identifiers
            if not _is_other_type(main, number, another.identifiers[0])
        }
        match = _best({self.compare_main(other), *matches})
        if match is Match.DIFFERENT or self.identifiers[0].compare(other.identifiers[0]) is Match.SAME:
            return match
        return Match.CONFLICT if self.contradicts(other) else match

    def compare_main(self, other: PatientIdentity) -> Match:
        """Compare only the main numbers. Senders disagree about the type of a record number."""
        if not self.identifiers or not other.identifiers:
            return Match.DIFFERENT
        ours, theirs = self.identifiers[0], other.identifiers[0]
        if ours.is_record_number and theirs.is_record_number:
            ours = msgspec.structs.replace(ours, type="")
        return ours.compare(theirs)

    def contradicts(self, other: PatientIdentity) -> bool:
        """Return whether both have record numbers from one range, and none of those in common."""
        for number in self.identifiers:
            ours, theirs = self._record_numbers_like(number), other._record_numbers_like(number)
            if ours and theirs and ours.isdisjoint(theirs):
                return True
        return False

    def is_doubtful_merge(self, *, former: PatientIdentity, survivor: PatientIdentity) -> bool:
        """Return whether a merge names this patient only by a number that other people may share."""
        return not any(number.is_record_number for number in former.identifiers) and self.contradicts(
            survivor
        )

    def _record_numbers_like(self, example: Identifier) -> set[str]:
        return {
            number.value
            for number in self.identifiers
            if number.is_record_number and number.compare_authority(example) is Match.SAME
        }


class OrderIdentity(Confidential, frozen=True):
    """The numbers of one order. Compare only orders of the same patient."""

    placer: Identifier | None = None
    filler: Identifier | None = None

    def compare(self, other: OrderIdentity) -> Match:
        """Compare the numbers that both sides state. One placer order may have several filler orders."""
        placer = self.placer.compare(other.placer) if self.placer and other.placer else None
        filler = self.filler.compare(other.filler) if self.filler and other.filler else None
        if filler is Match.DIFFERENT:
            return Match.DIFFERENT
        if placer is Match.DIFFERENT and filler is not None:
            return Match.CONFLICT
        return _best({match for match in (placer, filler) if match is not None})

    def completed_by(self, earlier: OrderIdentity) -> OrderIdentity:
        """Add the numbers and authorities that only an earlier message about this order has stated."""
        return OrderIdentity(_fuller(self.placer, earlier.placer), _fuller(self.filler, earlier.filler))


def select_match(candidates: Iterable[tuple[Match, _T]], *, noun: str) -> _T | None:
    """Return the one visit or order that is meant among those of a patient, or None if there is none.

    A certain match outranks possible ones. Raises `DoubtfulMatchError`.
    """
    compared = list(candidates)
    for level in (Match.SAME, Match.POSSIBLE):
        found = [candidate for match, candidate in compared if match is level]
        if len(found) > 1:
            raise DoubtfulMatchError(
                f"found {len(found)} {noun}s of the patient with this number, expected one"
            )
        if found:
            return found[0]
    if any(match is Match.CONFLICT for match, _ in compared):
        raise DoubtfulMatchError(f"the numbers of the {noun} contradict those of an earlier message")
    return None


def _is_other_type(main: Identifier, number: Identifier, other_main: Identifier) -> bool:
    """Return whether `main` has no type and belongs with `other_main`, unlike an account number beside it."""
    is_other_type = not main.type and not number.is_record_number and number.type != other_main.type
    return is_other_type and main.compare_authority(other_main) is Match.SAME


def _fuller(number: Identifier | None, earlier: Identifier | None) -> Identifier | None:
    if number is None or earlier is None:
        return number or earlier
    return Identifier(
        number.value, number.authority or earlier.authority, number.authority_id or earlier.authority_id
    )


def _best(matches: set[Match]) -> Match:
    return next((match for match in (Match.SAME, Match.POSSIBLE) if match in matches), Match.DIFFERENT)
