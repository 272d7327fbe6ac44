"""Each kind of link and uplink compiles without its key, certificate or password, and is then stopped."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from gateway.config.load import ConfigErrors, load
from gateway.config.referenced_files import Connection, any_connection
from gateway.pipeline.plan.compiled import (
    CONFIGURATION_CHANGED,
    CompiledSite,
    compile_site,
    describe_change_on_disk,
)
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime import renewed_files
from gateway.runtime.renewed_files import SETTLE_NS, check_renewals
from tests.support.certificates import Authority

DRIVERS = Path(__file__).parents[3] / "drivers"
PAIR = {"cert": "gw.pem", "key_file": "gw.key"}
TLS = {"ca": "plant.pem", **PAIR}
LOGIN = {"username": "gw", "password_file": "password"}
LINKS: dict[str, dict[str, Any]] = {
    "modbus": {"transport": "tls", **TLS},
    "iec104": {"transport": "tls", **TLS},
    "dnp3": {"transport": "tls", **TLS, "security": "dnp3.keys"},
    "iec61850": {"transport": "tls", **TLS, "password_file": "password"},
    "mqtt": {"url": "mqtts://127.0.0.1", **TLS, **LOGIN},
    "sparkplug": {"url": "mqtts://127.0.0.1", **TLS, **LOGIN},
    "http": {"url": "https://127.0.0.1/status", **TLS, **LOGIN},
    "opcua": PAIR,
    "snmp": {"community_file": "password"},
    "rtos": {"key_file": "rtos.key"},
}
UPLINKS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "mqtt": ({"url": "mqtts://127.0.0.1", **TLS, **LOGIN}, {"topic": "plant/{device}"}),
    "sparkplug": ({"url": "mqtts://127.0.0.1", "group": "plant", **TLS, **LOGIN}, {}),
    "http": ({"url": "https://127.0.0.1/values", **TLS, **LOGIN}, {}),
    "influx": (
        {"url": "https://127.0.0.1", "bucket": "plant", "org": "works", **TLS, "token_file": "password"},
        {},
    ),
    "kafka": ({"brokers": ["127.0.0.1:9093"], "tls": True, **TLS, **LOGIN}, {"topic": "plant"}),
    "postgres": ({"url": "postgresql://gw@127.0.0.1/plant", **TLS, "password_file": "password"}, {}),
    "mysql": ({"url": "mysql://gw@127.0.0.1/plant", **TLS, "password_file": "password"}, {}),
}


def example(driver: str) -> dict[str, Any]:
    """Return the first site in a driver's README."""
    match = re.search(r"(?s)```yaml\n(version: 1\n.*?)```", (DRIVERS / driver / "README.md").read_text())
    assert match is not None
    return yaml.safe_load(match[1])


def start(folder: Path) -> CompiledSite:
    return compile_site(load(folder, kinds(), may_stop=any_connection))


def check_each_file(folder: Path, config: dict[str, Any], connection: Connection) -> None:
    Authority(folder, "plant").issue("gw")
    secrets = {"password": "a long secret", "rtos.key": "ab" * 32, "dnp3.keys": f"10 1 {'ab' * 16}"}
    for name, text in secrets.items():
        (folder / name).write_text(text)
    (folder / "gateway.yaml").write_text(yaml.safe_dump(config))
    sound = start(folder)
    assert not sound.stopped
    assert sound.site.files
    for file in sound.site.files:
        content = file.path.read_bytes()
        file.path.unlink()
        compiled = start(folder)
        assert list(compiled.stopped) == [connection]
        assert str(file.path) in compiled.stopped[connection].reason
        assert [list(layout.points) for layout in compiled.layouts] == [
            list(layout.points) for layout in sound.layouts
        ], "its tags remain, for rules and calculations"
        with pytest.raises(ConfigErrors, match="cannot be read"):
            load(folder, kinds())
        if file.key in TLS and "ca" in config[f"{connection.kind}s"][connection.name]:  # it uses TLS
            file.path.write_text("damaged")
            assert list(start(folder).stopped) == [connection]
            assert file.path.name in str(check_renewals(sound, {}, 0)[connection].warning)
        file.path.write_bytes(content)


