"""Files the visits, orders and results that a message writes on the patient who has survived a merge.

Senders go on using a retired number, so the number in a message must not decide where a resource is.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource, objects_in
from drivers.fhir.patient_types import with_patients
from drivers.fhir.results.groups import OBSERVATION, ORDER, REPORT, SPECIMEN
from drivers.fhir.results.identity import targets
from drivers.fhir.studies import TYPE as STUDY
from drivers.fhir.updates.chart_merges import successors
from drivers.fhir.updates.metadata import has_same_content
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.visit_lookup import VISIT

_TYPES: Final = (VISIT, ORDER, REPORT, OBSERVATION, SPECIMEN, STUDY)


async def file_on_survivors(pending: PendingState) -> None:
    """Give the transaction's resources to the surviving patient. A report takes its results with it."""
    written = list(pending.written(*_TYPES))
    subjects = dict.fromkeys(subject for _, resource in written for subject in targets(resource, "subject"))
    if not any([await _is_merged(subject, pending) for subject in subjects]):
        return
    if all([await _is_repeated(address, resource, pending) for address, resource in written]):
        return
    for address, resource in list(pending.written(*_TYPES)):  # without those that were found
        if _may_move(address, resource, pending):
            await _move(address, pending)
    for address, report in list(pending.written(REPORT)):
        members = [pending.address(path) for name in ("result", "specimen") for path in targets(report, name)]
        has_others = not all(map(pending.is_written, members))
        if not has_others or await _changes_patient(address, report, pending):
            for member in members:
                await _move(member, pending)


async def _is_merged(subject: str, pending: PendingState) -> bool:
    """Return whether a patient of the transaction has a link of a merge. That needs no further request."""
    if not pending.is_written(pending.address(subject)):
        return False
    patient = await pending.get(await pending.resolve(subject)) or {}
    return any(link.get("type") in {"replaces", "replaced-by"} for link in objects_in(patient, "link"))


async def _is_repeated(address: str, resource: Resource, pending: PendingState) -> bool:
    """Return whether the server has a resource as it is, as when a message is sent again after the merge."""
    if await pending.resolve(address) != address:  # a conditional create has found it
        return True
    stored = await pending.lookup.read(address) if "id" in resource else None
    if stored is None or not has_same_content(stored, resource):
        return False
    return targets(stored, "subject") == [
        await pending.resolve(item) for item in targets(resource, "subject")
    ]


def _may_move(address: str, resource: Resource, pending: PendingState) -> bool:
    if resource["resourceType"] == STUDY:  # further images are compared with the patient of a stored study
        return "id" in resource
    if resource["resourceType"] in {OBSERVATION, SPECIMEN} and not pending.instructions(address):
        # One that only gains a link, such as an organism, stays with its report.
        return not any(subject.startswith("Patient/") for subject in targets(resource, "subject"))
    return True


async def _changes_patient(address: str, report: Resource, pending: PendingState) -> bool:
    stored = await pending.lookup.read(address) or {}
    return targets(stored, "subject") != [pending.address(subject) for subject in targets(report, "subject")]


async def _move(address: str, pending: PendingState) -> None:
    resource = await pending.get(address) or {}
    for subject in targets(resource, "subject"):
        record = pending.address(subject)
        if (survivor := await survivor_of(record, pending)) != record:
            pending.put(address, resource, with_patients(resource, {subject: survivor}))


async def survivor_of(record: str, pending: PendingState) -> str:
    """Return the address of the last record that replaces this one, or else its own."""
    chain = [record]
    while following := successors(await pending.get(chain[-1]) or {}):
        successor = pending.address(following[0])
        if successor in chain:  # merged in both directions
            return record
        if await pending.get(successor) is None:
            break
        chain.append(successor)
    return chain[-1]
