"""`gateway support` collects diagnostic data and no secrets."""

from __future__ import annotations

import zipfile
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.secrets.secret_redaction import mask_known_secrets
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

SITE = """
version: 1
gateway: {name: gw1}   # the old password: hunter2
include: [devices.yaml]
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1", username: gw, password_file: pass.txt}
documents: {routes: [{to: lab, edit: [{lookup: {PID-3.1: numbers.csv}}]}]}
"""


@pytest.mark.integration
def test_bundle_has_diagnostics_and_no_secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.cli.support.COMMAND_TIMEOUT_S", scaled_timeout(10))
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "devices.yaml").write_text(
        "devices: {pump: {host: 127.0.0.1, unit: 1, tags: {a: {at: 1}}}}\n"
    )
    (tmp_path / "numbers.csv").write_text("old,new\n1,hunter2\n")
    (tmp_path / "pass.txt").write_text("hunter2")
    (tmp_path / "pass.txt").chmod(0o600)
    file = tmp_path / "out.zip"
    arguments = ["support", str(file), "--config", str(tmp_path), "--url", f"http://127.0.0.1:{dead_port()}"]
    result = CliRunner().invoke(cli, arguments)
    assert result.exit_code == 0, result.output
    assert "not included: status.json: no gateway is responding" in result.output
    with zipfile.ZipFile(file) as archive:
        contents = {name: archive.read(name) for name in archive.namelist()}
    assert {"configuration/gateway.yaml", "configuration/devices.yaml", "check.txt", "versions.txt"} <= {
        *contents
    }
    assert b"edge-gateway" in contents["versions.txt"]
    assert b"password_file: pass.txt" in contents["configuration/gateway.yaml"], "a name is no secret"
    assert not [name for name, data in contents.items() if b"hunter2" in data]
    assert file.stat().st_mode & 0o077 == 0
    repeated = CliRunner().invoke(cli, arguments)
    assert "already exists" in str(repeated.exception)


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ('Password = "my dog, Rex" # x', "Password = *** # x"),
        ("{user: a, token: 'x y', b: 1}", "{user: a, token: ***, b: 1}"),
        ("mqtt://gw:s3cret@broker", "mqtt://gw:***@broker"),
        ("password_file: keys/broker", "password_file: keys/broker"),
        ("secret: {name: x}", "secret: {name: x}"),
    ],
)
def test_secrets_are_masked(text: str, left: str) -> None:
    assert mask_known_secrets(text.encode()).decode() == left
