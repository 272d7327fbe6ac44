"""`gateway check` warns about everything that is unprotected on the network, and nothing else."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli

SITE = """
version: 1
gateway: {name: gw1}
http: {listen: "HOST:8080"}
links:
  hmi: {driver: modbus, role: server, listen: "HOST:502"}
  read: {driver: modbus, role: server, listen: "HOST:503"}
  scada: {driver: dnp3, role: outstation, listen: HOST, local: 10}
  centre: {driver: iec104, role: server, listen: HOST}
devices:
  pump: {host: 127.0.0.1, unit: 7, tags: {sp: {at: "hr:5", type: int16, write: {}}}}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://BROKER", username: gw, password_file: password}
expose:
  - {link: hmi, unit: 1, points: {pump/sp: {at: "hr:0", type: int16, write: true}}}
  - {link: read, unit: 1, points: {pump/sp: {at: "hr:0", type: int16}}}
  - {link: scada, points: {pump/sp: {at: "ao:0", write: true}}}
  - {link: centre, common_address: 1, points: {pump/sp: {at: 1, type: scaled, write: true}}}
cluster: {name: c, member: 1, members: {1: "HOST:7400", 2: "10.0.0.2:7400", 3: "10.0.0.3:7400"}}
"""
PUBLISH = 'publish: [{uplink: cloud, match: "*/*", topic: "{device}/{tag}"}]\n'


def check_warnings(tmp_path: Path, text: str) -> list[str]:
    (tmp_path / "gateway.yaml").write_text(text + PUBLISH)
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    result = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert result.exit_code == 0, result.output
    return [line for line in result.output.splitlines() if line.endswith("(warning)")]


@pytest.mark.parametrize("host", ["0.0.0.0", "10.0.0.1"])
def test_unprotected_endpoints_are_reported_with_their_location(tmp_path: Path, host: str) -> None:
    lines = check_warnings(tmp_path, SITE.replace("HOST", host).replace("BROKER", "broker.example"))
    by_line = {line.split(":")[1]: line for line in lines}
    assert sorted(by_line, key=int) == ["4", "6", "8", "9", "13", "19"]
    assert f"the HTTP service on {host}:8080, where anyone can read" in by_line["4"]
    assert "that accepts writes from any client, expected allow:" in by_line["6"]
    assert "a password that is sent unencrypted to mqtt://broker.example:1883" in by_line["13"]
    assert "without TLS: anyone can act as a member" in by_line["19"]


def test_protected_or_local_endpoints_cause_no_warning(tmp_path: Path) -> None:
    assert check_warnings(tmp_path, SITE.replace("HOST", "127.0.0.1").replace("BROKER", "localhost")) == []
    guarded = SITE.replace('http: {listen: "HOST:8080"}', "").replace("BROKER", "localhost")
    guarded = guarded.replace("role: server", "role: server, allow: [10.0.0.5]", 1)
    guarded = guarded.replace("local: 10", "local: 10, allow: [10.0.0.5]")
    guarded = guarded.replace("listen: HOST}", "listen: HOST, clients: {one: [10.0.0.5]}}")
    assert check_warnings(tmp_path, guarded[: guarded.index("cluster:")].replace("HOST", "0.0.0.0")) == []
