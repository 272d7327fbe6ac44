"""A model of what a hospital's records must contain after a history.

The rules come from HL7 v2.5: 2.5.3 (empty and null fields), chapter 3 (visits and merges), and 7.4.2.11
(table 0085). The model imports nothing from the gateway and does not know how it identifies resources.
A message that has two meanings must be dead-lettered, and change nothing: see `Doubt`.
"""

from __future__ import annotations

from collections import Counter
from copy import deepcopy
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, Final

from tests.system.hospital.events import (
    NULL,
    PID_FIELDS,
    Adt,
    Edit,
    Event,
    Merge,
    Observation,
    Order,
    Oru,
    VisitChange,
    as_sent,
    bare,
)

Fact = tuple[Any, ...]
STATUSES: Final = {"P": "preliminary", "F": "final", "U": "final", "C": "corrected"}


class Doubt(Enum):
    """Why a message has two meanings. The value is a part of the reason for its dead letter."""

    OMITTED_LINES = "separate findings"  # a whole shorter text, or a correction of only some findings


class ImpossibleEventError(Exception):
    """No correct sender produces this event now, or its meaning would be ambiguous."""


def require(condition: object) -> None:
    if not condition:
        raise ImpossibleEventError


@dataclass
class Visit:
    patient: str
    minute: int  # time of the latest event
    fields: dict[str, Any] = field(default_factory=dict)


@dataclass
class Report:
    patient: str
    sample: str
    minute: int
    results: dict[str, Observation] = field(default_factory=dict)  # by code
    visit: str = ""
    is_unfinished: bool = False


