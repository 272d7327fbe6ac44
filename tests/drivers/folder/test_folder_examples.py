"""The examples that show how folders are used."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds

ROOT = Path(__file__).parents[3]
PAGES = ("drivers/folder/README.md", "drivers/hl7/README.md", "drivers/dicom/README.md", "docs/documents.md")


def test_the_sample_is_sound() -> None:
    report = check(ROOT / "drivers" / "folder" / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())


@pytest.mark.parametrize("page", PAGES)
def test_the_first_example_of_a_page_is_sound(page: str, tmp_path: Path) -> None:
    found = re.search(r"^```yaml\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    assert found is not None
    (tmp_path / "gateway.yaml").write_text(found[1])
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())
