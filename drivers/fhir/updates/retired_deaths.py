"""Gives the survivor of a merge a death that a message reports under the retired number.

Such a sender has missed the merge, and repeats its own copy of the old record in every message. A new address
cannot be told from an old one in another form, so all other details stay with the retired record.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.updates.chart_merges import successors
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import with_stored_times
from drivers.fhir.updates.parts import assemble_resource, split_resource
from drivers.fhir.updates.patient_details import contradicts
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.survivors import survivor_of
from drivers.fhir.updates.visit_lookup import part_time

_DEATH: Final = "deceased"


async def pass_on_deaths(pending: PendingState, *, now_s: float) -> None:
    """Pass on the death of each retired patient. Raises `UpdateRejectedError` if one is in doubt."""
    for address, after in list(pending.written("Patient")):
        stated, instructions = pending.stated(address), pending.instructions(address)
        if instructions.get("merge") != ["true"] or successors(stated) or not successors(after):
            continue
        before, path = await pending.lookup.read(address), await survivor_of(address, pending)
        if before is None or path == address or (survivor := await pending.get(path)) is None:
            continue
        if _is_dead(survivor):
            if _is_dead(before) and not _is_dead(after):
                raise _doubt("the message withdraws a death that the surviving patient has")
            # Only a death that both records shared is corrected. The survivor's own is better known.
            if _death(before) != _death(survivor) or _death(after) in {_death(before), True}:
                continue
        if not (_is_dead(stated) and _is_dead(after)):
            continue
        death = assemble_resource(item for item in split_resource(stated) if item.part == _DEATH)
        merged = merge_resource(survivor, death, {**instructions, "delete": []}, now_s=now_s)
        if _is_dead(before) and not _is_dead(merged):  # it is sent again after a newer message has denied it
            continue
        is_denied = _is_dead(before) and ("deceasedBoolean" in survivor or part_time(survivor, _DEATH))
        if (is_denied and not _is_dead(survivor)) or not _is_dead(merged):
            raise _doubt("the message reports a death, but the surviving patient is stated to be alive")
        if contradicts(stated, survivor) and contradicts(stated, before):
            raise _doubt("the message reports a death with a name and date of birth that neither record has")
        pending.put(path, survivor, with_stored_times(survivor, merged))


def _doubt(reason: str) -> UpdateRejectedError:
    return UpdateRejectedError(
        f"found a patient number that a merge has retired, and {reason}: check which is right, "
        "then send a copy with the surviving number in PID-3, or without PID-29 and PID-30"
    )


def _is_dead(patient: Resource) -> bool:
    return "deceasedDateTime" in patient or patient.get("deceasedBoolean") is True


def _death(patient: Resource) -> object:
    return patient.get("deceasedDateTime", patient.get("deceasedBoolean"))
