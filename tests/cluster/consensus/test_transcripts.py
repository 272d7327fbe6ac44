"""Scripted consensus scenarios match their recorded transcripts; see `stage`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cluster.consensus.stage import run

TRANSCRIPTS = sorted((Path(__file__).parent / "transcripts").glob("*.txt"))


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_script_matches_its_transcript(path: Path) -> None:
    text = path.read_text()
    assert run(text, path.stem) == text, (
        f"python -m tests.cluster.consensus.stage {path.name} writes what is new"
    )
