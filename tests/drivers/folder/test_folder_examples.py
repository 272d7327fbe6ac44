"""The documented folder examples are valid configurations."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds

ROOT = Path(__file__).parents[3]
PAGES = (
    "drivers/folder/README.md",
    "drivers/hl7/README.md",
    "drivers/dicom/README.md",
    "docs/hospitals/documents.md",
)


def test_sample_is_valid() -> None:
    report = check(ROOT / "drivers" / "folder" / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())


@pytest.mark.parametrize("page", PAGES)
def test_first_example_of_page_is_valid(page: str, tmp_path: Path) -> None:
    match = re.search(r"^```yaml\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    assert match is not None
    (tmp_path / "gateway.yaml").write_text(match[1])
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())
