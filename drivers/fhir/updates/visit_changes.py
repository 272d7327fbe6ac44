"""Applies the events that move, merge or renumber visits and accounts (HL7 v2, chapter 3, "Merging").

The Patient entry has the instructions: `visits` for the kind of event, `prior` for each MRG segment, and
`account` for the current account number.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import WITHDRAWN, objects, path_of, targets
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry, Instructions, condition_of, update_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.parts import ACCOUNT_ID
from drivers.fhir.updates.patients import condition_for_number
from drivers.fhir.updates.prior_numbers import PriorNumbers, prior_numbers, read_number
from drivers.fhir.updates.second_numbers import require_record_number
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import update_entry
from drivers.fhir.updates.visit_copies import joined_visit, retired_visit
from drivers.fhir.updates.visit_data import VisitData
from drivers.fhir.updates.visit_events import with_event
from drivers.fhir.updates.visit_lookup import (
    CLOSED,
    MOVED_FROM,
    accounts_of,
    event_time,
    find_visits,
    holders_of,
    is_retired,
    part_time,
    single_visit,
    unique_of,
    visit_numbers,
    visits_of,
    with_account,
    with_number,
)
from drivers.fhir.updates.visits import as_new_visit, for_stored_visit, patient_of_visit
from gateway.core.documents.clinical_identity import DoubtfulMatchError

_PRESENT: Final = frozenset({"in-progress", "onleave"})
_COURSE: Final[tuple[str, ...]] = ("status", "_status", "period", "location")  # a merge ends no stay
_NOT_INHERITED: Final = frozenset({"id", "identifier", "partOf", "subject", "text"})


async def change_visits(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries, with updates of the prior visits and their data. Raises `DoubtfulMatchError`."""
    for patient in [entry for entry in entries if condition_of(entry, "Patient")]:
        if "visits" in update_instructions(patient):
            entries = await _VisitChange(patient, entries, server).apply()
    return entries


