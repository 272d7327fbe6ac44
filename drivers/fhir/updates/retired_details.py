"""Gives the survivor of a merge the details that a message changes under the retired number.

Such a sender has missed the merge, and repeats the retired record's details in every message. So only what
differs from that record is new. The survivor's numbers, names, date of birth and sex never change.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.updates.chart_merges import successors
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import with_stored_times
from drivers.fhir.updates.parts import assemble_resource, content_key, part_name, split_resource
from drivers.fhir.updates.patient_details import agrees, contradicts, identity_differences
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.survivors import survivor_of
from drivers.fhir.updates.visit_lookup import part_time

_DEATH: Final = "deceased"
_NOT_PASSED_ON: Final = frozenset(
    {"id", "meta", "text", "active", "link", "identifier", "name", "birthDate", "gender"}
)


async def update_survivors(pending: PendingState, *, now_s: float) -> None:
    """Pass on the changes of each retired patient. Raises `UpdateRejectedError` if one is in doubt."""
    for address, after in list(pending.written("Patient")):
        stated, instructions = pending.stated(address), pending.instructions(address)
        if instructions.get("merge") != ["true"] or successors(stated) or not successors(after):
            continue
        before, path = await pending.lookup.read(address), await survivor_of(address, pending)
        if before is None or path == address or (survivor := await pending.get(path)) is None:
            continue
        current = _parts(survivor)
        proposed = _parts(merge_resource(survivor, stated, instructions, now_s=now_s))
        differing = {part for part in {*current, *proposed} if current[part] != proposed[part]}
        passed, doubtful = _changes(differing, stated=stated, before=before, after=after, survivor=survivor)
        identity = identity_differences(stated, survivor)
        if not contradicts(stated, survivor) or agrees(stated, before):
            identity &= identity_differences(after, before)
        if doubtful := doubtful | (identity & set(map(_element, differing))):
            raise UpdateRejectedError(
                "found a patient number that a merge has retired, with details that differ from the "
                f"surviving patient's ({', '.join(sorted(doubtful))}): check who is meant and which are "
                "right, then send a copy with the surviving number in PID-3, or without these details"
            )
        if passed:
            change = assemble_resource(item for item in split_resource(stated) if item.part in passed)
            merged = merge_resource(survivor, change, _limited_to(passed, instructions), now_s=now_s)
            pending.put(path, survivor, with_stored_times(survivor, merged))


def _changes(
    parts: Collection[str], *, stated: Resource, before: Resource, after: Resource, survivor: Resource
) -> tuple[set[str], set[str]]:
    """Return the parts that the survivor gets, and those for which either value may be the current one."""
    old, new, current = _parts(before), _parts(after), _parts(survivor)
    passed: set[str] = set()
    doubtful: set[str] = set()
    for part in (part for part in parts if _element(part) not in _NOT_PASSED_ON):
        if part == _DEATH and _is_dead(stated) and _is_dead(after) and not _is_dead(survivor):
            was_denied = _is_dead(before) and (current[part] or part_time(survivor, part))
            (doubtful if was_denied else passed).add(part)
        elif old[part] == new[part]:
            continue
        elif old[part] == current[part]:
            passed.add(part)
        elif part == _DEATH:  # "alive" from a sender that never knew of the death says nothing about it
            if _is_dead(survivor) and (_is_dead(before) or _is_dead(after)):
                doubtful.add(part)
        elif new[part]:  # if the retired record had no value, this one may be older than the survivor's
            (passed if old[part] else doubtful).add(part)
    return passed, doubtful


def _limited_to(parts: Collection[str], instructions: Instructions) -> Instructions:
    """Return instructions that delete only these parts, or their children such as `address.district`."""
    deleted = [
        rule
        for rule in instructions.get("delete", ())
        if part_name(rule.partition("=")[0]) in parts or rule.rpartition(".")[0] in parts
    ]
    return {**instructions, "delete": deleted}


def _parts(patient: Resource) -> defaultdict[str, list[object]]:
    parts: defaultdict[str, list[object]] = defaultdict(list)
    for element in split_resource(patient):
        parts[element.part].append(content_key(element))
    return parts


def _element(part: str) -> str:
    return part.partition(":")[0].partition(".")[0]


def _is_dead(patient: Resource) -> bool:
    return "deceasedDateTime" in patient or patient.get("deceasedBoolean") is True
