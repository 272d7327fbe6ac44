"""No user-specified file can exhaust the memory."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.parsing.bounded_read import read_bounded


def test_file_is_read_only_up_to_the_size_limit(tmp_path: Path) -> None:
    file = tmp_path / "list"
    file.write_bytes(b"12345")
    assert read_bounded(file, 5) == b"12345"
    for endless in (file, Path("/dev/zero")):
        with pytest.raises(OSError, match="exceeds the size limit"):
            read_bounded(endless, 4)


@pytest.mark.parametrize(
    ("place", "reason"),
    [
        ("include: [%s]", "larger than"),
        ("uplinks: {u: {kind: mqtt, url: 'mqtts://h', ca: %s}}", "not a regular file"),
    ],
)
def test_endless_file_is_rejected_with_its_position(tmp_path: Path, place: str, reason: str) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw1}\n" + place % "/dev/zero" + "\n")
    result = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert result.exit_code == 78
    assert f"{tmp_path}/gateway.yaml:3:" in result.output
    assert reason in result.output


def test_multi_gigabyte_table_is_rejected(tmp_path: Path) -> None:
    table = tmp_path / "tags.csv"
    table.write_text("Name,Address\n")
    os.truncate(table, 3 << 30)  # a sparse file, which uses no disk space
    result = CliRunner().invoke(cli, ["import", "csv", str(table)])
    assert result.exit_code != 0
    assert "exceeds the size limit of 256 MB" in str(result.exception)
