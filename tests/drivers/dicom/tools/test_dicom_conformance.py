"""The conformance statement is up to date and claims only tested features."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.dicom.tools import conformance

ROOT = Path(__file__).parents[4]


def test_conformance_statement_is_up_to_date() -> None:
    written = (ROOT / "drivers/dicom/conformance.md").read_text()
    assert written == conformance.statement(), "gateway dicom conformance > drivers/dicom/conformance.md"


def test_unproven_features_are_not_claimed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    quality = conformance.QUALITY.read_text()
    entry = "storage commitment to modalities, once an archive has committed: {status: done, proof: *peers}"
    assert entry in quality
    missing = entry.replace("done, proof: *peers", 'todo, why: "not yet built"')
    (tmp_path / "quality.yaml").write_text(quality.replace(entry, missing))
    monkeypatch.setattr(conformance, "QUALITY", tmp_path / "quality.yaml")
    statement = conformance.statement()
    assert "| Storage commitment, push model | yes | no |" in statement
    assert "| `1.2.840.10008.1.20.1` | yes | no |" in statement
    assert "- Not yet built." in statement
