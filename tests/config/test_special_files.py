"""A pipe, device or directory in place of a file is an error, and never blocks."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.parsing import bounded_read

HEAD = "version: 1\ngateway: {name: gw1}\n"


@pytest.mark.diagonal
@pytest.mark.parametrize("kind", ["pipe", "directory", "device"])
@pytest.mark.parametrize(
    "section",
    [
        "include: [special]",
        "uplinks: {u: {kind: mqtt, url: 'mqtts://127.0.0.1', ca: special}}",
        "uplinks: {u: {kind: mqtt, url: 'mqtt://127.0.0.1', username: a, password_file: special}}",
        "links: {l: {driver: dnp3, host: 127.0.0.1, security: special}}",
        "links: {l: {driver: can, channel: vcan0, database: [special]}}",
        "links: {l: {driver: can, channel: vcan0, database: special}}",
        "http: {commands: {c: {token_file: special}}}",
    ],
)
def test_special_file_is_rejected_with_its_position(tmp_path: Path, section: str, kind: str) -> None:
    special = tmp_path / "special"
    if kind == "pipe":
        os.mkfifo(special)
    elif kind == "directory":
        special.mkdir()
    else:
        special.symlink_to("/dev/zero")
    (tmp_path / "gateway.yaml").write_text(f"{HEAD}{section}\n")
    result = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert result.exit_code == 78
    lines = [line for line in result.output.splitlines() if f"{tmp_path}/gateway.yaml:3:" in line]
    assert any("not a regular file" in line or "Is a directory" in line for line in lines), result.output


def test_pipe_as_the_main_file_is_rejected(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "gateway.yaml")
    result = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert "is a pipe" in f"{result.output}{result.exception}"


def test_only_a_pipe_with_a_writer_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounded_read, "WRITER_WAIT_S", 0.01)
    os.mkfifo(pipe := tmp_path / "pipe")
    assert bounded_read.digest_of_file(str(pipe)) == ""
    with pytest.raises(OSError, match="without a writer"):
        bounded_read.read_bounded(pipe)
    reading, writing = os.pipe()
    os.write(writing, b"text")
    os.close(writing)
    try:
        assert bounded_read.read_bounded(Path(f"/dev/fd/{reading}")) == b"text"
    finally:
        os.close(reading)
