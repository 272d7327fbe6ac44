"""Every `quality.yaml` gives a proof for each feature, or the reason why the feature is missing."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support import protocols

ROOT = Path(__file__).parents[1]
SHEETS = sorted(path for package in ("drivers", "gateway") for path in (ROOT / package).rglob("quality.yaml"))


@pytest.mark.parametrize("sheet", SHEETS, ids=lambda path: path.parent.name)
def test_done_features_have_a_proof_and_others_a_reason(sheet: Path) -> None:
    sections: dict[str, Any] = yaml.safe_load(sheet.read_text())
    assert sections.pop("protocol")
    assert sections.pop("stack")["status"] == "done"
    assert sections
    for section, features in sections.items():
        for name, entry in features.items():
            label = f"{section}: {name}"
            assert entry["status"] in {"done", "todo", "exempt"}, label
            assert entry["proof"] if entry["status"] == "done" else entry["why"], label
            missing = [proof for proof in entry.get("proof", ()) if not proof_exists(proof)]
            assert not missing, label


def proof_exists(proof: str) -> bool:
    """Return whether a proof exists. It is a test file, `FILE::TEST` or a case file."""
    name, _, test = proof.partition("::")
    path = ROOT / name
    return path.is_file() and (path.suffix != ".py" or f"def {test or 'test_'}" in path.read_text())


def test_every_driver_and_uplink_has_a_sheet() -> None:
    plugins = [*(ROOT / "drivers").glob("*/plugin.py"), *(ROOT / "gateway" / "uplink").glob("*/plugin.py")]
    assert plugins
    assert [str(path.parent) for path in plugins if path.with_name("quality.yaml") not in SHEETS] == []


def test_the_table_of_protocols_is_current() -> None:
    assert protocols.PAGE.read_text() == protocols.render(), "run `python -m tests.support.protocols`"
