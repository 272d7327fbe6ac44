"""A constructed week of a hospital, and the questions that applications ask about it.

The answers are derived from the messages by the rules of HL7 v2 and FHIR R4, not from the gateway's output.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from tests.system.hospital.events import segment
from tests.system.hospital.server import Resource

DECLARED: Final = ("complete_lists", "ucum_units")
PDF: Final = base64.b64encode(b"%PDF-1.4 pathology").decode()
ADA: Final = "PID|||100^^^HOSP^MR||TEST^ADA||19500101|F"
BEN: Final = "PID|||200^^^HOSP^MR||SAMPLE^BEN||19800202|M"
CAT: Final = "PID|||300^^^HOSP^MR||DEMO^CAT||20000101+^D|F"
WEIGHT: Final = "OBX|1|NM|29463-7^Body weight^LN||70|kg^kg^UCUM|||||F|||202603020805+0100"
HEIGHT: Final = "OBX|2|NM|HT^Height^L||170|cm^cm^UCUM|||||F"
ISOLATES: Final = {"1": ("Escherichia coli", "S"), "2": ("Klebsiella pneumoniae", "R")}


def _time(day_and_time: str) -> str:
    return f"2026030{day_and_time}00+0100"


def _message(sender: str, time: str, type_: str, *segments: str) -> list[str]:
    return [f"MSH|^~\\&|{sender}|HOSP|||{_time(time)}||{type_}|{sender}{time}|P|2.5.1", *segments]


def _stay(bed: str, prior: str = "", end: str = "") -> str:
    return segment("PV1", {2: "I", 3: bed, 6: prior, 19: "V1", 44: _time("20800"), 45: end})


def _diagnosis(code: str, type_: str, rank: str) -> str:
    return segment("DG1", {1: rank, 3: f"{code}^^I10", 6: type_, 15: rank})


def _request(filler: str, service: str, section: str, more: dict[int, str] | None = None) -> str:
    fields = {2: f"P{filler}", 3: filler, 4: service, 7: _time("20900"), 24: section, 25: "F"}
    return segment("OBR", {**fields, **(more or {})})


def _panel(number: str) -> list[str]:
    name, flag = ISOLATES[number]
    parent = {26: f"600-7&&LN^{number}^{name}", 29: "PF2^F2"}
    return [
        _request("F2", "29576-6^^LN", "MB", parent),
        f"OBX|1|NM|6652-2^^LN||{number}|mg/L^^UCUM||{flag}|||F",
    ]


def _monitor(minute: int) -> list[str]:
    now, cuff = _time(f"310{minute:02}"), _time(f"310{minute // 3 * 3:02}")
    readings = [
        ("147842^MDC_ECG_HEART_RATE", 70 + minute, "264864^MDC_DIM_BEAT_PER_MIN", now),
        ("150021^MDC_PRESS_BLD_NONINV_SYS", 120, "266016^MDC_DIM_MMHG", cuff),
    ]
    results = [
        segment(
            "OBX", {2: "NM", 3: f"{code}^MDC", 5: str(value), 6: f"{unit}^MDC", 11: "R", 14: time, 18: "M1"}
        )
        for code, value, unit, time in readings
    ]
    return _message(
        "MON", f"310{minute:02}", "ORU^R01", ADA, _stay("ICU"), f"OBR|1||M{minute}|MON|||{now}", *results
    )


def _document(time: str, event: str, number: str, parent: str = "") -> list[str]:
    header = segment("TXA", {2: "DS", 3: "RTF", 12: number, 13: parent, 17: "AU"})
    return _message("DOC", time, f"MDM^{event}", ADA, header, "OBX|1|TX|||Letter")


_CULTURE: Final = [
    _request("F2", "600-7^^LN", "MB"),
    *(
        f"OBX|{number}|CWE|600-7^^LN|{number}|I{number}^{name}^L||||||F"
        for number, (name, _) in ISOLATES.items()
    ),
]
_WRONG_STAY: Final = segment("PV1", {2: "I", 3: "W9", 19: "V2", 44: _time("21000")})
_BOOKING: Final = [
    "SCH|B1|B1|||||||30|MIN|^^^20260601100000+0200",
    CAT,
    segment("PV1", {2: "O", 3: "CLINIC", 19: "V3"}),
]
_SCAN: Final = ["OBR|1|P9||CT^Chest CT^L", "DG1|1||R91^Rule out lung cancer^I10"]
_CANCELLED_REPORT: Final = segment("OBR", {3: "M1", 4: "MON", 7: _time("31001"), 25: "X"})
_POTASSIUM: Final = f"OBX|1|NM|2823-3^^LN||4.1|mmol/L^^UCUM|||||F|||{_time('20900')}"

WEEK: Final = [
    _message(
        "HIS",
        "20800",
        "ADT^A01",
        ADA,
        _stay("ER"),
        WEIGHT,
        HEIGHT,
        "AL1|1|DA|PEN^Penicillin",
        "AL1|2|FA|NUT^Nuts",
        _diagnosis("R50.9", "A", "1"),
        "IN1|1|GOLD|77|Old insurer",
    ),
    _message("HIS", "20830", "ADT^A08", ADA, _stay("ER"), WEIGHT, HEIGHT),
    _message(
        "LAB",
        "20930",
        "ORU^R01",
        ADA,
        "AL1|1|FA|NUT^Nuts",
        _stay("ER"),
        _request("F1", "K", "CH"),
        _POTASSIUM,
    ),
    _message("LAB", "20935", "ORU^R01", ADA, _stay("ER"), _request("F3", "K", "CH"), _POTASSIUM),
    _message(
        "HIS", "21000", "ADT^A01", BEN, _WRONG_STAY, "AL1|1|DA|ASA^Aspirin", _diagnosis("I21.9", "A", "1")
    ),
    _message("HIS", "21015", "ADT^A11", BEN, _WRONG_STAY),
    _message("HIS", "21200", "ADT^A02", ADA, _stay("ICU", "ER"), HEIGHT),
    *map(_monitor, range(6)),
    _message("MON", "31010", "ORU^R01", ADA, _stay("ICU"), _CANCELLED_REPORT),
    _message("RIS", "31100", "ORM^O01", ADA, _stay("ICU"), "ORC|NW|P9", *_SCAN),
    _message("RIS", "31130", "ORM^O01", ADA, _stay("ICU"), "ORC|CA|P9", *_SCAN),
    _message("SCH", "31400", "SIU^S12", *_BOOKING),
    _message("LAB", "40900", "ORU^R01", ADA, _stay("ICU"), *_CULTURE, *_panel("1")),
    _message("HIS", "41200", "ADT^A02", ADA, _stay("W1", "ICU")),
    _message("LAB", "50900", "ORU^R01", ADA, _stay("W1"), *_CULTURE, *_panel("2"), *_panel("1")),
    _message(
        "HIS", "51000", "ADT^A08", ADA, _stay("W1"), "AL1|1|DA|PEN^Penicillin", "IN1|1|GOLD|88|New insurer"
    ),
    _message("SCH", "51400", "SIU^S15", *_BOOKING),
    _message("HIS", "61200", "ADT^A02", ADA, _stay("W2", "W1")),
    _message(
        "LAB",
        "61300",
        "ORU^R01",
        ADA,
        _request("F4", "PATH", "SP"),
        f"OBX|1|ED|PDF||^AP^PDF^Base64^{PDF}||||||F",
    ),
    _message(
        "IIS",
        "61500",
        "VXU^V04",
        CAT,
        "ORC|RE||9999",
        "RXA|0|1|20260306||998^^CVX",
        "OBX|1|CE|30945-0^^LN|1|91930004^^SCT||||||F",
    ),
    _document("70900", "T02", "^^100"),
    _document("71000", "T10", "^^101", "^^100"),
    _message(
        "HIS",
        "81000",
        "ADT^A03",
        ADA,
        _stay("W2", end=_time("81000")),
        _diagnosis("A41.5", "F", "1"),
        _diagnosis("N39.0", "F", "2"),
    ),
]


class Question(NamedTuple):
    """A search, what the application reads from each result, and the sorted answers."""

    search: str
    read: Callable[[Resource], Any]
    answers: list[Any]


def _code(resource: Resource) -> str:
    return resource["code"]["coding"][0]["code"]


def _number(resource: Resource) -> str:
    return resource["identifier"][0]["value"]


def _quantity(result: Resource) -> str:
    return f"{result['valueQuantity']['value']} {result['valueQuantity']['code']}"


def _beds(visit: Resource) -> list[str]:
    beds = sorted(visit["location"], key=lambda bed: bed["period"]["start"])
    return [
        " ".join(
            [bed["location"]["display"], bed["status"], *(time[8:13] for time in bed["period"].values())]
        )
        for bed in beds
    ]


def _ranked(resource: Resource) -> str:
    """Return the ranks of a visit, or the code of an included diagnosis."""
    return (
        str([item["rank"] for item in resource["diagnosis"]]) if "diagnosis" in resource else _code(resource)
    )


def _organism(result: Resource) -> str:
    return result["valueCodeableConcept"]["coding"][0]["display"]


_OF_ADA: Final = "patient.identifier=100"
QUESTIONS: Final = [
    Question("Patient?birthdate=2000-01-01", _number, ["300"]),
    Question("Encounter?status=in-progress,arrived,onleave", _number, []),
    Question("Encounter?status=cancelled", _number, ["V2"]),
    Question(
        "Encounter?identifier=V1",
        _beds,
        [
            [
                "ER completed 02T08 02T12",
                "ICU completed 02T12 04T12",
                "W1 completed 04T12 06T12",
                "W2 completed 06T12 08T10",
            ]
        ],
    ),
    Question("Encounter?location-period=eb2026-03-03", _number, ["V1"]),
    Question("Encounter?identifier=V1&_include=Encounter:diagnosis", _ranked, ["A41.5", "N39.0", "[1, 2]"]),
    Question("Appointment?status=cancelled", lambda booking: booking["start"][:10], ["2026-06-01"]),
    Question("Condition?patient.identifier=200&verification-status:not=entered-in-error", _code, []),
    Question("Condition?clinical-status=active", _code, []),
    Question(f"Condition?{_OF_ADA}&clinical-status:not=inactive", _code, ["A41.5", "N39.0"]),
    Question("AllergyIntolerance?patient.identifier=200&clinical-status=active", _code, ["ASA"]),
    Question(f"AllergyIntolerance?{_OF_ADA}&clinical-status=active", _code, ["PEN"]),
    Question(f"Coverage?{_OF_ADA}&status=active", lambda item: item["payor"][0]["display"], ["New insurer"]),
    Question(
        "ServiceRequest?status=revoked", lambda order: order["reasonCode"][0]["coding"][0]["code"], ["R91"]
    ),
    Question(
        f"Observation?{_OF_ADA}&category=laboratory",
        _code,
        ["2823-3", "2823-3", "600-7", "600-7", "6652-2", "6652-2", "PDF"],
    ),
    Question(
        f"Observation?{_OF_ADA}&category=vital-signs", _code, [*["147842"] * 6, "150021", "150021", "29463-7"]
    ),
    Question(
        "Observation?code=http://loinc.org%7C8867-4&value-quantity=gt73", _quantity, ["74 /min", "75 /min"]
    ),
    Question("Observation?code=http://loinc.org%7C8480-6", _quantity, ["120 mm[Hg]", "120 mm[Hg]"]),
    Question("Observation?status=cancelled", _quantity, ["71 /min"]),
    Question("Observation?code=HT", _quantity, ["170 cm"]),
    Question("Observation?has-member:Observation.value-quantity=1", _organism, ["Escherichia coli"]),
    Question("Observation?has-member:Observation.value-quantity=2", _organism, ["Klebsiella pneumoniae"]),
    Question(
        "Observation?code=30945-0&part-of:Immunization.status=not-done",
        lambda result: result["valueCodeableConcept"]["coding"][0]["code"],
        ["91930004"],
    ),
    Question(
        "DiagnosticReport?category=LAB&code=PATH", lambda report: report["presentedForm"][0]["data"], [PDF]
    ),
    Question("DocumentReference?status=current", lambda item: item["masterIdentifier"]["value"], ["101"]),
    Question(
        "DocumentReference?identifier=100",
        lambda item: item["content"][0]["attachment"]["contentType"][:8],
        ["text/rtf"],
    ),
]
