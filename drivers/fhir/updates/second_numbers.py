"""Keeps a patient's second numbers (PID-2 and PID-4) from leading to another person.

Senders put case numbers and the numbers of other systems there, often without an authority. They then have
the `system` of the record numbers. Such a number is stored with the `use` `secondary`, and gets a system of
its own as soon as it is another patient's record number. See docs/hospitals/fhir-identity.md.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource, objects_in
from drivers.fhir.results.identity import UNIQUE, Token, identifier_token, identifier_tokens, path_of
from drivers.fhir.results.numbers import Number, derived_urn, kind_of
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.patient_details import compare_details, has_other_name_and_birth_date
from drivers.fhir.updates.patient_numbers import (
    find_number,
    identity_of,
    links_of,
    number_condition,
    typed_number,
    with_condition,
)
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import update_entry
from gateway.core.documents.clinical_identity import DoubtfulMatchError, Match

_SECONDARY: Final = "secondary"
_USUAL: Final = "usual"
_INCOMPLETE: Final = (
    "found a patient only through a second number (PID-2 or PID-4), expected a date of birth (PID-7), family "
    "name and given name (PID-5) in the message and on the server: add them, or correct PID-3"
)
_OTHER_PERSON: Final = (
    "found a patient only through a second number (PID-2 or PID-4), and with another date of birth (PID-7) "
    "or name (PID-5): check who is meant, and put that patient's record number into PID-3 or MRG-1"
)
_SEVERAL: Final = (
    "found several patients with this name and date of birth through second numbers (PID-2 or PID-4), "
    "expected one: correct PID-3, or merge them"
)


class _Role(enum.Enum):
    """What a number is to a stored patient."""

    OWN = enum.auto()
    SECOND = enum.auto()
    UNMARKED = enum.auto()  # a further number in the system of the first; 0.5.0 did not record its field


class CheckedLookup:
    """A `ServerState` for one Patient entry, in which a number finds only the records that it may mean.

    Its methods raise `DoubtfulMatchError`.
    """

    def __init__(self, entry: BundleEntry, retired: Sequence[Resource], server: ServerState) -> None:
        """`retired` has the patients that the message merges into this one."""
        self._server: Final = server
        self._patient: Final[Resource] = entry["resource"]
        self._condition: Final = condition_of(entry, "Patient")
        self._is_update: Final = entry["request"].get("method") == "PUT"
        self._is_merge: Final = bool(retired)
        self._second: Final = _second_numbers(entry)
        self._own: Final = [
            number
            for patient in (self._patient, *retired)
            for number in objects_in(patient, "identifier")
            if patient is not self._patient or identifier_token(number) not in self._second
        ]
        self._has_record = False  # one of the message's own numbers has found its owner
        # the stored second numbers that turn out to be this patient's, by the path of their record
        self._taken: Final[dict[str, tuple[Resource, set[Token]]]] = {}

    async def search(self, type_: str, query: str) -> list[Resource]:
        """Return the results of a search. See `ServerState.search`."""
        return await self._server.search(type_, query)

    async def read(self, type_: str, id_: str) -> Resource | None:
        """Read a resource by its id. See `ServerState.read`."""
        return await self._server.read(type_, id_)

    async def matching(self, type_: str, condition: str) -> list[Resource]:
        """Return the patients that match a condition, without those who only share a second number."""
        records = await self._server.matching(type_, condition)
        held = [(record, find_number(record, condition)) for record in records]
        owners = [record for record, number in held if number is None or self._is_owner(record, number)]
        self._has_record |= bool(owners)
        matches = [
            record
            for record, number in held
            if number is None or record in owners or self._is_same_person(record, number)
        ]
        if len(matches) > 1 and not owners and all(self._is_equal(record) for record in matches):
            raise DoubtfulMatchError(_SEVERAL)
        return matches

    async def address(self, entry: BundleEntry) -> BundleEntry:
        """Return the entry with a condition that the server resolves to the right record, or to none."""
        condition = condition_of(entry, "Patient")
        stored = await self.matching("Patient", condition)
        if not stored and not self._is_merge and (second := await self._find_by_second_number()):
            condition, stored = second
        # The server's search finds a second number until the transaction has moved it, or even later.
        marker = {"system": UNIQUE, "value": derived_urn(f"patient {condition}")}
        matches = await self._server.matching("Patient", condition)
        if matches and not stored:
            identifiers = [*objects_in(entry["resource"], "identifier"), marker]
            entry = {**entry, "resource": {**entry["resource"], "identifier": identifiers}}
            condition = number_condition(marker)
        elif len(stored) == 1 and identifier_token(marker) in identifier_tokens(stored[0]):
            condition = number_condition(marker)
        elif len(stored) == 1 and len(matches) > 1:
            condition = f"_id={stored[0].get('id')}"
        return entry if condition == condition_of(entry, "Patient") else with_condition(entry, condition)

    async def mark_numbers(
        self, entry: BundleEntry, record: Resource | None, others: Collection[Token]
    ) -> BundleEntry:
        """Return the entry with its numbers as they are stored.

        `others` has the main numbers of the transaction's other patients.
        """
        numbers = objects_in(entry["resource"], "identifier")
        if not numbers or (record is not None and not self._is_update):
            return entry
        first = next(iter(objects_in(record or {}, "identifier")), numbers[0])
        marked = [
            await self._as_second(number, record, others)
            if identifier_token(number) in self._second
            else self._as_own(number, record, first)
            for number in numbers
        ]
        return {**entry, "resource": {**entry["resource"], "identifier": marked}}

    def moved_numbers(self) -> list[BundleEntry]:
        """Return the entries that give other patients' second numbers a system of their own."""
        entries = []
        for record, tokens in self._taken.values():
            identifiers = [
                _in_own_system(number) if identifier_token(number) in tokens else number
                for number in objects_in(record, "identifier")
            ]
            if identifier_tokens(record)[0] in tokens:
                identifiers.append(_moved_marker(objects_in(record, "identifier")[0]))
            entries.append(update_entry(record, {**record, "identifier": identifiers}))
        return entries

    def _is_owner(self, record: Resource, number: Number) -> bool:
        """Return whether the message and the record both have the number, or another one, as their own."""
        if identifier_token(number) not in self._second:
            return _role(record, number) is _Role.OWN or self._shares_own_number(record)
        # Senders without PID-3 have the record number in PID-2.
        is_first = identifier_token(number) == identifier_tokens(record)[0]
        return self._shares_own_number(record) or (is_first and _role(record, number) is _Role.SECOND)

    def _shares_own_number(self, record: Resource) -> bool:
        return any(
            _role(record, number) is _Role.OWN and not typed_number(number).may_be_shared
            for number in self._own
        )

    def _is_equal(self, record: Resource) -> bool:
        return compare_details(self._patient, record) is Match.SAME

    def _is_same_person(self, record: Resource, number: Number) -> bool:
        """Decide about a record that only a second number has found, and take the number from a stranger."""
        token = identifier_token(number)
        ours = find_number(self._patient, number_condition(number)) or number
        is_shared, is_main = typed_number(ours).may_be_shared, number_condition(ours) == self._condition
        if _role(record, number) is _Role.UNMARKED and token not in self._second:
            if is_shared or not has_other_name_and_birth_date(self._patient, record):
                return True
            if not self._has_record:
                if doubt := identity_of(self._patient).confirm(identity_of(record)).patient_doubt:
                    raise DoubtfulMatchError(doubt)
                if not self._is_update:  # it may be a further record number, with wrong details
                    raise DoubtfulMatchError(_OTHER_PERSON)
        elif is_shared and not is_main:
            return False
        elif not self._has_record:
            match = compare_details(self._patient, record)
            if match is Match.SAME:
                return True
            if match is Match.POSSIBLE:
                raise DoubtfulMatchError(_INCOMPLETE)
        if is_shared or token in self._second:
            if not self._has_record:
                raise DoubtfulMatchError(_OTHER_PERSON)
        elif not self._has_record or token != identifier_tokens(record)[0]:
            self._taken.setdefault(path_of(record), (record, set()))[1].add(token)
        return False

    async def _find_by_second_number(self) -> tuple[str, list[Resource]] | None:
        """Return the patient whose own number is a second number of the message, with its condition.

        A message that has only PID-4 also finds the patient with that second number and equal details.
        """
        matches: dict[str, tuple[str, list[Resource]]] = {}
        has_no_number = self._condition.startswith(f"identifier={UNIQUE}|")
        for number in self._second.values():
            condition = number_condition(number)
            is_usable = not typed_number(number).may_be_shared
            for record in await self._server.matching("Patient", condition) if is_usable else ():
                is_known = _role(record, number) is _Role.OWN or (has_no_number and self._is_equal(record))
                if not is_known or links_of(record, "replaced-by"):
                    continue
                if (match := compare_details(self._patient, record)) is Match.POSSIBLE:
                    raise DoubtfulMatchError(_INCOMPLETE)
                if match is Match.SAME:
                    matches[path_of(record)] = condition, [record]
        if len(matches) > 1:
            raise DoubtfulMatchError(_SEVERAL)
        return next(iter(matches.values()), None)

    def _as_own(self, number: Number, record: Resource | None, first: Number) -> Number:
        if identifier_token(number) == identifier_token(first):
            return number
        role = _role(record or {}, number)
        if record is not None and role is _Role.SECOND and not self._shares_own_number(record):
            return {**number, "use": _SECONDARY}
        return {**number, "use": _USUAL} if _needs_mark(number, first) else number

    async def _as_second(self, number: Number, record: Resource | None, others: Collection[Token]) -> Number:
        stored = record or {}
        if (role := _role(stored, number)) is _Role.OWN:
            return find_number(stored, number_condition(number)) or number
        if role is None:
            moved = _in_own_system(number)
            if identifier_token(moved) in identifier_tokens(stored) or identifier_token(number) in others:
                return moved
            for holder in await self._server.matching("Patient", number_condition(number)):
                if _role(holder, number) is not _Role.SECOND or (
                    identifier_token(number) == identifier_tokens(holder)[0]
                ):
                    return moved
        return {**number, "use": _SECONDARY}


