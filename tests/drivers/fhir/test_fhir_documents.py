"""FHIR resources built from HL7 v2 messages, as the package `fhir` judges them; times without inventions."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from drivers.fhir.documents import KIND
from gateway.config.documents import load_document_map
from gateway.core.document import ABSENT, Document
from gateway.pipeline.plan.documents import as_bytes, document_translator
from tests.drivers.fhir.validation.map_rig import faults

ROOT = Path(__file__).parents[3]
MAPS = ROOT / "translation_maps" / "documents" / "hl7"


@pytest.mark.interop
def test_observations_of_every_case_are_valid_by_the_definitions_of_r4() -> None:
    one = load_document_map(MAPS / "oru-r01-to-observation.yaml")
    translator = document_translator(one, gateway="gw", site="site")
    made = [
        written.document.data
        for case, _ in one.cases
        if case.refused is None
        for written in translator.forward(Document.of("hl7v2", as_bytes(case.given)))
        if written.document.type == "fhir"
    ]
    assert len(made) >= 12
    assert faults([data for data in made if data]) == [[]] * len(made)


@pytest.mark.interop
def test_the_peer_sees_what_is_wrong() -> None:
    wrong = KIND.write(["resourceType", "status", "colour"])(["Observation", "C", "red"])
    found = [fault["location"] for fault in faults([wrong])[0]]
    assert found == ["Observation.status", "Observation.code", "Observation.colour"]


@pytest.mark.parametrize(
    ("known", "written"),
    [
        ("2026", "2026"),
        ("2026-01-31", "2026-01-31"),
        ("2026-01-31T08:00+01:00", "2026-01-31T08:00:00+01:00"),
        ("2026-01-31T08:00:01.25Z", "2026-01-31T08:00:01.25Z"),
        ("2026-01-31T08:00:01", "2026-01-31"),
        ("2026-01-31T08+01:00", "2026-01-31T08:00:00+01:00"),
    ],
)
def test_a_time_says_no_more_than_is_known(known: str, written: str) -> None:
    assert KIND.time_to(known) == written


def test_a_resource_says_which_one_it_is() -> None:
    with pytest.raises(ValueError, match="found no resourceType"):
        KIND.write(["status"])
    assert KIND.write(["resourceType", "id", "status"])(["Observation", ABSENT, "final"]) == (
        b'{"resourceType":"Observation","status":"final"}'
    )


def test_a_reference_leads_to_an_entry_beside_one_of_another_shape() -> None:
    patient = {"resourceType": "Patient", "id": "1", "gender": "female"}
    entries = [{"fullUrl": ["x"], "resource": {}}, {"fullUrl": "urn:uuid:1", "resource": patient}]
    result = {"resourceType": "Bundle", "entry": entries, "subject": {"reference": "urn:uuid:1"}}
    (node,) = KIND.nodes_of(json.dumps(result).encode(), "")
    (found,) = KIND.nodes("subject.resolve().gender")(node)
    assert KIND.value(found) == "female"
