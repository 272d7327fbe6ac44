"""`gateway check` explains `optional` only where destinations share documents."""

from __future__ import annotations

import json

import pytest

from gateway.config.load import load
from gateway.features.alarms.enabled import has_system_alarms
from gateway.pipeline.plan.kinds import kinds
from tests.system.documents.document_rig import command_output, site

APART = [{"to": "lab", "where": {"MSH-9.1": "ORM"}}, {"to": "archive", "where": {"MSH-9.1": "ADT"}}]


@pytest.mark.parametrize(
    ("lab", "archive", "section", "expected"),
    [
        ({}, {}, {}, ["a full queue of lab or archive"]),
        ({}, {}, {"routes": APART}, []),
        ({"optional": False}, {"optional": False}, {}, []),
        ({}, {"optional": True}, {}, ["misses documents that also go to lab"]),
        ({}, {"optional": True}, {"routes": APART}, ["shares no documents"]),
        ({}, {"optional": True, "max": "2GB"}, {}, ["would soon be deleted", "misses documents"]),
    ],
)
def test_advice(tmp_path, lab, archive, section, expected):
    config = site(tmp_path)
    config["documents"] |= section
    config["documents"]["destinations"]["lab"] |= lab
    config["documents"]["destinations"]["archive"] |= archive
    (tmp_path / "gateway.yaml").write_text(json.dumps(config))
    output = command_output("check", tmp_path).decode().replace(str(tmp_path), "")
    lines = [line for line in output.splitlines() if "optional" in line]
    assert all(text in line for text, line in zip(expected, lines, strict=True)), output
    assert has_system_alarms(load(tmp_path, kinds())) == archive.get("optional", False)
