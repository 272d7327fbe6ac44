"""The examples in docs/hospitals/editing.md are valid."""

from __future__ import annotations

import re
from pathlib import Path
from textwrap import indent

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import check
from tests.config.kinds import kinds

PAGE = (Path(__file__).parents[4] / "docs/hospitals/editing.md").read_text()
BLOCK = re.compile(r"^```yaml\n(.*?)^```$", re.DOTALL | re.MULTILINE)
SITE, *_, CASES = BLOCK.findall(PAGE)
TYPES = {"FHIR": "fhir", "DICOM": "dicom"}  # by the first word of the section's title
EDITS = [
    (TYPES.get(section.split()[0], "hl7v2"), block)
    for section in PAGE.split("\n## ")
    for block in BLOCK.findall(section)
    if block.startswith("edit:")
]


@pytest.mark.parametrize(("type_", "block"), EDITS, ids=range(len(EDITS)))
def test_an_edit_is_accepted_without_warnings(tmp_path, type_, block):
    (tmp_path / "wards.csv").write_text("old,new\nICU,I\n")
    (tmp_path / "tests.csv").write_text("local,loinc\nK,2823-3\n")
    head = SITE.partition("      edit:")[0].replace("hl7v2", type_)
    (tmp_path / "gateway.yaml").write_text(head + indent(block, " " * 6))
    result = check(tmp_path, kinds())
    assert not result.errors
    assert not [text for text in result.warnings if "/srv/" not in text]


def test_the_case_without_a_file_passes_with_the_first_example(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "cases").mkdir()
    (tmp_path / "cases" / "edits.yaml").write_text(CASES.partition("  - name: an image")[0])
    result = CliRunner().invoke(cli, ["test-maps", str(tmp_path)])
    assert "none failed" in result.output
