"""Finds the stored steps that an order message means."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from drivers.dicom.worklist.attributes import (
    ACCESSION,
    DESCRIPTION,
    PROCEDURE,
    PROCEDURE_CODES,
    PROCEDURE_TEXT,
    START,
    START_TIME,
    STEP,
    STUDY,
)
from drivers.dicom.worklist.orders import merge_steps
from drivers.dicom.worklist.records import CANCELLED, Entry, Step
from gateway.core.documents.clinical_identity import DoubtfulMatchError, Identifier, Match, select_match

_SEVERAL_STUDIES: Final = (
    "found several studies for one procedure, expected the listed study, a procedure ID for each, or XO at "
    "ORC-1 to change the study"
)


def compare_order(stored: Step, named: Step) -> Match:
    """Compare order numbers. Without an authority, they are certain only if the sender is the same."""
    match = stored.identity.order.compare(named.identity.order)
    is_same_sender = stored.identity.sender == named.identity.sender
    if match is Match.SAME and not is_same_sender and not shares_authority(stored, named):
        return Match.POSSIBLE
    return Match.SAME if match is Match.POSSIBLE and is_same_sender and stored.identity.is_inferred else match


def shares_authority(stored: Step, named: Step) -> bool:
    """Return whether both steps have an order number with the same, stated authority."""
    ours, theirs = stored.identity.order, named.identity.order
    return any(
        one and other and one.has_authority and one.compare(other) is Match.SAME
        for one, other in ((ours.placer, theirs.placer), (ours.filler, theirs.filler))
    )


def select_order(steps: Sequence[Step], named: Step) -> list[Step]:
    """Return the steps of the one order that is meant among a patient's. Raises `DoubtfulMatchError`."""
    orders: dict[tuple[Match, Identifier | None, str], list[Step]] = {}
    owners = {
        step.identity.sender
        for step in steps
        if shares_authority(step, named) and compare_order(step, named) is Match.SAME
    }
    for step in steps:
        if owners and step.identity.sender not in owners:  # a stated authority outranks the message's sender
            continue
        match, order = compare_order(step, named), step.identity.order
        number = order.placer if order.placer and named.identity.order.placer else order.filler
        sender = "" if number and number.has_authority else step.identity.sender
        orders.setdefault((match, None, "") if match is Match.SAME else (match, number, sender), []).append(
            step
        )
    return select_match(((key[0], found) for key, found in orders.items()), noun="order") or []


def select_steps(order: Sequence[Step], named: Step) -> list[Step]:
    """Return the steps of an order that agree with everything that a message says about its step."""
    found = [
        step
        for step in order
        if is_same_procedure(step, named) and compare_ids(step, named, STEP) is not False
    ]
    found = [step for step in found if step.entry[STUDY] == named.identity.study] or found
    return [step for step in found if shares_filler(step, named)] or found


def without_other_studies(order: list[Step], steps: Sequence[Step], *, is_new: bool) -> list[Step]:
    """Omit the procedures that differ from those in a message only by their study.

    Some senders generate a UID for each message, so an unknown study still changes or ends the only one.
    """
    studies, others = {named.identity.study for named in steps}, list[Step]()
    for named in steps if all(studies) else ():
        alike = [step for step in order if step.identity.study and is_same_procedure(step, named)]
        rivals = [step for step in alike if step.identity.study not in studies]
        listed = [step for step in rivals if step.state != CANCELLED]
        if is_new and any(
            compare_ids(step, named, PROCEDURE) and compare_ids(step, named, STEP) is not False
            for step in listed
        ):
            raise DoubtfulMatchError(_SEVERAL_STUDIES)
        if is_new or rivals != alike:
            others += rivals
        elif len({step.identity.study for step in select_steps(listed, named)}) > 1:
            raise DoubtfulMatchError(_SEVERAL_STUDIES)
    return [step for step in order if step not in others]


def shares_filler(stored: Step, named: Step) -> bool:
    """Return whether both steps of one order state its filler number."""
    return stored.identity.order.filler is not None and named.identity.order.filler is not None


