"""Read FHIR resources as a clinical application would, and express their content as the model's facts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any, Final

from tests.system.hospital.events import START, Edit
from tests.system.hospital.model import Fact
from tests.system.hospital.server import Resource

WITHDRAWN: Final = {"entered-in-error", "cancelled"}
ORGANIZATION: Final = {"Patient": "managingOrganization", "Encounter": "serviceProvider"}


class Chart:
    """The resources of a server, by Type/id. All numbers that the hospital assigned begin with `prefix`."""

    def __init__(self, resources: dict[str, Resource], prefix: str) -> None:
        self.resources = resources
        self.prefix = prefix

    def facts(self) -> Counter[Fact]:
        readers = {
            "Patient": self._patient,
            "Encounter": self._visit,
            "DiagnosticReport": self._report,
            "Observation": self._result,
            "ServiceRequest": self._order,
        }
        return Counter(
            fact
            for resource in self.resources.values()
            if resource["resourceType"] in readers and resource.get("status") not in WITHDRAWN
            for fact in readers[resource["resourceType"]](resource)
        )

    def apply_edit(self, edit: Edit) -> tuple[Resource, str]:
        """Return a resource as the other system writes it, and its Type/id."""
        type_, number = ("Encounter", edit.visit) if edit.visit else ("Patient", edit.patient)
        ((path, resource),) = [
            (path, candidate)
            for path, candidate in self.resources.items()
            if candidate["resourceType"] == type_ and self._number(candidate) == number
        ]
        if edit.field == "born":
            return {**resource, "birthDate": f"{edit.value[:4]}-{edit.value[4:6]}-{edit.value[6:]}"}, path
        return {**resource, ORGANIZATION[type_]: {"display": edit.value}}, path

    def _number(self, resource: Resource) -> str:
        values = map(_with_authority, resource.get("identifier", ()))
        return "+".join(value.removeprefix(self.prefix) for value in values if value.startswith(self.prefix))

    def _successor(self, patient: Resource) -> Resource | None:
        links = [
            link["other"]["reference"] for link in patient.get("link", ()) if link["type"] == "replaced-by"
        ]
        return self.resources[links[0]] if links else None

    def _subject(self, resource: Resource) -> str:
        """Return the number under which a search finds a resource."""
        return self._number(self.resources[resource["subject"]["reference"]])

    def _patient(self, patient: Resource) -> Iterator[Fact]:
        number, successor = self._number(patient), self._successor(patient)
        if patient.get("active") is False:
            yield "merged", number, successor and self._number(successor)
            return
        yield "patient", number
        fields = {
            "name": [
                "^".join([human_name.get("family", ""), *human_name.get("given", ())])
                for human_name in patient.get("name", ())
            ],
            "born": [value.replace("-", "") for value in _optional_as_list(patient, "birthDate")],
            "sex": [value[0].upper() for value in _optional_as_list(patient, "gender")],
            "address": [
                f"{' '.join(address.get('line', ()))}^^{address.get('city')}"
                for address in patient.get("address", ())
            ],
            "phone": [telecom.get("value") for telecom in patient.get("telecom", ())],
            "organization": [
                organization["display"]
                for organization in _optional_as_list(patient, ORGANIZATION["Patient"])
            ],
        }
        yield from (("patient", number, name, value) for name, values in fields.items() for value in values)

    def _visit(self, visit: Resource) -> Iterator[Fact]:
        number, period = self._number(visit), visit.get("period", {})
        yield "visit", number, self._subject(visit), visit["status"]
        beds = [
            location["location"]
            for location in visit.get("location", ())
            if location.get("status") != "completed"
        ]
        if visit["status"] == "finished":  # its last bed is completed too
            beds += [
                item["location"]
                for item in visit.get("location", ())[:1]
                if item.get("id") == "group-active.1"
            ]
        fields = {
            "start": [_minute(value) for value in _optional_as_list(period, "start")],
            "end": [_minute(value) for value in _optional_as_list(period, "end")],
            "bed": [location.get("display", "").replace(" ", "^") for location in beds],
            "doctor": [
                participant.get("individual", {}).get("identifier", {}).get("value")
                for participant in visit.get("participant", ())
            ],
            "organization": [
                organization["display"]
                for organization in _optional_as_list(visit, ORGANIZATION["Encounter"])
            ],
        }
        yield from (("visit", number, name, value) for name, values in fields.items() for value in values)

    def _report(self, report: Resource) -> Iterator[Fact]:
        heading = (self._subject(report), self._number(report), _minute(report.get("effectiveDateTime")))
        yield "report", *heading
        for reference in report.get("result", ()):
            result = self.resources[reference["reference"]]
            if result["subject"]["reference"] != report["subject"]["reference"]:
                yield "result in another record than its report", *heading
            if result["status"] not in WITHDRAWN:
                yield from (("in report", *heading, line) for line in _lines(result))

    def _result(self, result: Resource) -> Iterator[Fact]:
        code, minute = result["code"]["coding"][0]["code"], _minute(result.get("effectiveDateTime"))
        unit = result.get("valueQuantity", {}).get("unit", "")
        flag = "".join(
            interpretation["coding"][0]["code"] for interpretation in result.get("interpretation", ())
        )
        for line in _lines(result):
            yield "result", self._subject(result), code, minute, result["status"], line, unit, flag
            if "encounter" in result:
                visit = self.resources[result["encounter"]["reference"]]
                yield "in visit", self._subject(visit), self._number(visit), line

    def _order(self, order: Resource) -> Iterator[Fact]:
        service = order["code"]["coding"][0]["code"] if "code" in order else None
        if service != "PANEL":  # which a report implies
            visit = self._number(self.resources[order["encounter"]["reference"]])
            yield "order", self._subject(order), visit, self._number(order), service, order["status"]


def _with_authority(identifier: Resource) -> str:
    authority = identifier.get("assigner", {}).get("display")
    return identifier.get("value", "") + ("" if authority in {None, "CLINIC", "LAB"} else f"@{authority}")


def _optional_as_list(node: Resource, key: str) -> list[Any]:
    return [node[key]] if key in node else []


def _lines(result: Resource) -> list[str]:
    """Return the lines of a result's value. A text can be in one Observation or spread over several."""
    if "valueQuantity" in result:
        return [str(result["valueQuantity"].get("value"))]
    return result.get("valueString", "").split("\n")


def _minute(time: str | None) -> float | str | None:
    """Return the minutes since `START`, or the text itself if it has no time of day."""
    if time is None or "T" not in time:
        return time
    minutes = (datetime.fromisoformat(time) - START) / timedelta(minutes=1)
    return int(minutes) if minutes.is_integer() else minutes
