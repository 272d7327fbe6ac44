"""Separates the reports of two applications of one facility whose order numbers have no authority.

The map derives the system of such a number from the facility, and stored identifiers must not change. So the
first application to report a number for a patient keeps the map's identifiers, and others get their own.
"""

from __future__ import annotations

from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import ORDER, REPORT, Group
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    REPORTER,
    SENDER,
    TEXT,
    UNIQUE,
    has_other_sender,
    identifier_value,
    objects,
    order_numbers,
    with_identifier_values,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import (
    FILLER,
    PLACER,
    as_identifier,
    derived_urn,
    has_authority,
    numbers_of,
    value_tokens,
)
from drivers.fhir.updates.instructions import BundleEntry, update_instructions, with_instructions


async def separate_senders(groups: Sequence[Group], lookup: ResultLookup) -> None:
    """Rewrite the entries of reports in place. The reports with their numbers must have been loaded."""
    for order in (group for group in groups if group.type_ == ORDER):
        for name in order.instruction("sender"):
            _add_sender(order, REPORTER, name)
    for report in (group for group in groups if group.type_ == REPORT and group.subject):
        senders, numbers = report.instruction("sender"), numbers_of(report.resource, PLACER, FILLER)
        if not senders or not numbers:
            continue
        if any(map(has_authority, numbers)):
            _add_sender(report, REPORTER, senders[0])
            continue
        _add_sender(report, SENDER, senders[0])
        numbered = lookup.with_identifiers(REPORT, *value_tokens(report.resource))
        if _is_taken(report, await lookup.filter_by_patient(report.subject, numbered), senders[0]):
            for group in (report, *(member for member in report.members if member.type_ != ORDER)):
                for entry in group.entries:
                    entry.update(_for_sender(entry, senders[0]))


def _add_sender(group: Group, system: str, name: str) -> None:
    sender = {"id": f"group-{system.rpartition(':')[2]}.1", "system": system, "value": name}
    for entry in group.entries:
        identifiers = [*objects(entry["resource"].get("identifier")), sender]
        entry["resource"] = {**entry["resource"], "identifier": identifiers}


def is_other_reporter(sender: str, report: Resource) -> bool:
    """Return whether an application is not known to have sent a report, or to have assigned its number.

    0.6.0 and earlier did not store who sent a report.
    """
    names = {identifier_value(report, system) for system in (SENDER, REPORTER)}
    authorities = {as_identifier(number).authority for number in numbers_of(report, FILLER)}
    return bool(sender) and sender not in names | authorities


def _is_taken(report: Group, numbered: Sequence[Resource], sender: str) -> bool:
    """Return whether the map's identifiers are those of another sender's report, for another order."""
    keys = {report.key, *report.instruction("alias")}
    own = {_derived(key, sender) for key in keys}
    if any(identifier_value(stored, KEY) in own for stored in numbered):
        return True
    return any(
        identifier_value(stored, KEY) in keys
        and has_other_sender(stored, report.resource)
        and not all(
            order_numbers(stored, kind) & order_numbers(report.resource, kind) for kind in (PLACER, FILLER)
        )
        for stored in numbered
    )


def _for_sender(entry: BundleEntry, sender: str) -> BundleEntry:
    values = [identifier_value(entry["resource"], system) for system in (UNIQUE, KEY, KEY_AND_TIME, TEXT)]
    instructions = {
        name: [_derived(key, sender) for key in texts] if name == "alias" else texts
        for name, texts in update_instructions(entry).items()
        if not name.startswith("legacy")
    }
    entry = with_identifier_values(entry, {value: _derived(value, sender) for value in values if value})
    return with_instructions(entry, instructions)


def _derived(value: str, sender: str) -> str:
    return derived_urn(f"{value} from {sender}")
