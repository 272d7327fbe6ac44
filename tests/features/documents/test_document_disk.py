"""`gateway check` warns of documents on a disk that is not encrypted, and has no other exit code for it."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli

SITE = """
version: 1
gateway: {name: gw1}
journal: {directory: DISK}
"""
DOCUMENTS = """
documents:
  sources: {ward: {driver: folder, path: /srv/in}}
  destinations: {lab: {driver: folder, path: /srv/out}}
"""


def checked(folder: Path, text: str) -> str:
    (folder / "gateway.yaml").write_text(text.replace("DISK", str(folder / "disk")))
    result = CliRunner().invoke(cli, ["check", str(folder)])
    assert result.exit_code == 0, result.output
    return result.output


def test_documents_on_an_open_disk_are_a_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[Path] = []

    def device_of(place: Path) -> str:
        asked.append(place)
        return "/dev/sda2"

    monkeypatch.setattr("gateway.features.documents.disk_warning.unencrypted_device", device_of)
    assert "(warning)" not in checked(tmp_path, SITE)
    said = checked(tmp_path, SITE + DOCUMENTS)
    assert f"gateway.yaml:6:1: found documents in {tmp_path}/disk on /dev/sda2, which Linux" in said
    assert "expected an encrypted disk (LUKS), if they have patients' data (warning)" in said
    assert asked == [tmp_path / "disk"]
    monkeypatch.setattr("gateway.features.documents.disk_warning.unencrypted_device", lambda _place: "")
    assert "(warning)" not in checked(tmp_path, SITE + DOCUMENTS)
