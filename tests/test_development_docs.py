"""All development pages are listed, and the files that they refer to exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
CONTRIBUTING = ROOT / "CONTRIBUTING.md"
PAGES = sorted((ROOT / "docs" / "development").glob("*.md"))
TOP_LEVEL = "bench docs drivers examples gateway script tests".split()


def test_every_page_is_listed() -> None:
    listed = re.findall(r"\]\((docs/development/[\w-]+\.md)\)", CONTRIBUTING.read_text())
    assert sorted(listed) == [page.relative_to(ROOT).as_posix() for page in PAGES]


@pytest.mark.parametrize("page", [CONTRIBUTING, *PAGES], ids=lambda page: page.stem)
def test_referenced_paths_exist(page: Path) -> None:
    named = re.findall(rf"`((?:{'|'.join(TOP_LEVEL)})/[\w./-]+)", page.read_text())
    missing = [name for name in named if not (ROOT / name).exists() and "KIND" not in name]
    assert not missing


def test_pages_referenced_in_source_files_exist() -> None:
    named = {
        (path.relative_to(ROOT).as_posix(), name)
        for folder in ("bench", "drivers", "examples", "gateway", "tests")
        for path in (ROOT / folder).rglob("*")
        if path.suffix in {".py", ".yaml"}
        for name in re.findall(r"docs/development/[\w-]+\.md", path.read_text(errors="replace"))
    }
    assert named
    assert [(source, name) for source, name in sorted(named) if not (ROOT / name).is_file()] == []
