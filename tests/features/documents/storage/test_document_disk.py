"""`gateway check` warns about documents on an unencrypted disk, without changing its exit code."""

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


def check_output(folder: Path, text: str) -> str:
    (folder / "gateway.yaml").write_text(text.replace("DISK", str(folder / "disk")))
    result = CliRunner().invoke(cli, ["check", str(folder)])
    assert result.exit_code == 0, result.output
    return result.output


def test_documents_on_an_unencrypted_disk_cause_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    queried: list[Path] = []

    def device_of(path: Path) -> str:
        queried.append(path)
        return "/dev/sda2"

    monkeypatch.setattr("gateway.features.documents.checks.disk_warning.unencrypted_device", device_of)
    assert "(warning)" not in check_output(tmp_path, SITE)
    output = check_output(tmp_path, SITE + DOCUMENTS)
    assert f"gateway.yaml:6:1: found documents in {tmp_path}/disk on /dev/sda2, which Linux" in output
    assert "expected an encrypted disk (LUKS), if they contain patient data (warning)" in output
    assert queried == [tmp_path / "disk"]
    monkeypatch.setattr("gateway.features.documents.checks.disk_warning.unencrypted_device", lambda _path: "")
    assert "(warning)" not in check_output(tmp_path, SITE + DOCUMENTS)
