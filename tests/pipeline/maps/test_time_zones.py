"""A timestamp uses its own zone, else that of MSH-7, else that of its source.

Otherwise a warning is logged.
"""

from __future__ import annotations

import json

import pytest

from drivers.dicom.documents import KIND as DICOM
from drivers.hl7.documents import KIND as HL7
from gateway.config.document_models import EndpointSpec, SourceModel
from gateway.core.documents.document import Document
from gateway.features.documents.route_translations import SourceZones
from gateway.pipeline.translate.documents.document_zone import SourceZone
from tests.pipeline.maps.hl7_input import translate_hl7, translator


@pytest.mark.diagonal
@pytest.mark.parametrize(
    ("time", "sent", "zone", "expected", "warns"),
    [
        ("202601310600-0500", "20260131080000+0300", "Europe/Berlin", "2026-01-31T06:00:00-05:00", False),
        ("202601310600", "20260131080000+0300", "Europe/Berlin", "2026-01-31T06:00:00+03:00", False),
        ("2026013106", "20260131080000.5-0330", None, "2026-01-31T06:00:00-03:30", False),
        ("202601310600", "20260731080000", "Europe/Berlin", "2026-01-31T06:00:00+01:00", False),
        ("20260731060000.25", "", "Europe/Berlin", "2026-07-31T06:00:00.25+02:00", False),
        ("2026073106", "20260731080000+9999", "UTC", "2026-07-31T06:00:00+00:00", False),
        ("20260131", "20260131080000+0300", "Europe/Berlin", "2026-01-31", False),
        ("20260131", "20260131080000", None, "2026-01-31", False),
        ("202601310600", "20260131080000", None, "2026-01-31", True),
        ("202610250230", "20261025080000", "Europe/Berlin", "2026-10-25", True),  # occurs twice
        ("202603290230", "20260329080000", "Europe/Berlin", "2026-03-29", True),  # does not occur
    ],
)
@pytest.mark.parametrize("name", ["oru-r01-to-observation", "oru-to-fhir"])
def test_time_zone_precedence(
    name: str, time: str, sent: str, zone: str | None, expected: str, warns: bool
) -> None:
    warnings: list[str] = []
    segments = ("PID|||1^^^C", "OBR|1||S1|K", f"OBX|1|NM|K||4.1||||||F|||{time}")
    output = translate_hl7(name, "ORU^R01", *segments, sent=sent, zone=SourceZone(zone, warnings.append))[-1][
        1
    ]
    resources = [entry.get("resource", {}) for entry in output["entry"]] if "entry" in output else [output]
    times = [
        resource["effectiveDateTime"]
        for resource in resources
        if resource.get("resourceType") == "Observation"
    ]
    assert (times, bool(warnings)) == ([expected], warns)


@pytest.mark.parametrize(("offset", "expected"), [("", "+09:00"), ("-0500", "-05:00"), ("CET", "+09:00")])
def test_a_study_has_its_own_zone_or_that_of_its_source(offset: str, expected: str) -> None:
    study = {"StudyInstanceUID": "1.2", "StudyDate": "20260131", "StudyTime": "080500", "Modality": "CT"}
    (output,) = translator("dicom/study-to-fhir").forward(
        Document.of("dicom", DICOM.example({**study, "TimezoneOffsetFromUTC": offset})),
        SourceZone("Asia/Tokyo"),
    )
    resource = json.loads(output.document.data or b"")["entry"][1]["resource"]
    assert resource["started"] == f"2026-01-31T08:05:00{expected}"


def test_an_admission_has_the_zone_of_the_header() -> None:
    message = b"MSH|^~\\&|HIS|WARD|||19700101030000+0100||ADT^A01|1|P|2.5\rEVN||19700101010001\rPID|||1\r"
    assert [admission.at_ns for admission in HL7.admissions(message)] == [1_000_000_000]


def test_a_source_without_a_zone_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    keys = {"lab": {}, "ward": {"time_zone": "Asia/Tokyo"}}
    zones = SourceZones(
        {
            name: EndpointSpec(
                name=name, driver="x", model=SourceModel.model_validate({"driver": "x", **options})
            )
            for name, options in keys.items()
        }
    )
    times = [
        translate_hl7(
            "adt-to-json", "ADT^A01", "EVN||202601310755", "PID|||1", sent="", zone=zones.for_source(name)
        )
        for name in ("lab", "ward", "lab")
    ]
    assert [outputs[0][1]["time"][10:] for outputs in times] == ["T07:55", "T07:55+09:00", "T07:55"]
    (warning,) = caplog.messages
    assert "source lab: found a time without a time zone" in warning
    assert "0755" not in warning
    assert ("`time_zone`" in zones.warning("lab"), zones.warning("ward")) == (True, "")
