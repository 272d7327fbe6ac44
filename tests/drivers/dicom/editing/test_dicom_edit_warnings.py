"""`gateway check` warns of edits whose result de-identification discards."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from drivers.dicom.confidentiality import is_discarded
from gateway.cli.main import cli


@pytest.mark.parametrize(
    ("path", "each", "expected"),
    [
        ("ClinicalTrialSubjectID", "", True),
        ('(0009,"ACME",01):LO', "", True),
        (".PatientID", "OtherPatientIDsSequence", True),
        ("PatientID", "", False),
        ("StudyInstanceUID", "", False),
        ("BurnedInAnnotation", "", False),
    ],
)
def test_discarded_attributes(path, each, expected):
    assert is_discarded(path, each=each) == expected


def test_check_names_each_destination_that_discards_a_value(tmp_path):
    archive = {"driver": "dicom", "title": "ARCHIVE"}
    destinations = {
        "pacs": archive | {"host": "127.0.0.1:11113"},
        "research": archive | {"host": "127.0.0.1:11114", "deidentify": True},
        "web": {"driver": "dicomweb", "url": "http://127.0.0.1:8042/dicom-web", "deidentify": True},
    }
    section = {
        "sources": {"ct": {"driver": "dicom", "listen": "127.0.0.1:11112"}},
        "destinations": destinations,
        "routes": [{"to": list(destinations), "edit": [{"set": {"ClinicalTrialSubjectID": "S1"}}]}],
    }
    file = tmp_path / "gateway.yaml"
    file.write_text(json.dumps({"version": 1, "gateway": {"name": "gw"}, "documents": section}, indent=1))
    result = CliRunner().invoke(cli, ["check", str(file)])
    assert result.exit_code == 0, result.output
    assert [f"`deidentify` of {name} discards" in result.output for name in destinations] == [
        False,
        True,
        True,
    ]
