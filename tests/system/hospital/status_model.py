"""An oracle for statuses: no resource has one that no message gave, or that a later message has ended.

Nothing here is imported from the gateway.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random
from typing import Final, NamedTuple

from tests.system.hospital.events import segment, timestamp
from tests.system.hospital.server import Resource

VISIT_STATUSES: Final = {"A05": "planned", "A01": "in-progress", "A03": "finished", "A11": "cancelled"}
NEXT_EVENTS: Final = {"": ["A05", "A01"], "A05": ["A01"], "A01": ["A03", "A11"], "A03": [], "A11": []}
OTHER_MESSAGES: Final = {
    "SIU^S12": ["SCH|{n}|{n}"],
    "ORM^O01": ["ORC|NW|P{n}", "OBR|1|||K"],
    "ORU^R01": ["OBR|1||F{n}|K"],
}


class Message(NamedTuple):
    """A message of one patient. It names a visit with a bed, a diagnosis and an insurer."""

    minute: int
    type_: str
    visit: str
    diagnosis: str
    insurer: str

    def lines(self) -> list[str]:
        own = [line.format(n=self.minute) for line in OTHER_MESSAGES.get(self.type_, ())]
        patient = ["PID|||A^^^CLINIC", segment("PV1", {2: "I", 3: f"W{self.minute}", 19: self.visit})]
        return [
            f"MSH|^~\\&|HIS|CLINIC|||{timestamp(self.minute)}||{self.type_}|{self.minute}|P|2.5",
            *(own + patient if self.type_.startswith("SIU") else patient + own),
            f"DG1|1||{self.diagnosis}",
            *[f"IN1|1||{self.insurer}"] * self.type_.startswith("ADT"),
        ]


def history(seed: int, steps: int) -> Iterator[Message]:
    """Yield the messages about three visits, in their order."""
    choose, latest = Random(seed), dict.fromkeys(("V1", "V2", "V3"), "")
    for step in range(steps):
        visit = choose.choice(list(latest))
        type_ = choose.choice(
            [*OTHER_MESSAGES, *(f"ADT^{event}" for event in NEXT_EVENTS[latest[visit]] * 2)]
        )
        latest[visit] = type_[4:] if type_.startswith("ADT") else latest[visit]
        yield Message(700 + step, type_, visit, choose.choice("XYZ"), choose.choice("123"))


def invented_statuses(messages: Sequence[Message], resources: dict[str, Resource]) -> list[str]:
    """Describe each status that these messages do not support, on a route with complete lists."""
    admissions = [message for message in messages if message.type_.startswith("ADT")]
    latest = {message.visit: message for message in admissions}

    def number(resource: Resource) -> str:
        return resource["identifier"][0]["value"]

    def stated(visit: str) -> str:
        return VISIT_STATUSES[latest[visit].type_[4:]] if visit in latest else "unknown"

    insurers = {
        message.insurer
        for visit, message in latest.items()
        if message is admissions[-1] or stated(visit) in {"planned", "in-progress"}
    }

    def check(resource: Resource) -> Iterator[tuple[str, object, object]]:
        match resource["resourceType"]:
            case "Encounter":
                status = stated(number(resource))
                yield number(resource), resource["status"], status
                occupied = [item for item in resource["location"] if item.get("status") == "active"]
                yield f"active beds of {number(resource)}", len(occupied), int(status == "in-progress")
            case "Condition":
                visit, code = (
                    number(resources[resource["encounter"]["reference"]]),
                    resource["code"]["coding"][0]["code"],
                )
                was_listed = any(
                    (message.visit, message.diagnosis) == (visit, code) for message in admissions
                )
                concepts = [
                    resource[name] for name in ("clinicalStatus", "verificationStatus") if name in resource
                ]
                if not was_listed:
                    expected: object = "no such diagnosis"
                elif stated(visit) == "cancelled":
                    expected = ["entered-in-error"]
                else:
                    expected = [] if latest[visit].diagnosis == code else ["inactive"]
                yield f"{code} in {visit}", [concept["coding"][0]["code"] for concept in concepts], expected
            case "Coverage":
                insurer = resource["payor"][0]["identifier"]["value"]
                yield (
                    f"insurer {insurer}",
                    resource["status"],
                    "active" if insurer in insurers else "cancelled",
                )

    checks = [item for resource in resources.values() for item in check(resource)]
    return [
        f"{name}: found {found}, expected {expected}" for name, found, expected in checks if found != expected
    ]