def is_same_procedure(stored: Step, named: Step) -> bool:
    """Compare two steps of one order by accession number and procedure ID, or else by code."""
    if compare_ids(stored, named, ACCESSION) is False:
        return False
    if (is_same := compare_ids(stored, named, PROCEDURE)) is not None:
        return is_same
    return has_same_code(stored, named)


def has_same_code(stored: Step, named: Step) -> bool:
    """Return whether two steps ask for the same examination. A missing code matches any."""
    ours, theirs = stored.identity.codes, named.identity.codes
    if not theirs or not set(ours).isdisjoint(theirs):
        return True
    if stored.identity.is_inferred and PROCEDURE_TEXT in stored.entry:
        # The stored code and text may be from OBR-44, and the step's description from OBR-4.
        return named.entry.get(PROCEDURE_TEXT) in {
            stored.entry[PROCEDURE_TEXT],
            stored.entry.get(DESCRIPTION, ""),
        }
    return not ours


def is_one_procedure(steps: Sequence[Step]) -> bool:
    """Return whether there are steps, and all belong to the same procedure."""
    return bool(steps) and all(
        is_same_procedure(step, steps[0])
        and not is_joined(step)
        and step.identity.order.compare(steps[0].identity.order) is not Match.DIFFERENT
        for step in steps
    )


def is_joined(step: Step) -> bool:
    """Return whether an earlier release made one entry of several procedures that had no IDs."""
    if not step.identity.is_inferred or _own_id(step, STEP) or _own_id(step, PROCEDURE):
        return False
    has_no_codes = step.entry.get(PROCEDURE_CODES) == []  # only joining leaves an empty sequence
    return len(step.identity.codes) > 1 or (has_no_codes and ", " in step.entry[DESCRIPTION])


def compare_ids(stored: Step, named: Step, name: str) -> bool | None:
    """Return whether two IDs or accession numbers are equal, or None unless both steps have their own."""
    ours, theirs = _own_id(stored, name), _own_id(named, name)
    return ours == theirs if ours and theirs else None


def omitted_ids(stored: Step, named: Step) -> Entry:
    """Return the stored IDs and accession number for which a message has only an order number."""
    return {
        name: stored.entry[name]
        for name in (ACCESSION, PROCEDURE, STEP)
        if name in stored.entry
        and not _own_id(named, name)
        and (_own_id(stored, name) or named.identity.order.filler is None)
    }


def join_protocols(steps: Sequence[Step]) -> list[Step]:
    """Join the parts of one order in a message that a modality would report as one step."""
    groups: dict[object, list[Step]] = {}
    accession = ""
    for step in steps:
        entry = step.entry
        accession = _own_id(step, ACCESSION) or accession  # further protocols need not repeat it
        key = (
            accession,
            entry[PROCEDURE],
            entry[STEP],
            _own_id(step, STEP) or _own_id(step, PROCEDURE) or entry.get(STUDY) or step.identity.codes,
        )
        group = groups.setdefault(key, [])
        if not _own_id(step, STEP) and any(_is_repetition(other, step) for other in group):
            raise DoubtfulMatchError(
                f"found one procedure with several start times, expected a {STEP} for each"
            )
        group.append(step)
        if len({other.identity.study for other in group} - {""}) > 1:
            raise DoubtfulMatchError(_SEVERAL_STUDIES)
    return [
        Step(
            replace(
                group[0].identity, codes=tuple({code: None for step in group for code in step.identity.codes})
            ),
            merge_steps([dict(step.entry) for step in group])[0],
        )
        for group in groups.values()
    ]


def _is_repetition(first: Step, second: Step) -> bool:
    is_other_time = any(first.entry[name] != second.entry[name] for name in (START, START_TIME))
    return is_other_time and has_same_code(first, second)


def _own_id(step: Step, name: str) -> str:
    """Return an ID or accession number, unless it merely repeats an order number."""
    value: str = step.entry.get(name, "")
    order = step.identity.order
    return "" if any(number and number.value == value for number in (order.placer, order.filler)) else value
