"""Applies an event about some services or resources of an appointment (S18 to S22), which keeps the rest.

Such an event has a time for each item that it names, and another message one for each list that it replaces.
The newer time decides about each item. Deleting a part that no resource has records such a time.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final, TypeAlias

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import objects
from drivers.fhir.updates.instructions import BundleEntry, update_instructions, with_instructions
from drivers.fhir.updates.merging import JOINED
from drivers.fhir.updates.parts import split_resource
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.visit_lookup import event_time, part_time

_SERVICES: Final = "serviceType"
_PATIENTS: Final = "participant:patient"
_PARTIAL: Final = "partial:last"  # the time of the last event about some items

Items: TypeAlias = dict[str, dict[str, Any]]
"""The services or one group of the participants, by code or actor."""


def with_other_resources(entry: BundleEntry, stored: Resource) -> BundleEntry:
    """Return the entry with the stored participants and services that it leaves unchanged.

    `stored` is empty for a new resource. Raises `UpdateRejectedError` if it is unclear what is replaced.
    """
    resource, instructions = dict(entry["resource"]), update_instructions(entry)
    if resource["resourceType"] != "Appointment":
        return entry
    lists, is_partial = _lists(resource), "resources" in instructions
    if "without" in instructions:
        lists.setdefault(_SERVICES, {})
    parts = [part for part in lists if part != _PATIENTS]
    timed = [_PARTIAL] if is_partial else [f"whole:{part}" for part in parts]
    if is_partial or part_time(stored, _PARTIAL):
        for part in parts:
            lists[part], named = _joined(part, lists[part], entry, stored)
            timed += named
        resource["participant"] = [
            {**item, "id": f"{item['id'].partition('.')[0]}.{number}"} if "id" in item else item
            for part, items in lists.items()
            for number, item in enumerate(items.values() if part != _SERVICES else (), 1)
        ]
        resource.pop(_SERVICES, None)
        if services := lists.get(_SERVICES):
            resource[_SERVICES] = list(services.values())
        instructions[JOINED] = parts
        timed += parts
    instructions["delete"] = [*instructions.get("delete", ()), *timed]
    return with_instructions({**entry, "resource": resource}, instructions)


def _joined(part: str, new: Items, entry: BundleEntry, stored: Resource) -> tuple[Items, list[str]]:
    """Return one list after a message, and the names under which the message's time is recorded."""
    instructions, time, old = update_instructions(entry), event_time(entry), _lists(stored).get(part, {})

    def is_overtaken(name: str) -> bool:
        return bool(time and (later := part_time(stored, name)) and time.is_before(later))

    if is_overtaken(f"whole:{part}" if part_time(stored, _PARTIAL) else part):
        return old, []
    removed = instructions.get("without", []) if part == _SERVICES else []
    newer = [key for key in (*old, *new, *removed) if is_overtaken(f"{part}:{key}")]
    changed = {key: item for key, item in new.items() if key not in newer}
    if changed.keys() - old.keys() and is_overtaken(f"replaces:{part}"):
        raise UpdateRejectedError(
            "found services or resources that a newer modification (S19) may have replaced: "
            "have the sender send the whole appointment (S14)"
        )
    if "resources" not in instructions:
        return changed | {key: item for key, item in old.items() if key in newer}, []
    named = []
    if instructions["resources"] == ["modified"] and not (removed or any(map(_is_declined, new.values()))):
        removed = _replaced([key for key in old if key not in newer and not _is_declined(old[key])], changed)
        named = [f"replaces:{part}"] if changed.keys() - old.keys() and not removed else []
    removed = [key for key in removed if key not in newer]
    if part == _SERVICES:
        old = {key: item for key, item in old.items() if key not in removed}
    else:
        old |= {key: {**old[key], "status": "declined"} for key in removed}
    return old | changed, [*named, *(f"{part}:{key}" for key in (*changed, *removed))]


def _lists(appointment: Resource) -> dict[str, Items]:
    """Return the services and each group of the participants, by their part."""
    lists: dict[str, Items] = {}
    for element in split_resource({"participant": objects(appointment.get("participant"))}):
        lists.setdefault(element.part, {})[_actor(element.value)] = element.value
    for service in objects(appointment.get(_SERVICES)):
        lists.setdefault(_SERVICES, {})[_code(service)] = service
    return lists


def _replaced(old: Collection[str], new: Collection[str]) -> list[str]:
    """Return the stored items that a modification replaces with others."""
    omitted = [key for key in old if key not in new]
    unknown = [key for key in new if key not in old]
    if unknown and len(omitted) > len(unknown):
        raise UpdateRejectedError(
            "found a modification (S19) that may replace any of several services or resources of the "
            "appointment: have the sender send the whole appointment (S14)"
        )
    return omitted if unknown else []


def _actor(participant: dict[str, Any]) -> str:
    actor = next(iter(objects(participant.get("actor"))), {})
    number = next((item.get("value") for item in objects(actor.get("identifier"))), None)
    return str(number or actor.get("reference") or actor.get("display"))


def _is_declined(participant: dict[str, Any]) -> bool:
    return participant.get("status") == "declined"


def _code(concept: dict[str, Any]) -> str:
    return str(
        next((item.get("code") for item in objects(concept.get("coding"))), None) or concept.get("text")
    )
