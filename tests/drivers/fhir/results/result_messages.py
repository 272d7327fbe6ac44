"""Build HL7 result messages and follow them to a FHIR server's records."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

from tests.drivers.fhir.rest.fhir_servers import destination, outgoing, serving
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle, errors_in
from tests.system.hospital.server import MemoryServer

LEGACY = str(Path(__file__).with_name("legacy-oru-to-fhir"))
MONDAY, MONDAY_LATER, FRIDAY = "202001060750+0100", "202001060755+0100", "202001100750+0100"
PLACED = {2: "P1"}  # with both order numbers, a correction may change the time and the value at once
WRONG = "entered-in-error"
Fields = dict[int, str]


def obx(value: str, status: str = "F", code: str = "K", more: Fields | None = None) -> str:
    return segment("OBX", {2: "TX", 3: code, 5: value, 11: status, **(more or {})})


def header(type_: str, minute: int = 0) -> str:
    return f"MSH|^~\\&|LAB|CLINIC|||2020020108{minute:02}00+0100||{type_}|M{minute}|P|2.5"


def oru(
    *lines: str,
    patient: str = "A",
    at: str = MONDAY,
    obr: Fields | None = None,
    sent: int = 0,
    old: bool = False,
    is_whole: bool = False,
) -> Any:
    order = segment("OBR", {3: "17", 4: "E^Electrolytes", 7: at, **(obr or {})})
    name = LEGACY if old else "hl7/oru-to-fhir"
    declared = ("whole_reports",) if is_whole else ()
    return bundle(
        name, header("ORU^R01", sent), f"PID|||{patient}^^^CLINIC", order, *lines, declared=declared
    )


class Records(MemoryServer):
    """A strict server that receives transactions through a FHIR destination."""

    def send(self, *bundles: Any) -> list[str | None]:
        async def work() -> list[str | None]:
            async with serving(self.respond) as server, destination(server.port, timeout="60s") as client:
                return [await client.send(outgoing(item, number)) for number, item in enumerate(bundles)]

        return asyncio.run(work())

    def resources_of_type(self, type_: str) -> list[Any]:
        return [resource for resource in self.resources.values() if resource["resourceType"] == type_]

    def valid(self) -> list[str]:
        """Return `patient value status` of each result that is not withdrawn."""
        return sorted(
            f"{self.resources[observation['subject']['reference']]['identifier'][0]['value']} "
            f"{observation.get('valueString')} {observation['status']}"
            for observation in self.resources_of_type("Observation")
            if observation["status"] != WRONG
        )

    def reports(self) -> list[list[str | None]]:
        """Return the values that each report lists."""
        return [
            [self.resources[result["reference"]].get("valueString") for result in report.get("result", ())]
            for report in self.resources_of_type("DiagnosticReport")
        ]


def after(*bundles: Any) -> Records:
    records = Records()
    assert records.send(*bundles) == [None] * len(bundles)
    assert [
        errors_in(json.dumps(observation).encode())
        for observation in records.resources_of_type("Observation")[:1]
    ] in (
        [],
        [[]],
    )
    return records


def at(minute):
    return f"2020020107{minute:02}+0100"


def message(type_, minute, *lines, sender="LAB", patient="A"):
    start = header(type_, minute).replace("|LAB|", f"|{sender}|")
    return bundle("hl7/hl7-to-fhir", start, f"PID|||{patient}^^^CLINIC", *lines)