class _VisitChange:
    """One event for one patient."""

    def __init__(self, patient: BundleEntry, entries: Sequence[BundleEntry], server: ServerState) -> None:
        instructions = update_instructions(patient)
        self._patient: Final = patient
        self._url: Final = str(patient.get("fullUrl"))
        self._kind: Final = instructions["visits"][0]
        self._account: Final = read_number(instructions.get("account", [""])[0])
        self._time: Final[Instructions] = {"time": instructions.get("time", [""])}
        self._entries: Final = list(entries)
        self._server: Final = server
        self._lookup: Final = ResultLookup(server, entries)
        self._data: Final = VisitData(self._lookup, server, self._url)
        self._updates: Final[dict[str, BundleEntry]] = {}  # by the path of a stored visit

    async def apply(self) -> list[BundleEntry]:
        """Return the new entries of the transaction."""
        visits = [entry for entry in self._entries if patient_of_visit(entry) == self._url]
        priors = prior_numbers(self._patient) or [PriorNumbers({}, {}, {})]
        if len(priors) == 1 and not priors[0].visit:
            priors *= len(visits) or 1
        if len(visits) not in {0, len(priors)}:
            if self._kind != "merge-patient":
                raise DoubtfulMatchError("expected one PV1 with a visit of its own for each MRG")
            visits = []
        for index, prior in enumerate(priors):
            await self._apply_prior(prior, visits[index] if visits else None)
        return [*self._entries, *self._updates.values(), *await self._data.updates()]

    async def _apply_prior(self, prior: PriorNumbers, entry: BundleEntry | None) -> None:
        owner = await self._prior_patient(prior, entry)
        if owner == self._url and not prior.visit and not prior.account:
            return
        visits = await visits_of(owner, self._lookup)
        has_number = entry is not None and bool(visit_numbers(entry["resource"]))
        in_account = []
        if (
            prior.account
            and not prior.visit
            and not (has_number and self._kind in {"move", "replace", "succeed"})
        ):
            in_account = with_account(prior.account, visits)
        if prior.visit:
            source = with_number(prior.visit, visits)
        elif entry is not None and self._kind == "succeed":
            source = single_visit([visit for visit in in_account if visit.get("status") not in CLOSED])
        elif entry is not None:
            # The account number in the entry is already the new one.
            resource = {**entry["resource"], "account": [{"identifier": prior.account}]}
            former = {**entry, "resource": resource} if prior.account else entry
            sources = await find_visits(former, owner, self._lookup)
            source = sources[0] if sources and in_account and not has_number else single_visit(sources)
        else:
            source = None
        if self._kind == "succeed":
            await self._end(source, entry)
            return
        if source is not None and not is_retired(source):
            await self._change(source, entry)
        elif source is None and not in_account and self._kind.startswith("move"):
            await self._require_nothing_to_move(prior, entry, owner, visits)
        for visit in in_account:
            if path_of(visit) not in self._updates:
                await self._change(visit, None)

    async def _prior_patient(self, prior: PriorNumbers, entry: BundleEntry | None) -> str:
        """Return the address of the patient who has the prior visit."""
        if self._kind not in {"move", "move-account", "merge-patient"}:
            return self._url
        if prior.patient:
            condition = await condition_for_number(prior.patient, self._server)
            if self._kind != "merge-patient":  # `identify_patients` checks the number of a merge
                await require_record_number(condition, {}, self._server)
            return f"Patient?{condition}"
        if (
            entry is None
            or self._kind == "merge-patient"
            or await find_visits(entry, self._url, self._lookup)
        ):
            return self._url
        holders = await holders_of(unique_of(entry["resource"]), self._lookup)
        return next((path for visit in holders for path in targets(visit, "subject")), self._url)

    async def _require_nothing_to_move(
        self, prior: PriorNumbers, entry: BundleEntry | None, owner: str, visits: Sequence[Resource]
    ) -> None:
        """Accept a move without a source only if it is repeated, or if the server cannot have the visit."""
        own = await visits_of(self._url, self._lookup)
        has_number = entry is not None and bool(visit_numbers(entry["resource"]))
        if entry is not None and await find_visits(entry, self._url, self._lookup):
            return
        if prior.visit and with_number(prior.visit, own):
            return
        if prior.account and not prior.visit and with_account(self._account or prior.account, own):
            return
        numbers_of = visit_numbers if prior.visit or has_number else accounts_of
        is_named = bool(prior.visit or has_number or prior.account)
        is_elsewhere = entry is not None and await holders_of(unique_of(entry["resource"]), self._lookup)
        if is_elsewhere or any(not (is_named and numbers_of(visit)) for visit in visits if visit not in own):
            raise DoubtfulMatchError(
                "the patient in MRG-1 has no visit with this visit or account number, but the server has "
                "others that may be meant: correct MRG-1, or name the visit in MRG-5"
            )
        if set(await self._lookup.patient_records(owner)).isdisjoint(
            await self._lookup.patient_records(self._url)
        ):
            self._data.add_unknown(owner)

    async def _end(self, source: Resource | None, entry: BundleEntry | None) -> None:
        """Finish a visit that another one follows. It keeps its data."""
        if source is None or entry is None or source.get("status") in CLOSED:
            return
        if path_of(source) not in map(path_of, await find_visits(entry, self._url, self._lookup)):
            moved = update_instructions(entry).get("moved", [""])
            discharge = {**self._time, "event": ["discharge"], "moved": moved}
            self._write(source, _merge(source, {"status": "finished"}, discharge))

    async def _change(self, source: Resource, entry: BundleEntry | None) -> None:
        is_own = bool(await self._lookup.filter_by_patient(self._url, [source]))
        is_moved = not is_own and self._kind != "merge-patient"
        numbers = visit_numbers(entry["resource"] if entry else source)
        if entry is None and not is_moved:
            numbers = []
        target = with_number(numbers[0], await visits_of(self._url, self._lookup)) if numbers else None
        keeps_number = not numbers or with_number(numbers[0], [source]) is not None
        if is_moved:
            self._require_current(source, "subject")
        if path_of(target) == path_of(source) if target else keeps_number:
            base = await self._with_new_patient(source) if is_moved else source
            address = self._update(source, base, entry)
        else:
            address = await self._replace(source, target, entry)
            events = {name: source[name] for name in source.keys() & {"_status"}}
            ended = _merge(source, {"status": WITHDRAWN, **events}, self._time)
            self._write(source, retired_visit(ended, address))
        if is_moved or address != path_of(source):
            self._data.add(source, address, is_moved=is_moved)

    async def _replace(self, source: Resource, target: Resource | None, entry: BundleEntry | None) -> str:
        """Write the visit that takes the place of `source`, and return its address."""
        inherited = {name: value for name, value in source.items() if name not in _NOT_INHERITED}
        inherited["subject"] = {"reference": self._url}
        if target is None:
            assert entry is not None  # without one, the visit keeps its number
            new = await as_new_visit(entry, self._lookup)
            resource = _merge(inherited, new["resource"], update_instructions(new))
            request = {"method": "POST", "url": "Encounter", "ifNoneExist": condition_of(new, "Encounter")}
            self._entries[self._entries.index(entry)] = {**new, "resource": resource, "request": request}
            return str(entry.get("fullUrl"))
        if not is_retired(target):
            if joined := joined_visit(target, inherited, event_time(self._patient)):
                return self._update(target, joined, entry)
            is_continued = source.get("status") in _PRESENT and target.get("status") not in _PRESENT
            course = {name: source[name] for name in _COURSE if name in source} if is_continued else {}
            return self._update(target, {**target, **course}, entry)
        self._require_current(target, "status")  # the visit gets an earlier number back
        return self._update(
            target, {**inherited, "id": target["id"], "identifier": target["identifier"]}, entry
        )

    def _update(self, stored: Resource, base: Resource, entry: BundleEntry | None) -> str:
        """Replace a stored visit by `base` with the message merged into it, and return its path."""
        if entry is None:
            change: Resource = {"subject": {"reference": self._url}}
            if self._account:
                change["account"] = [{"id": ACCOUNT_ID, "identifier": self._account}]
            self._write(stored, _merge(base, change, self._time))
        else:
            self._entries.remove(entry)
            self._write(
                stored, _merge(base, for_stored_visit(entry, stored)["resource"], update_instructions(entry))
            )
            self._updates[path_of(stored)]["fullUrl"] = entry.get("fullUrl", path_of(stored))
        return path_of(stored)

    def _write(self, stored: Resource, resource: Resource) -> None:
        if path_of(stored) in self._updates:
            raise DoubtfulMatchError("found two changes of the same visit, expected a message for each")
        self._updates[path_of(stored)] = update_entry(stored, resource)

    async def _with_new_patient(self, visit: Resource) -> Resource:
        records = await self._lookup.patient_records(self._url)
        identifiers = [
            identifier
            for identifier in objects(visit.get("identifier"))
            if identifier.get("system") != MOVED_FROM or identifier.get("value") not in records
        ]
        identifiers += [
            {"use": "old", "system": MOVED_FROM, "value": path} for path in targets(visit, "subject")
        ]
        return {**visit, "identifier": identifiers, "subject": {"reference": self._url}}

    def _require_current(self, visit: Resource, part: str) -> None:
        time, stored = event_time(self._patient), part_time(visit, part)
        if time is not None and stored is not None and time.is_before(stored):
            raise DoubtfulMatchError(
                "a newer message contradicts this change of the visit: skip this one, or have it sent again "
                "with a new event time"
            )


def _merge(stored: Resource, change: Resource, instructions: Instructions) -> Resource:
    merged = merge_resource(stored, change, instructions, now_s=0)  # 0 keeps all stored event times
    return with_event(stored, change, merged, instructions, now_s=0)
