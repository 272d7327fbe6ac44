"""Stores the time of an empty list of allergies with its Patient, because it has no entry that could keep it.

The standard extension `originalText` needs no definition on a validating server. `meta.source` would not do:
it rounds old times up, which could end a real allergy.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import patient_references
from drivers.fhir.results.identity import identifier_value, objects
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.event_times import EventTime, parse_event_time
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.parts import ORIGINAL_TEXT
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import ALLERGY, INACTIVE, LIST, StoredSet, format_time
from drivers.fhir.updates.visit_lookup import event_time

_SEARCH: Final = f"{ALLERGY}?identifier={LIST}|"
_ALL: Final = "any"
_MARK: Final = re.compile(r"allergy list (\S+) had no entry of category (\S+) at (\S+)")


async def later_empty_lists(entries: Sequence[BundleEntry], server: ServerState) -> list[StoredSet]:
    """Return the empty lists that have overtaken the transaction's allergies."""
    sets, lookup = list[StoredSet](), ResultLookup(server, entries)
    for entry in entries:
        allergy: Resource = next(iter(objects(entry.get("resource"))), {})
        if allergy.get("resourceType") != ALLERGY or (time := event_time(entry)) is None:
            continue
        key = identifier_value(allergy, LIST)
        for condition in filter(None, map(lookup.patient_condition, patient_references(allergy))):
            for record in await server.matching("Patient", condition):
                for _, name, categories, listed in _marks(record):
                    if name == key.partition(".")[0] and time.is_before(listed):
                        covered = frozenset(categories.split(",")) - {_ALL}
                        sets.append(
                            StoredSet(ALLERGY, (LIST, key), INACTIVE, format_time(listed), [], True, covered)
                        )
    return sets


async def record_empty_lists(state: PendingState, *, now_s: float) -> None:
    """Mark each patient whose list of allergies the transaction replaces with an empty one."""
    stated = {identifier_value(state.stated(address), LIST) for address, _ in state.written(ALLERGY)}
    for url, _ in list(state.written("Patient")):
        instructions = state.instructions(url)
        keys = [
            item.removeprefix(_SEARCH) for item in instructions.get("set", ()) if item.startswith(_SEARCH)
        ]
        time = parse_event_time(instructions.get("time", [""])[0])
        if not keys or keys[0] in stated or time is None or time.is_in_future(now_s):
            continue
        address = await state.resolve(url)
        patient = await state.get(address) or {}
        subject = keys[0].partition(".")[0], ",".join(sorted(set(instructions.get("categories", [_ALL]))))
        earlier = [(item, listed) for item, *names, listed in _marks(patient) if tuple(names) == subject]
        if all(listed.is_before(time) for _, listed in earlier):
            text = "allergy list {} had no entry of category {} at {}".format(*subject, format_time(time))
            others = [
                item for item in objects(patient.get("extension")) if item not in (old for old, _ in earlier)
            ]
            extensions = [*others, {"url": ORIGINAL_TEXT, "valueString": text}]
            state.put(address, patient, {**patient, "extension": extensions})


def _marks(patient: Resource) -> Iterator[tuple[Resource, str, str, EventTime]]:
    """Yield each extension with the name of its list, its categories and its time."""
    for extension in objects(patient.get("extension")):
        if (match := _MARK.fullmatch(str(extension.get("valueString")))) and (
            time := parse_event_time(match[3])
        ):
            yield extension, match[1], match[2], time
