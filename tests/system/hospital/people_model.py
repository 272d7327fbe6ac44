"""Random histories in which the numbers of different people overlap, with an oracle that knows who is who.

Record numbers, case numbers and external numbers come from one small range, and most have no authority.
Every visit, allergy and result carries the name of its person, so the oracle needs no rule of the gateway.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from tests.system.hospital.events import segment, timestamp
from tests.system.hospital.harness import Hospital
from tests.system.hospital.server import Resource

ROUTES: Final = ({"to": "ehr", "map": "lists-to-fhir"},)
PEOPLE: Final = 5
NOBODY: Final = "nobody"


@dataclass(frozen=True)
class Person:
    tag: str
    record: int
    case: int
    external: int
    name: str
    born: str


@dataclass(frozen=True)
class Message:
    """`mark` is the tag of its person and a serial number. A doubtful message may be dead-lettered."""

    mark: str
    text: str
    is_doubtful: bool


class PeopleGenerator:
    def __init__(self, seed: int, prefix: str) -> None:
        self.random, self.prefix, self.serial = random.Random(seed), prefix, 0
        numbers = range(1, PEOPLE + 3)
        self.waiting = [
            Person(
                f"person{record}",
                record,
                self.random.choice(numbers),
                self.random.choice(numbers),
                f"FAMILY{record}^GIVEN{record}",
                f"19{50 + record}0101",
            )
            for record in self.random.sample(numbers, PEOPLE)
        ]
        self.versions: dict[str, list[Person]] = {}  # of the admitted people, oldest first

    def history(self, steps: int) -> Iterator[Message]:
        kinds = [
            self.admit,
            self.update,
            self.rename,
            self.result,
            self.laboratory,
            self.mistyped,
            self.monitor,
        ]
        yield self.admit()
        for _ in range(steps):
            yield self.random.choices(kinds, [4, 2, 1, 2, 2, 1, 1])[0]()

    def admit(self) -> Message:
        if not self.waiting:
            return self.update()
        person = self.waiting.pop()
        self.versions[person.tag] = [person]
        return self.adt("A01", person)

    def update(self) -> Message:
        return self.adt("A08", self.anyone()[-1])

    def rename(self) -> Message:
        versions = self.anyone()
        versions.append(
            replace(versions[-1], name=f"NEW{self.serial}^NAME", born=f"{1900 + self.serial}0202")
        )
        return self.adt("A08", versions[-1])

    def result(self) -> Message:
        """From an analyser that has the record number, and possibly outdated details or none."""
        person = self.random.choice(self.anyone())
        details = self.random.choice([{}, {5: person.name.title(), 7: person.born}])
        return self.oru(person.tag, {3: self.number(person.record), **details})

    def laboratory(self) -> Message:
        """From a laboratory with its own numbers, which has the record number in PID-2."""
        person = self.anyone()[-1]
        pid = {2: self.number(person.record), 3: f"{self.number(person.record)}^^^LAB", 5: person.name}
        if self.random.random() < 0.3:
            return self.oru(person.tag, pid, is_doubtful=True)
        return self.oru(person.tag, {**pid, 7: person.born})

    def mistyped(self) -> Message:
        person, other = self.anyone()[-1], self.anyone()[-1]
        pid = {3: self.number(other.record), 5: person.name, 7: person.born}
        return self.oru(person.tag, pid, is_doubtful=person != other)

    def monitor(self) -> Message:
        return self.oru(NOBODY, {3: "^^^Hospital^PI"})

    def anyone(self) -> list[Person]:
        return self.random.choice(list(self.versions.values()))

    def number(self, number: int) -> str:
        return f"{self.prefix}{number}"

    def adt(self, trigger: str, person: Person) -> Message:
        numbers = {2: person.external, 3: person.record, 4: person.case}
        pid = {field: self.number(number) for field, number in numbers.items()}
        pid |= {5: person.name, 7: person.born}
        visit = segment("PV1", {2: "I", 3: "MARK", 19: f"{self.prefix}V{person.record}"})
        return self.message(f"ADT^{trigger}", person.tag, pid, visit, "AL1|1|DA|^MARK")

    def oru(self, tag: str, pid: dict[int, str], *, is_doubtful: bool = False) -> Message:
        order = segment("OBR", {3: f"{self.prefix}S{self.serial % 2}", 4: "K", 7: timestamp(self.serial)})
        message = self.message("ORU^R01", tag, pid, order, "OBX|1|ST|K||MARK||||||F")
        return replace(message, is_doubtful=is_doubtful)

    def message(self, type_: str, tag: str, pid: dict[int, str], *segments: str) -> Message:
        self.serial += 1
        header = (
            f"MSH|^~\\&|APP|CLINIC|GW||{timestamp(self.serial)}||{type_}|{self.prefix}{self.serial}|P|2.5"
        )
        mark = f"{tag}-{self.serial}"
        text = "".join(f"{line}\r" for line in (header, segment("PID", pid), *segments))
        return Message(mark, text.replace("MARK", mark), is_doubtful=False)


def check_people(site: Hospital, seed: int, steps: int = 20) -> str | None:
    """Play a new history. Return its messages up to the first fault, and that fault."""
    site.start_history()
    generator, sent = PeopleGenerator(seed, site.records.prefix), []
    for message in generator.history(steps):
        sent.append(message.text.replace("\r", "\n"))
        reason = site.send(message.text)
        if reason and not message.is_doubtful:
            return "\n".join([*sent, f"dead-lettered: {reason}"])
        if faults := list(_faults(site.server.read(), generator, message, is_stored=not reason)):
            return "\n".join([*sent, *faults])
    return None


def _faults(
    resources: dict[str, Resource], generator: PeopleGenerator, last: Message, *, is_stored: bool
) -> Iterator[str]:
    marks, people = set(), defaultdict(set)
    for resource in resources.values():
        if mark := _mark(resource):
            marks.add(mark)
            patient = resource.get("subject", resource.get("patient", {})).get("reference")
            people[patient].add(mark.partition("-")[0])
    if (last.mark in marks) != is_stored:
        yield f"{last.mark} is {'missing' if is_stored else 'stored, although it was dead-lettered'}"
    if people.pop(None, {NOBODY}) != {NOBODY}:
        yield "a resource of a known person has no patient"
    records = [path for path in resources if path.startswith("Patient/")]
    if len(records) != len(generator.versions):
        yield f"{len(records)} records for {len(generator.versions)} people"
    for path, tags in people.items():
        name = resources[path].get("name", [{}])[0].get("family")
        names = {generator.versions[tag][-1].name.partition("^")[0] for tag in tags - {NOBODY}}
        if len(tags) > 1 or names != {name}:
            yield f"the record of {name} has resources of {sorted(tags)}"


def _mark(resource: Resource) -> str:
    match resource:
        case {"resourceType": "Observation", "valueString": mark}:
            return mark
        case {"resourceType": "AllergyIntolerance", "code": {"text": mark}}:
            return mark
        case {"resourceType": "Encounter", "location": locations}:
            return locations[-1]["location"]["display"]
    return ""
