"""An oracle for allergies and diagnoses: what a search for a patient must find after any sequence of events.

The expected chart is computed from all events at once, by their times, so it does not depend on the order of
arrival. Nothing here is imported from the gateway.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final, NamedTuple

from tests.system.hospital.events import segment, timestamp
from tests.system.hospital.server import Resource

SENDERS: Final = ("HIS", "ED")
PATIENTS: Final = ("A", "B", "C")
CODES: Final = ("X", "Y", "Z")
LISTED: Final = "listed"  # a diagnosis without a status
ALLERGY, DIAGNOSIS = "AllergyIntolerance", "Condition"


class Fact(NamedTuple):
    """An allergy or diagnosis as a reader finds it."""

    type_: str
    patient: str
    visit: str
    code: str
    status: str


@dataclass(frozen=True)
class Listing:
    """A message with allergies or diagnoses."""

    minute: int
    sender: str
    patient: str
    type_: str
    visit: str  # empty for allergies
    codes: tuple[str, ...]
    form: str  # list, unreadable (a list with such an entry), order, or delete

    def lines(self) -> list[str]:
        event = {"order": "ORM^O01", "delete": "ADT^A08" if self.visit else "ADT^A60"}.get(
            self.form, "ADT^A08"
        )
        lines = [
            *_header(self.sender, self.minute, event, self.patient),
            segment("PV1", {2: "I", 19: self.visit}),
        ]
        codes = [*self.codes, *[""] * (self.form == "unreadable")]
        action = "D" if self.form == "delete" else ""
        if self.visit:
            lines += [segment("DG1", {1: "1", 3: code, 21: action}) for code in codes]
        elif action:
            lines += [segment("IAM", {1: "1", 3: code, 6: action}) for code in codes]
        else:
            lines += [f"AL1|1||{code}" for code in codes or ["NKA^No known allergies"]]
        return lines + [f"ORC|NW|P{self.minute}", "OBR|1|||K"] * (self.form == "order")


@dataclass(frozen=True)
class Merge:
    """The retirement of a patient number."""

    minute: int
    retired: str
    survivor: str
    event: str = "A40"  # or A47, which only changes the number

    def lines(self) -> list[str]:
        return [
            *_header("HIS", self.minute, f"ADT^{self.event}", self.survivor),
            f"MRG|{self.retired}^^^CLINIC",
        ]


def _header(sender: str, minute: int, event: str, patient: str) -> list[str]:
    return [
        f"MSH|^~\\&|{sender}|CLINIC|||{timestamp(minute)}||{event}|{minute}|P|2.5",
        f"PID|||{patient}^^^CLINIC",
    ]


def history(seed: int, steps: int) -> Iterator[Listing | Merge]:
    """Yield events in their order of arrival. Some lists are late, and retired numbers stay in use."""
    choose, current = Random(seed), list(PATIENTS)
    numbers = {patient: patient for patient in PATIENTS}
    stated: dict[tuple[str, ...], set[str]] = {}
    for step in range(steps):
        minute = 700 + 10 * step
        if len(current) > 1 and choose.random() < 0.15:
            retired, survivor = choose.sample(current, 2)
            current.remove(retired)
            yield Merge(minute, numbers[retired], numbers[survivor])
            continue
        if (patient := current[0]) == numbers[patient] and choose.random() < 0.1:
            numbers[patient] += "N"
            yield Merge(minute, patient, numbers[patient], "A47")
            continue
        sender, patient = choose.choices(SENDERS, (5, 1))[0], choose.choices(PATIENTS, (6, 2, 1))[0]
        visit = choose.choices(["", f"{patient}1", f"{patient}2"], (4, 3, 1))[0]
        known = stated.setdefault((sender, patient, visit), set())
        form = choose.choice(["list"] * 5 + ["unreadable", "order"] + ["delete"] * 2 * bool(known))
        pool = sorted(known) if form == "delete" else CODES
        codes = tuple(choose.sample(pool, choose.randint(bool(visit) or form != "list", min(2, len(pool)))))
        # A deletion leaves no trace in a record that it finds no entry in, so a retired number is never late.
        if form in {"list", "order"} and patient in current and choose.random() < 0.3:
            minute -= 10 * choose.randint(1, 6) + 1 + step % 9
        known.update(codes)
        yield Listing(minute, sender, numbers[patient], DIAGNOSIS if visit else ALLERGY, visit, codes, form)


def expected_chart(events: Sequence[Listing | Merge], *, is_complete: bool) -> list[Fact]:
    """Return the chart after these events. `is_complete` is what the route declares about its lists."""
    owners = {patient: patient for patient in PATIENTS}
    lists: dict[tuple[str, str, str, str], dict[str, str]] = {}
    mentions: set[tuple[str, str, str]] = set()  # sender, patient and allergen that came only with an order
    listed: set[tuple[str, str, str]] = set()  # the same, once a complete list has covered it
    for event in sorted(events, key=lambda event: event.minute):
        if isinstance(event, Merge):
            owners = {
                number: event.survivor if owner == event.retired else owner
                for number, owner in owners.items()
            }
            continue
        patient = event.patient.removesuffix("N")  # a changed number continues the lists of the old one
        if event.form == "order" and event.visit:
            continue  # the diagnosis of an order is only its reason
        statuses = lists.setdefault((event.type_, event.sender, patient, event.visit), {})
        if event.form == "delete" and not event.visit and owners[patient] == event.patient:
            for (type_, sender, number, _), merged in lists.items():
                if (type_, sender, owners[number]) == (ALLERGY, event.sender, event.patient):
                    merged |= dict.fromkeys(merged.keys() & event.codes, "inactive")
        if event.form == "list" and is_complete:
            statuses |= {code: "inactive" for code, status in statuses.items() if status == "active"}
        # Under the surviving number, a list also ends the sender's allergies of the merged records:
        # all of them if it is complete, and otherwise those that it repeats.
        retired = [number for number in owners if number != patient and owners[number] == event.patient]
        for number in retired if event.form in {"list", "unreadable"} and not event.visit else ():
            codes = set(lists.get((ALLERGY, event.sender, number, ""), {}))
            codes &= set(CODES if event.form == "list" and is_complete else event.codes)
            copies = {(sender, code) for sender, own, code in mentions - listed if own == number}
            for sender, code in copies | {(event.sender, code) for code in codes}:
                lists[ALLERGY, sender, number, ""] |= {code: "inactive"} if code in codes else {}
        ended = "entered-in-error" if event.visit else "inactive"
        statuses |= dict.fromkeys(event.codes, ended if event.form == "delete" else "active")
        if not event.visit:
            stated = {(event.sender, patient, code) for code in event.codes}
            mentions = mentions | stated if event.form == "order" else mentions - stated
            removed = set(event.codes) if event.form == "delete" else set()
            if event.form == "list" and is_complete:
                listed |= {(event.sender, patient, code) for code in statuses}
                removed = statuses.keys() - event.codes
            for sender, number, code in mentions - listed:
                if number == patient and code in removed:
                    lists[ALLERGY, sender, number, ""][code] = "inactive"
    return sorted(
        Fact(type_, owners[patient], visit, code, LISTED if visit and status == "active" else status)
        for (type_, _, patient, visit), statuses in lists.items()
        for code, status in statuses.items()
    )


def read_chart(resources: dict[str, Resource]) -> list[Fact]:
    """Return the allergies and diagnoses on a server. Each has at most one status."""

    def number(reference: Resource | None) -> str:
        return resources[reference["reference"]]["identifier"][0]["value"] if reference else ""

    facts = []
    for resource in resources.values():
        if (type_ := resource["resourceType"]) in {ALLERGY, DIAGNOSIS}:
            names = resource.keys() & {"clinicalStatus", "verificationStatus"}
            (status,) = [resource[name]["coding"][0]["code"] for name in names] or [LISTED]
            patient = number(resource.get("patient") or resource["subject"])
            code = resource["code"]["coding"][0]["code"]
            facts.append(Fact(type_, patient, number(resource.get("encounter")), code, status))
    return sorted(facts)
