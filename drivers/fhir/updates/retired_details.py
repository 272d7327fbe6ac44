"""Passes on what a message says about a retired patient record to the record that has replaced it.

Its sender has missed the merge, and repeats its own copy of the old record in every message. So only what the
message changes in that record is news. It never changes who the survivor is: name, date of birth and sex.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.updates.chart_merges import successors
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import with_stored_times
from drivers.fhir.updates.parts import (
    ORIGINAL_TEXT,
    ResourceElement,
    assemble_resource,
    part_name,
    split_resource,
)
from drivers.fhir.updates.patient_details import contradicts
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.sets import format_time
from drivers.fhir.updates.survivors import survivor_of
from drivers.fhir.updates.visit_lookup import part_time

_DEATH: Final = "deceased"
_OWN: Final = frozenset(
    {"name", "birthDate", "gender", "identifier", "active", "link", "id", "meta", "text", _DEATH}
)


async def pass_on_details(pending: PendingState, *, now_s: float) -> None:
    """Update the survivor of each retired patient. Raises `UpdateRejectedError` if a death is in doubt."""
    for address, after in list(pending.written("Patient")):
        stated, instructions = pending.stated(address), pending.instructions(address)
        if instructions.get("merge") != ["true"] or not successors(after):
            continue
        before, path = await pending.lookup.read(address), await survivor_of(address, pending)
        if before is None or path == address or (survivor := await pending.get(path)) is None:
            continue
        if successors(stated):
            merged = _with_earlier_death(survivor, before, now_s)
        else:
            merged = _with_death(survivor, stated, instructions, before=before, after=after, now_s=now_s)
            merged = _with_changes(merged, instructions, before=before, after=after, now_s=now_s)
        if merged is not survivor:
            pending.put(path, survivor, with_stored_times(survivor, merged))


def _with_changes(
    survivor: Resource, instructions: Instructions, *, before: Resource, after: Resource, now_s: float
) -> Resource:
    """Return the survivor with the changes of the retired record, unless they are older than the merge."""
    time, merged = parse_event_time(instructions.get("time", [""])[0]), part_time(before, "active")
    old, new, own = _details(before), _details(after), _details(survivor)
    changed = [element for part, elements in new.items() if elements != old.get(part) for element in elements]
    deleted = [part for part in old if part not in new and old[part] == own.get(part)]
    if not (changed or deleted) or (time and merged and time.is_before(merged)):
        return survivor
    rules = {"time": instructions.get("time", [""]), "delete": deleted}
    return merge_resource(survivor, assemble_resource(changed), rules, now_s=now_s)


def _details(patient: Resource) -> dict[str, list[ResourceElement]]:
    parts: dict[str, list[ResourceElement]] = {}
    for element in split_resource(patient):
        if part_name(element.path[0]) not in _OWN and element.part != f"extension:{ORIGINAL_TEXT}":
            parts.setdefault(element.part, []).append(element)
    return parts


def _with_earlier_death(survivor: Resource, retired: Resource, now_s: float) -> Resource:
    """Return the survivor of a merge with the retired record's death, unless that may be outdated."""
    time, denied = part_time(retired, _DEATH), part_time(survivor, _DEATH)
    is_open = not denied and "deceasedBoolean" not in survivor
    if (
        _is_dead(survivor)
        or not _is_dead(retired)
        or not (is_open or (time and denied and denied.is_before(time)))
    ):
        return survivor
    return merge_resource(
        survivor, _only_death(retired), {"time": [format_time(time) if time else ""]}, now_s=now_s
    )


def _with_death(
    survivor: Resource,
    stated: Resource,
    instructions: Instructions,
    *,
    before: Resource,
    after: Resource,
    now_s: float,
) -> Resource:
    """Return the survivor with the death that a message states. Raises `UpdateRejectedError`."""
    if _is_dead(survivor):
        if _is_dead(before) and not _is_dead(after):
            raise _doubt("the message withdraws a death that the surviving patient has")
        # Only a death that both records shared is corrected. The survivor's own is better known.
        if _death(before) != _death(survivor) or _death(after) in {_death(before), True}:
            return survivor
    if not (_is_dead(stated) and _is_dead(after)):
        return survivor
    merged = merge_resource(survivor, _only_death(stated), {**instructions, "delete": []}, now_s=now_s)
    if _is_dead(before) and not _is_dead(merged):  # it is sent again after a newer message has denied it
        return survivor
    is_denied = _is_dead(before) and ("deceasedBoolean" in survivor or part_time(survivor, _DEATH))
    if (is_denied and not _is_dead(survivor)) or not _is_dead(merged):
        raise _doubt("the message reports a death, but the surviving patient is stated to be alive")
    if contradicts(stated, survivor) and contradicts(stated, before):
        raise _doubt("the message reports a death with a name and date of birth that neither record has")
    return merged


def _only_death(patient: Resource) -> Resource:
    return assemble_resource(item for item in split_resource(patient) if item.part == _DEATH)


def _doubt(reason: str) -> UpdateRejectedError:
    return UpdateRejectedError(
        f"found a patient number that a merge has retired, and {reason}: check which is right, "
        "then send a copy with the surviving number in PID-3, or without PID-29 and PID-30"
    )


def _is_dead(patient: Resource) -> bool:
    return "deceasedDateTime" in patient or patient.get("deceasedBoolean") is True


def _death(patient: Resource) -> object:
    return patient.get("deceasedDateTime", patient.get("deceasedBoolean"))
