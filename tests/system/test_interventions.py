"""Manual overrides (substitute, block, inhibit) on a running gateway, across kills and reloads."""

from __future__ import annotations

import stat
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from pymodbus.client import ModbusTcpClient

from gateway.features.demo.ports import free_port
from tests.kit.simulate.simulator import gateway as say
from tests.support.peers import LOOPBACK, mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.command_site import await_values, site
from tests.system.history_requests import query_history
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.protocols.control_centre import ControlCentre
from tests.system.remote_peers import STATION
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

SB = 0x20  # "substituted" bit of the quality descriptor, IEC 60870-5-101 §7.2.6.3


def config(plant: CountingUnits, port: int) -> dict[str, Any]:
    site_config = site(plant, port)
    site_config["devices"]["hall"] = {"tags": {"twice": {"expr": "d1/sp * 2"}}}
    for rule in site_config["publish"]:
        rule["topic"] = "values/{device}/{tag}"
    return site_config


@pytest.mark.never_repeated
def test_overrides_survive_a_kill_and_are_released_immediately(
    tmp_path: Path, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 7
    with mosquitto(tmp_path) as broker:
        station = PahoListener(broker.port, "values/#", "plant/+/+/ack", name="station")
        gateway = make_gateway(config(plant, broker.port))

        def run_command(*args: str) -> str:
            done = say(*args, "--state", str(gateway.state), "--by", "anna")
            return done.stdout + done.stderr

        def published(tag: str, quality: str, value: object) -> None:
            station.wait_for(
                lambda message: (
                    message.topic == f"values/{tag}"
                    and (message.json["q"], message.json["v"]) == (quality, value)
                ),
                f"{tag} {quality} {value}",
            )

        gateway.start()
        await_values(gateway)
        assert stat.S_IMODE((gateway.state / "control").stat().st_mode) == 0o600
        output = run_command("substitute", "d1/sp", "1500", "--why", "probe is out")
        assert output.startswith("d1/sp substituted as 1500 by anna (")
        assert output.endswith(": probe is out\n")
        published("d1/sp", "uncertain/substituted", 1500)
        published("hall/twice", "uncertain/substituted", 3000.0)
        assert "expected an integer" in run_command("substitute", "d1/sp", "much")
        assert "unknown tag d1/spp" in run_command("block", "d1/spp")
        assert "read-only" in run_command("inhibit", "d1/count")
        run_command("inhibit", "d1/plain", "--why", "valve is open")
        run_command("block", "d1/hz", "--for", "1h")
        published("d1/hz", "bad/blocked", None)

        gateway.kill()
        gateway.start()
        await_values_of(gateway, "d1/count")
        points = gateway.points()
        assert (points["d1/sp"]["value"], points["d1/sp"]["quality"]) == (1500, "uncertain/substituted")
        assert points["d1/hz"]["quality"] == "bad/blocked"
        overrides = gateway.status()["interventions"]
        assert [(override["tag"], override["kind"]) for override in overrides] == [
            ("d1/sp", "substituted"),
            ("d1/plain", "inhibited"),
            ("d1/hz", "out-of-service"),
        ]
        gateway.await_connected()
        before = len(plant.writes)
        station.publish("plant/d1/plain/set", {"id": "no", "v": 1})
        reply = station.wait_for(lambda message: message.topic == "plant/d1/plain/ack", "an answer").json
        assert reply["outcome"] == "rejected"
        assert reply["reason"].startswith("d1/plain is inhibited by anna (")
        assert reply["reason"].endswith(": valve is open")
        assert len(plant.writes) == before
        changed = config(plant, broker.port)
        changed["devices"]["d1"]["tags"]["more"] = {"at": "hr:101", "type": "int16"}
        gateway.configure(changed)
        gateway.reload()
        await_values_of(gateway, "d1/more")
        assert gateway.points()["d1/sp"]["value"] == 1500

        station.heard.clear()
        assert run_command("release", "d1/sp") == "released d1/sp\n"
        published("d1/sp", "good", 7)
        published("hall/twice", "good", 14.0)
        assert run_command("release", "--all") == "released all manual overrides\n"
        station.publish("plant/d1/plain/set", {"id": "yes", "v": 1})
        until(lambda: (1, 101, 1) in plant.writes, "the command")
        actions = [(line["tag"], line["did"]) for line in gateway.audit("interventions")]
        assert actions == [
            ("d1/sp", "substituted"),
            ("d1/plain", "inhibited"),
            ("d1/hz", "out-of-service"),
            ("d1/sp", "released from substituted"),
            ("d1/plain", "released from inhibited"),
            ("d1/hz", "released from out-of-service"),
        ]
        station.close()


def await_values_of(gateway: Gateway, tag: str) -> None:
    """Wait until a tag has been read."""
    until(lambda: gateway.points().get(tag, {}).get("quality") == "good", f"{tag} to be read")


def test_calculated_counter_continues_after_restart(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    site_config = config(plant, 1)
    site_config["devices"]["hall"]["tags"]["n"] = {
        "expr": "prev + 1",
        "start": 100,
        "scan": "fast",
        "result": "int",
    }
    gateway = make_gateway(site_config)

    def count() -> int:
        return gateway.points()["hall/n"]["value"] or 0

    gateway.start()
    seen = until(lambda: count() > 103 and count(), "the counter to count")
    gateway.stop()
    gateway.start()
    assert until(count, "a value") > seen


def test_corrupt_overrides_file_blocks_all_commands(
    tmp_path: Path, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    with mosquitto(tmp_path) as broker:
        station = PahoListener(broker.port, "plant/+/+/ack", name="station")
        gateway = make_gateway(config(plant, broker.port))
        gateway.state.mkdir(parents=True)
        (gateway.state / "interventions").write_bytes(b"00000000\n[]")
        gateway.start()
        await_values(gateway)
        station.publish("plant/d1/plain/set", {"id": "no", "v": 1})
        reply = station.wait_for(lambda message: message.topic == "plant/d1/plain/ack", "an answer").json
        assert "is corrupt: checksum mismatch" in reply["reason"]
        assert (
            say("release", "--all", "--state", str(gateway.state)).stdout == "released all manual overrides\n"
        )
        station.publish("plant/d1/plain/set", {"id": "yes", "v": 1})
        until(lambda: (1, 101, 1) in plant.writes, "the command")
        station.close()


def test_history_and_servers_flag_substituted_values(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("c104")
    plant.setpoints[1, 100] = 7
    site_config = config(plant, 1)
    del site_config["uplinks"], site_config["publish"], site_config["commands"]
    site_config["journal"] = {"commit": "5ms", "history": {"keep": "1d", "max": "100MB"}}
    site_config["links"] |= {
        "hmi": {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"},
        "scada": {"driver": "iec104", "role": "server", "listen": f"127.0.0.1:{free_port()}"},
    }
    registers = {"d1/sp": {"at": "hr:0", "type": "int16", "quality": "hr:1"}}
    registers["hall/twice"] = {"at": "hr:2", "type": "float32"}
    objects = {"d1/sp": {"at": 1036, "type": "float"}, "hall/twice": {"at": 1013, "type": "float"}}
    site_config["expose"] = [
        {"link": "hmi", "unit": 1, "points": registers},
        {"link": "scada", "common_address": STATION, "points": objects},
    ]
    gateway = make_gateway(site_config)
    gateway.start()
    await_values_of(gateway, "hall/twice")
    hmi = ModbusTcpClient(LOOPBACK, port=gateway.server_port("hmi"), timeout=scaled_timeout(5))
    centre = ControlCentre(gateway.server_port("scada"))
    assert hmi.connect()
    until(lambda: centre.order("unmute"), "c104 is connected, and started")

    def on_hmi() -> tuple[object, ...]:
        response = hmi.read_holding_registers(0, count=4, device_id=1)
        return () if response.isError() else struct.unpack(">hHf", struct.pack(">4H", *response.registers))

    def on_scada(address: int) -> tuple[float, int]:
        received = centre.values(address)
        return (received[-1]["actual"], received[-1]["quality"]) if received else (0, 0)

    until(lambda: on_hmi() == (7, 0, 14), "registers")
    until(lambda: on_scada(1036) == (7, 0), "an information object")
    assert say("substitute", "d1/sp", "1500", "--state", str(gateway.state)).returncode == 0
    until(lambda: on_hmi() == (1500, 1, 3000), "registers of what is substituted, and their quality")
    for address, value in ((1036, 1500), (1013, 3000)):
        until(lambda: on_scada(address) == (value, SB), f"SB at {address}")  # noqa: B023 - called at once
    assert say("release", "d1/sp", "--state", str(gateway.state)).returncode == 0
    until(lambda: on_hmi() == (7, 0, 14), "registers of what the device says")
    until(lambda: on_scada(1013) == (14, 0), "an object of what the device says")
    hmi.close()
    centre.close()

    until(
        lambda: sum(row["kind"] == "value" for row in query_history(gateway, tag="hall/twice")) >= 3,
        "the release in the history",
    )
    rows = query_history(gateway, tag="hall/twice")
    recorded = [(row["value"], row["quality"]) for row in rows if row["kind"] == "value"]
    assert recorded == [(14, "good"), (3000, "uncertain/substituted"), (14, "good")]
