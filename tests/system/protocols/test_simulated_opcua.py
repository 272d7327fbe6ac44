"""A simulated OPC UA machine in a subprocess, read by a gateway with the same configuration."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.kit.simulate.simulator import gateway as run
from tests.kit.simulate.simulator import simulator
from tests.support.peers import require
from tests.system.process import Gateway
from tests.system.waiting import until

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
scan: {fast: 100ms}
links: {press: {driver: opcua, url: "opc.tcp://127.0.0.1:PORT", username: anna, password_file: secret}}
templates:
  side:
    defaults: {scan: fast}
    tags: {pressure: {at: /Hydraulics/Pressure, unit: bar}, "on": {at: /On, type: bool}}
devices:
  press:
    link: press
    defaults: {scan: fast}
    tags:
      temp: {at: "nsu=urn:acme:press;s=Temp", unit: °C}
      other: {at: "ns=1;s=press/temp", type: int}
      name: {at: "ns=4;i=17", type: string}
      raw: {at: "ns=4;b=AQI=", type: bytes}
      sp_shown: {at: /Press/Setpoint, unit: bar}
      sp: {at: /Press/Setpoint, unit: bar, write: {max: 90}}
      clock: {at: "i=2258", type: string}
      start: {at: /Press/Start, type: bool, call: [], write: {}}
      state: {at: /Server/ServerStatus/State, type: int}
  left: {link: press, use: side, root: /Press/Left}
  right: {link: press, use: side, root: "nsu=urn:acme:press;s=Right"}
"""


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """A configuration folder that uses a free local port."""
    folder = tmp_path / "site"
    folder.mkdir()
    (folder / "gateway.yaml").write_text(SITE.replace("PORT", str(free_port())))
    (folder / "secret").write_text("1234")
    (folder / "secret").chmod(0o600)
    return folder


@contextmanager
def running_gateway(gateway: Gateway) -> Iterator[None]:
    """Run the gateway and stop it before the simulator, so that it never connects to a released port."""
    try:
        gateway.start()
        yield
    finally:
        gateway.kill()


@pytest.mark.interop
@pytest.mark.kills
def test_gateway_reads_machine_simulated_from_its_configuration(
    tmp_path: Path, site: Path, make_gateway: Callable[..., Gateway]
) -> None:
    require("asyncua")
    gateway = make_gateway()
    for file in site.iterdir():
        (gateway.config_dir / file.name).write_bytes(file.read_bytes())
        (gateway.config_dir / file.name).chmod(0o600)

    def values() -> dict[str, Any]:
        return {
            name: point["value"] for name, point in gateway.points().items() if point["quality"] == "good"
        }

    arguments = (str(site), "--every", "50ms")
    with simulator(*arguments, protocol="opcua", folder=tmp_path) as running, running_gateway(gateway):
        until(lambda: len(values()) == 12, "all values are good")
        seen = values()
        assert 18 <= seen["press/temp"] <= 65, "as of a unit °C"
        assert (seen["press/name"], seen["press/state"]) == ("SIM-name", 0)
        until(lambda: values()["press/temp"] != seen["press/temp"], "it moves")
        assert running.send("set press/temp warm") == "found 'warm', expected a number, true or false"
        assert running.send("set press/temp 99.5") == "press/temp = 99.5, until `release press/temp`"
        until(lambda: values()["press/temp"] == 99.5, "as it is held")
        assert values()["press/other"] != 99.5, "whatever its node is called"
        assert "expected" in running.send("set press/clock 1"), "the server's own time"
        assert "expected press/sp" in running.send("set press/sp_shown 1"), "both have one node"
    with simulator(str(site), protocol="opcua", folder=tmp_path), running_gateway(gateway):
        until(lambda: len(values()) == 12, "it has the certificate that the gateway trusts")


@pytest.mark.integration
def test_probe_browses_and_writes_the_simulator(tmp_path: Path, site: Path) -> None:
    with simulator(str(site), "--listen", "127.0.0.1:0", protocol="opcua", folder=tmp_path) as running:

        def probe(*args: str) -> list[str]:
            options = ["--certificates", str(tmp_path / "probe"), "--yes"]
            done = CliRunner().invoke(cli, ["probe", "opcua", running.addresses[0], *args, *options])
            assert done.exit_code == 0, done.output
            return done.output.splitlines()

        nodes = [line.split("  ")[-3:-1] for line in probe("browse", "--depth", "4")[1:]]
        names = {node: name for name, node in nodes if not node.startswith("i=")}
        assert (names["ns=1;s=press/temp"], names["ns=2;s=Temp"]) == ("other", "temp")
        (setpoint,) = [node for node, name in names.items() if name == "Setpoint"]
        assert probe("write", setpoint, "55")[-1].startswith("Good, now 55 ")
        assert probe("read", "nsu=urn:acme:press;s=Temp")[-1].endswith("double")


def test_configuration_without_an_opcua_client_is_reported(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: g}\n")
    done = run("simulate", "opcua", str(tmp_path))
    assert done.returncode == 78
    assert "found no station of driver opcua" in done.stderr
