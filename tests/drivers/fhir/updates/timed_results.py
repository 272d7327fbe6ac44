"""HL7 result messages with a chosen time."""

from __future__ import annotations

from typing import Any

from tests.drivers.fhir.updates.feed_messages import feed
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle


def at(hour: int) -> str:
    return f"20200131{hour:02}0000+0100"


def oru(hour: int, status: str, value: str, number: str = "A^^^CLINIC", code: str = "K") -> Any:
    return bundle(
        "hl7/oru-to-fhir",
        f"MSH|^~\\&|LAB|CLINIC|||{at(12)}||ORU^R01|{value}|P|2.5",
        f"PID|||{number}",
        segment("OBR", {2: "P1", 3: "S1^LAB", 4: "BMP^Panel^L", 7: at(hour), 25: status}),
        segment("OBX", {2: "ST", 3: f"{code}^Potassium^L", 5: value, 11: status}),
    )


def pulses(patient: str, minute: int, times: list[str]) -> Any:
    """Return a monitor's message with a pulse for each time."""
    pulse = {2: "NM", 3: "147842^MDC_ECG_HEART_RATE^MDC", 5: "70", 11: "R", 18: "M1"}
    request = segment("OBR", {3: f"N{minute}", 4: "MON", 7: f"2020020208{minute:02}"})
    results = [segment("OBX", {**pulse, 14: time}) for time in times]
    return feed("R01", request, *results, patient=patient, at=minute)
