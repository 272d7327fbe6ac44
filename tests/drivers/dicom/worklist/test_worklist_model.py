"""Random histories of senders with colliding numbers, compared with what the hospitals mean.

The model refers to patients and procedures as objects. It never matches a number.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from itertools import count

import pytest

from drivers.dicom.worklist.attributes import START_TIME, STATE
from tests.drivers.dicom.worklist.department import APPLIED, NO_EFFECT, pid, procedure, pv1
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

SENDERS = ("NORTH", "SOUTH", "EAST WING")


@dataclass(eq=False)
class Person:
    number: str
    authority: str
    name: str
    retired: list = field(default_factory=list)


@dataclass(eq=False)
class Order:
    person: Person
    sender: str
    placer: str
    visit: str
    has_fillers: bool
    has_ids: bool
    has_only_studies: bool = False  # nothing else tells its procedures apart


@dataclass(eq=False)
class Exam:
    order: Order
    code: str
    filler: str
    accession: str
    ordered_for: Person
    is_moved: bool = False
    time: str = "0800"
    state: str = "SCHEDULED"

    @property
    def listed_accession(self):
        return "-" if self.order.has_only_studies else self.accession


class Hospitals:
    def __init__(self, site, seed):
        self.site, self.random, self.unique = site, random.Random(seed), count()
        self.people = [
            Person(number, sender, f"N{next(self.unique)}") for sender in SENDERS for number in "12"
        ]
        self.placers, self.fillers = ({sender: count(1) for sender in SENDERS} for _ in range(2))
        self.exams = []

    def flip(self):
        return self.random.random() < 0.5

    def number(self, person, sender, *, may_be_bare=True):
        authority = "" if may_be_bare and sender == person.authority and self.flip() else person.authority
        return f"{person.number}^^^{authority}^{self.random.choice(('', 'MR', 'PI'))}~999^^^INSURER"

    def mrg(self, old, new, sender):
        return f"MRG|{self.number(old, sender, may_be_bare=old.authority == new.authority)}"

    def pid(self, person, sender):
        return pid(self.number(person, sender), person.name)

    def send_order(self, control, exam, status=""):
        order = exam.order
        placer, filler, sender = order.placer, exam.filler, order.sender
        if control != "NW" and filler and self.flip():
            placer, filler = (placer, "") if self.flip() else ("", filler)
        if control != "NW" and "^" in placer:
            sender = self.random.choice(SENDERS)
        ids = (f"R{exam.code}", "S") if order.has_ids else ("", "")
        accession = exam.accession if control == "NW" or not filler or self.flip() else ""
        request = procedure(
            control, placer, filler, exam.code, status=status, time=exam.time, ids=ids, f18=accession
        )
        if order.has_only_studies:
            request = f"{request.replace(exam.accession, '')}\rZDS|1.2.{exam.accession[1:]}"
        if control == "NW":
            request = f"AL1|1||Iodine\r{request}"
        person = self.random.choice([order.person, *order.person.retired])
        return self.site.order(pv1(order.visit), request, patient=self.pid(person, sender), sender=sender)

    def add(self):
        if self.exams and self.flip():
            order = self.random.choice(self.exams).order
        else:
            sender = self.random.choice(SENDERS)
            placer = str(next(self.placers[sender]))
            visit = f"{placer}^^^{sender}"
            placer += f"^{sender}" if self.flip() else ""
            order = Order(self.random.choice(self.people), sender, placer, visit, self.flip(), self.flip())
            order.has_only_studies = not order.has_fillers and not order.has_ids and self.flip()
        filler = str(next(self.fillers[order.sender])) if order.has_fillers else ""
        self.exams.append(
            Exam(order, self.random.choice("XYZ"), filler, f"A{next(self.unique)}", order.person)
        )
        return self.send_order("NW", self.exams[-1])

    def reschedule(self):
        exam = self.random.choice(self.exams)
        exam.time = f"{self.random.randrange(24):02}00"
        return self.send_order(self.random.choice(("XO", "SC")), exam, "SC")

    def complete(self):
        exam = self.random.choice(self.exams)
        exam.state = "COMPLETED"
        return self.send_order("SC", exam, "CM")

    def cancel(self):
        return self.send_order("CA", self.exams.pop(self.random.randrange(len(self.exams))))

    def rename(self):
        person, sender = self.random.choice(self.people), self.random.choice(SENDERS)
        person.name = f"N{next(self.unique)}"
        return self.site.adt("A08", self.pid(person, sender), sender=sender)

    def merge(self):
        if len(self.people) == 2:
            return self.rename()
        (old, new), sender = self.random.sample(self.people, 2), self.random.choice(SENDERS)
        self.people.remove(old)
        new.retired += [old, *old.retired]
        for exam in self.exams:
            if exam.order.person is old:
                exam.order.person = new
        return self.site.adt("A40", self.pid(new, sender), self.mrg(old, new, sender), sender=sender)

    def move(self):
        order = self.random.choice(self.exams).order
        former = order.person
        order.person = self.random.choice([person for person in self.people if person is not former])
        merge = f"{self.mrg(former, order.person, order.sender)}||||{order.visit}"
        for exam in self.exams:
            if exam.order is order:
                exam.is_moved = True
        return self.site.adt(
            "A45", self.pid(order.person, order.sender), merge, pv1(order.visit), sender=order.sender
        )

    def replay(self):
        return self.site.resend(self.random.randrange(len(self.site.messages)))

    def crash(self):
        return [self.site.deliver(index) for index in range(len(self.site.messages))[-3:]][-1]

    def step(self):
        others = self.reschedule, self.complete, self.cancel, self.rename, self.merge, self.move, self.crash
        return self.random.choice(
            [self.add] * 3 + ([*others, self.replay, self.replay] if self.exams else [])
        )()

    def check_allergies(self):
        listed = self.site.values("AccessionNumber", "Allergies")
        for exam in self.exams:
            if f"{exam.accession} Iodine" in listed:
                assert exam.ordered_for in (exam.order.person, *exam.order.person.retired)
            else:
                assert exam.is_moved or exam.order.has_only_studies

    def expected(self):
        return sorted(
            f"{exam.code} {exam.order.person.number} {exam.order.person.name} {exam.time} {exam.state} "
            f"{exam.listed_accession}"
            for exam in self.exams
        )


@seeds(6, of=20)
def test_worklist_shows_each_due_procedure_under_its_patient(site, seed):
    hospitals = Hospitals(site, seed)
    for _ in range(60):
        assert hospitals.step() in {APPLIED, NO_EFFECT}, site.messages[-1]
        listed = site.listed("PatientID", "PatientName", START_TIME, STATE, "AccessionNumber")
        assert listed == hospitals.expected()
        hospitals.check_allergies()