@dataclass
class Model:
    patients: dict[str, dict[str, Any]] = field(default_factory=dict)
    merged: dict[str, str] = field(default_factory=dict)  # retired number: the number that replaced it
    visits: dict[str, Visit] = field(default_factory=dict)
    reports: list[Report] = field(default_factory=list)
    orders: list[Order] = field(default_factory=list)  # the last event of each
    former_visits: list[tuple[str, str]] = field(default_factory=list)  # patient and visit

    def apply(self, event: Event) -> Doubt | None:
        """Change the records, or return why they must stay. Raises `ImpossibleEventError`.

        Repeats and failures change nothing.
        """
        if isinstance(event, Oru) and (doubt := self._doubt(event)):
            deepcopy(self)._change(event)  # it must be possible nevertheless
            return doubt
        self._change(event)
        return None

    def _doubt(self, oru: Oru) -> Doubt | None:
        for report in self._uses(oru):
            if report.minute == oru.minute:
                omits = any(_omits_lines(new, report.results.get(new.code)) for new in oru.observations)
                return Doubt.OMITTED_LINES if omits and not oru.has_whole_texts else None
        return None

    def _change(self, event: Event) -> None:
        require(getattr(event, "patient", None) not in self.merged)
        if getattr(event, "is_bare", False):
            self._require_single_candidates(event)
        match event:
            case Order():
                self._order(event)
            case VisitChange():
                self._change_visit(event)
            case Adt():
                self._adt(event)
            case Merge():
                self._merge(event)
            case Oru():
                self._oru(event)
            case Edit(patient, visit, name, value):
                require(visit in self.visits if visit else patient in self.patients)
                (self.visits[visit].fields if visit else self.patients[patient])[name] = value
        for keys in (
            [(patient, as_sent(visit)) for patient, visit in self._visit_numbers()],
            [(order.patient, order.filler) for order in self.orders],
            [(report.patient, report.sample, report.minute) for report in self.reports],
            [key[:2] for key in {(report.patient, report.sample, report.visit) for report in self.reports}],
        ):
            require(len(set(keys)) == len(keys))

    def _visit_numbers(self) -> set[tuple[str, str]]:
        return {*self.former_visits, *((visit.patient, number) for number, visit in self.visits.items())}

    def _require_single_candidates(self, event: Adt | Order | Oru) -> None:
        """A number without an authority must be known, and fit only one of the patient's numbers."""
        known = {
            "visit": self._visit_numbers(),
            "filler": {(order.patient, order.filler) for order in self.orders},
            "sample": {(report.patient, report.sample) for report in self.reports},
        }
        for name, numbers in known.items():
            if number := getattr(event, name, ""):
                own = [other for patient, other in numbers if patient == event.patient]
                require([other for other in own if bare(other) == bare(number)] == [number])

    def _require_visit(self, patient: str, visit: str) -> None:
        require(visit in self.visits and self.visits[visit].patient == patient)

    def _order(self, order: Order) -> None:
        self._require_visit(order.patient, order.visit)
        if order.control != "NW":
            key = order.visit, order.placer, order.filler
            earlier = [old for old in self.orders if (old.visit, old.placer, old.filler) == key]
            require(earlier and earlier[0].control != "CA")
            require(order.control == "XO" or earlier[0].service == order.service)
            self.orders.remove(earlier[0])
        self.orders.append(order)

    def _change_visit(self, change: VisitChange) -> None:
        self._require_visit(change.old, change.old_visit)
        require((change.old, change.old_visit) != (change.patient, change.visit))
        visit = self.visits.pop(change.old_visit)
        self.former_visits.append((change.old, change.old_visit))
        self.patients.setdefault(change.patient, {})
        if change.trigger == "A42":
            self._require_visit(change.patient, change.visit)
        else:
            self.visits[change.visit] = replace(visit, patient=change.patient, minute=change.minute)
        for records in (self.reports, self.orders):
            for index, record in enumerate(records):
                if record.visit == change.old_visit:
                    records[index] = replace(record, patient=change.patient, visit=change.visit)

    def _adt(self, adt: Adt) -> None:
        visit = self.visits.setdefault(adt.visit, Visit(adt.patient, adt.minute))
        require(visit.patient == adt.patient)
        patient = self.patients.setdefault(adt.patient, {})
        is_closed = "end" in visit.fields
        if adt.minute < visit.minute:
            # Whether a late message may change other fields is not defined, so it has none.
            require(is_closed and not adt.fields and adt.trigger in {"A01", "A02", "A08"})
            require(adt.trigger != "A01" or visit.fields.get("start", adt.minute) == adt.minute)
        else:
            require(adt.trigger in ({"A08", "A13"} if is_closed else {"A01", "A02", "A03", "A08"}))
            require(adt.trigger != "A01" or "start" not in visit.fields)
            visit.minute = adt.minute
        for name, value in adt.fields:
            record = patient if name in PID_FIELDS else visit.fields
            if value == NULL:
                record.pop(name, None)
            else:
                record[name] = value
        if adt.trigger == "A13":
            del visit.fields["end"]
        elif adt.trigger in {"A01", "A03"}:
            visit.fields["start" if adt.trigger == "A01" else "end"] = adt.minute

    def _merge(self, merge: Merge) -> None:
        require(merge.old != merge.patient and merge.old in self.patients)
        self.patients.setdefault(merge.patient, {})
        del self.patients[merge.old]
        self.merged[merge.old] = merge.patient
        for record in (*self.visits.values(), *self.reports):
            if record.patient == merge.old:
                record.patient = merge.patient
        self.orders = [
            replace(order, patient=merge.patient) if order.patient == merge.old else order
            for order in self.orders
        ]
        self.former_visits += [
            (merge.patient, visit) for old, visit in self.former_visits if old == merge.old
        ]

    def _oru(self, oru: Oru) -> None:
        self.patients.setdefault(oru.patient, {})
        report = self._report(oru)
        report.is_unfinished = oru.status == "P"
        require(report.visit == oru.visit)
        if oru.visit:
            self._require_visit(oru.patient, oru.visit)
        for new in oru.observations:
            old = report.results.get(new.code)
            if new.status == "C":
                require(old and old.status != "P")
                # Among several uses of a sample number, only the time shows which one is meant.
                require(old.minute == new.minute or len(self._uses(oru)) == 1)
            elif new.status in {"D", "W", "U"}:
                require(old and old.minute == new.minute and (new.status != "U" or old.status == "P"))
            else:  # A final result can be sent again, but only a correction changes it.
                require(old is None or old == new or (old.status == "P" and old.minute == new.minute))
                # Numbered lines can become final one by one, so omitting one says nothing about it.
                require(old is None or not old.has_sub_ids or len(new.lines) >= len(old.lines))
            if new.status in {"D", "W"}:
                del report.results[new.code]
            else:
                report.results[new.code] = replace(old, status="F") if new.status == "U" else new
        sent = {new.code for new in oru.observations}
        if oru.status != "P" and any(new.status in "FC" for new in oru.observations):
            report.results = {
                code: old for code, old in report.results.items() if old.status != "P" or code in sent
            }
        if oru.has_whole_texts:  # it withdraws the texts that it omits, also those of other codes
            report.results = {code: old for code, old in report.results.items() if old.unit or code in sent}

    def _uses(self, oru: Oru) -> list[Report]:
        return [
            report for report in self.reports if (report.patient, report.sample) == (oru.patient, oru.sample)
        ]

    def _report(self, oru: Oru) -> Report:
        """Find the report that a message is about, move it to a corrected time, or start a new one."""
        uses = self._uses(oru)
        for report in uses:
            if report.minute == oru.minute:
                return report
        if oru.status != "C":
            # It would be the next version of an unfinished report: `result_model.py` has those.
            require(not any(report.is_unfinished for report in uses))
            self.reports.append(Report(oru.patient, oru.sample, oru.minute, visit=oru.visit))
            return self.reports[-1]
        require(len(uses) == 1)
        require(
            {observation.code for observation in oru.observations if observation.status == "C"}
            == set(uses[0].results)
        )
        uses[0].minute = oru.minute
        return uses[0]

    def facts(self) -> Counter[Fact]:
        """Return everything that a reader of the records must find, and how often."""
        facts: list[Fact] = [("merged", old, new) for old, new in self.merged.items()]
        for number, fields in self.patients.items():
            facts += [("patient", number), *(("patient", number, *item) for item in fields.items())]
        for order in self.orders:
            numbers, status = (
                f"{order.placer}+{order.filler}",
                "revoked" if order.control == "CA" else "active",
            )
            facts.append(("order", order.patient, as_sent(order.visit), numbers, order.service, status))
        for key, visit in self.visits.items():
            number = as_sent(key)
            facts.append(
                ("visit", number, visit.patient, "finished" if "end" in visit.fields else "in-progress")
            )
            facts += [("visit", number, *item) for item in visit.fields.items()]
        for report in self.reports:
            heading = (report.patient, report.sample, report.minute)
            if report.results:
                facts.append(("report", *heading))
            for observation in report.results.values():
                minute = report.minute if observation.minute is None else observation.minute
                for line in observation.lines:
                    status = STATUSES[observation.status]
                    facts.append(
                        (
                            "result",
                            report.patient,
                            observation.code,
                            minute,
                            status,
                            line,
                            observation.unit,
                            observation.flag,
                        )
                    )
                    facts.append(("in report", *heading, line))
                    if report.visit:
                        facts.append(("in visit", report.patient, as_sent(report.visit), line))
        return Counter(facts)

    def optional_facts(self) -> Counter[Fact]:
        """Return the facts that may be present or absent: reports whose results were all deleted."""
        return Counter(
            ("report", report.patient, report.sample, report.minute)
            for report in self.reports
            if not report.results
        )


def _omits_lines(new: Observation, old: Observation | None) -> bool:
    """Return whether a correction has fewer numbered lines."""
    if old is None or new.status != "C" or not new.has_sub_ids:
        return False
    return len(new.lines) < len(old.lines)