@pytest.mark.parametrize("driver", LINKS)
def test_link_stops_alone(tmp_path: Path, driver: str) -> None:
    config = example(driver)
    if "links" not in config:
        [device] = config["devices"].values()
        config["links"], device["link"] = {"line": {"driver": driver, "host": device.pop("host")}}, "line"
    [(name, link)] = config["links"].items()
    link |= LINKS[driver]
    check_each_file(tmp_path, config, Connection("link", name))


@pytest.mark.parametrize("kind", UPLINKS)
def test_uplink_stops_alone(tmp_path: Path, kind: str) -> None:
    settings, rule = UPLINKS[kind]
    config = example("snmp") | {
        "uplinks": {"up": {"kind": kind, **settings}},
        "publish": [{"uplink": "up", **rule}],
    }
    check_each_file(tmp_path, config, Connection("uplink", "up"))


@pytest.mark.parametrize(
    "section",
    [
        (
            "links: {scada: {driver: modbus, role: server, listen: '127.0.0.1:802', "
            "transport: tls, ca: a, cert: b, key_file: c}}"
        ),
        "links: {bus: {driver: can, channel: can0, database: [truck.dbc]}}",
        "http: {commands: {mes: {token_file: token, match: ['*/*']}}}",
    ],
)
def test_other_files_still_fail_a_start(tmp_path: Path, section: str) -> None:
    (tmp_path / "gateway.yaml").write_text(f"version: 1\ngateway: {{name: gw}}\n{section}\n")
    with pytest.raises(ConfigErrors, match="cannot be read"):
        start(tmp_path)


def test_half_a_renewal_is_reported_after_a_delay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = Authority(tmp_path, "plant")
    (cert, key), (new_cert, new_key) = authority.issue("gw"), authority.issue("new")
    config = example("modbus")
    server = {"driver": "modbus", "role": "server", "listen": "127.0.0.1:802", "transport": "tls", **TLS}
    config.setdefault("links", {})["scada"] = server
    (tmp_path / "gateway.yaml").write_text(yaml.safe_dump(config))
    compiled, link = start(tmp_path), Connection("link", "scada")
    loader = Mock(wraps=renewed_files.current_problems)
    monkeypatch.setattr(renewed_files, "current_problems", loader)
    assert link not in check_renewals(compiled, {}, 0)

    cert.write_bytes(new_cert.read_bytes())
    half = check_renewals(compiled, {}, SETTLE_NS)
    assert half[link].due_warning(2 * SETTLE_NS - 1) is None
    assert sum(renewal.warning is not None for renewal in half.values()) == 1
    warning = check_renewals(compiled, half, 2 * SETTLE_NS)[link].due_warning(2 * SETTLE_NS)
    assert f"the gateway would not run: found {cert} with {key}, which are not a valid pair" in str(warning)
    assert loader.call_count == 1, "unchanged files are not loaded"

    key.write_bytes(new_key.read_bytes())
    assert check_renewals(compiled, half, 3 * SETTLE_NS)[link].warning is None


def test_discovery_is_told_what_differs_on_disk(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("secret")
    config = example("snmp") | {"uplinks": {"plant": {"kind": "mqtt", "url": "mqtt://127.0.0.1", **LOGIN}}}
    (tmp_path / "gateway.yaml").write_text(yaml.safe_dump(config))
    compiled = start(tmp_path)
    assert describe_change_on_disk(compiled) is None
    password.unlink()
    assert describe_change_on_disk(compiled) == f"{password} cannot be read: repair it"
    password.write_text("secret")
    assert describe_change_on_disk(compiled) is None, "no reload is needed"
    password.write_text("another")
    assert "a file that the configuration refers to has changed" in str(describe_change_on_disk(compiled))
    (tmp_path / "gateway.yaml").write_text(yaml.safe_dump(config) + "# edited\n")
    assert describe_change_on_disk(compiled) == CONFIGURATION_CHANGED
