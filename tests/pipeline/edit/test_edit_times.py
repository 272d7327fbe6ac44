"""The steps `time` and `build`, which all document types have."""

from __future__ import annotations

import json

import pytest

from gateway.config.document_edits import EditStep
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.steps import compile_edit
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.support.edit_steps import apply_steps

KINDS = DocumentKinds()
TO_UTC = {"from_zone": "Europe/Berlin", "to_zone": "UTC"}


def convert(text, keys):
    return json.loads(apply_steps(KINDS["json"], json.dumps({"t": text}).encode(), [{"time": {"t": keys}}]))[
        "t"
    ]


@pytest.mark.parametrize(
    ("text", "keys", "expected"),
    [
        ("197002", {}, "1970-02"),
        ("19700201", TO_UTC, "1970-02-01"),
        ("20260101003000.120", TO_UTC, "2025-12-31T23:30:00.120+00:00"),
        ("202601010000-0030", TO_UTC, "2026-01-01T00:30+00:00"),
        ("2026-07-01 08:00", {"from_zone": "America/St_Johns", "to": "compact"}, "202607010800-0230"),
        ("2026-10-25T01:30Z", {"to_zone": "Europe/Berlin"}, "2026-10-25T02:30+01:00"),
        ("2/1/2026 8:05", {"from": "%m/%d/%Y %H:%M", "to": "%d.%m.%Y"}, "01.02.2026"),
        ("20260230", {"invalid": "keep"}, "20260230"),
        ("20260230", {"invalid": "remove"}, ""),
    ],
)
def test_conversion(text, keys, expected):
    assert convert(text, keys) == expected


@pytest.mark.parametrize(
    ("text", "keys", "reason"),
    [
        ("202610250230", TO_UTC, "skip or repeat"),
        ("202603290230", {**TO_UTC, "invalid": "remove"}, "skip or repeat"),
        ("202601010800", {"to_zone": "UTC"}, "without an offset"),
        ("2026010108+0530", TO_UTC, "without minutes"),
        ("185001010800", TO_UTC, "standardised"),
        ("000101010000+0100", TO_UTC, "outside the years"),
        ("20260101", {"to": "%Y%m%d%H"}, "without %H"),
        ("1112026", {"from": "%d%m%Y"}, "no valid time"),
        ("010170", {"from": "%d%m%y"}, "a pattern of"),
        ("2026 01", {"from": "%Y %M"}, "each code once"),
    ],
)
def test_nothing_is_guessed(text, keys, reason):
    with pytest.raises(ValueError, match=reason) as raised:
        convert(text, keys)
    assert text not in str(raised.value)


def test_arrival_and_envelope_in_an_image():
    kind = KINDS["dicom"]
    steps = [
        {"time": {"StudyDate": {"from": "received", "to": "%Y%m%d"}}},
        {"build": {"PatientID": "{{{$calling_ae}}}{PatientID}"}},
    ]
    edit = compile_edit([EditStep.model_validate(step) for step in steps], kind, {})
    result = edit.apply(
        Content.of(kind.example({"PatientID": "7"})), envelope={"$calling_ae": "CT"}, received_ns=10**18
    )
    assert b"".join(result.chunks()) == kind.example({"StudyDate": "20010909", "PatientID": "{CT}7"})