async def with_moved_number(entry: BundleEntry, server: ServerState) -> BundleEntry:
    """Address an entry without PID-3 to the patient with its details whose only number a stranger took."""
    condition = condition_of(entry, "Patient")
    second = list(_second_numbers(entry).values()) if condition else []
    main = find_number(entry["resource"], condition) if second else None
    if main is None or (main.get("system") != UNIQUE and main not in second):
        return entry
    for moved in (number_condition(_moved_marker(number)) for number in second):
        records = await server.matching("Patient", moved)
        if any(compare_details(entry["resource"], record) is Match.SAME for record in records):
            return with_condition(entry, moved)
    return entry


def _moved_marker(number: Number) -> Number:
    return {"system": UNIQUE, "value": derived_urn(f"former patient {number_condition(number)}")}


async def require_record_number(condition: str, patient: Resource, server: ServerState) -> None:
    """Raise `DoubtfulMatchError` if the number that a merge or move retires may be a stranger's second one.

    `patient` has the details of the message, if they are about the same person.
    """
    for record in await server.matching("Patient", condition):
        number = find_number(record, condition)
        role = None if number is None else _role(record, number)
        if role is _Role.UNMARKED and has_other_name_and_birth_date(patient, record):
            raise DoubtfulMatchError(_OTHER_PERSON)
        if role is _Role.SECOND and (match := compare_details(patient, record)) is not Match.SAME:
            raise DoubtfulMatchError(_INCOMPLETE if patient and match is Match.POSSIBLE else _OTHER_PERSON)


def _second_numbers(entry: BundleEntry) -> dict[Token, Number]:
    """Return the numbers that the instruction `second` names, without those that PID-3 has too."""
    patient, conditions = entry["resource"], update_instructions(entry).get("second", ())
    named = [number for condition in conditions if (number := find_number(patient, condition))]
    own = Counter(identifier_tokens(patient)) - Counter(map(identifier_token, named)) if named else {}
    return {identifier_token(number): number for number in named if identifier_token(number) not in own}


def _role(record: Resource, number: Number) -> _Role | None:
    """Return what a number is to a record, or None if the record does not have it."""
    identifiers, token = objects_in(record, "identifier"), identifier_token(number)
    held = [stored for stored in identifiers if identifier_token(stored) == token]
    if not held:
        return None
    if all(stored.get("use") == _SECONDARY for stored in held):
        return _Role.SECOND
    is_unmarked = all("use" not in stored and _needs_mark(stored, identifiers[0]) for stored in held)
    return _Role.UNMARKED if is_unmarked else _Role.OWN


def _needs_mark(number: Number, first: Number) -> bool:
    """Return whether a number without a `use` could be from PID-2 or PID-4 of an earlier release."""
    is_further = number.get("system") == first.get("system") and number.get("value") != first.get("value")
    return is_further and kind_of(number) != "MR"


def _in_own_system(number: Number) -> Number:
    """Return a second number outside the range of record numbers, which its `assigner` would still name."""
    system = derived_urn(f"second number {number.get('system')}")
    return {key: value for key, value in number.items() if key != "assigner"} | {
        "system": system,
        "use": _SECONDARY,
    }
