"""People's hands on a running gateway: what is substituted, blocked and inhibited, over kills and reloads."""

from __future__ import annotations

import stat
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from pymodbus.client import ModbusTcpClient

from gateway.features.demo.ports import free_port
from tests.client.simulate.simulator import gateway as say
from tests.patience import patience
from tests.peers import LOOPBACK, mosquitto, require
from tests.system.command_site import await_values, site
from tests.system.control_centre import ControlCentre
from tests.system.history_requests import ask
from tests.system.listeners import PahoListener
from tests.system.plant import Plant
from tests.system.process import Gateway
from tests.system.remote_peers import STATION
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

SB = 0x20  # of a quality descriptor, IEC 60870-5-101 §7.2.6.3: substituted


def config(plant: Plant, port: int) -> dict[str, Any]:
    made = site(plant, port)
    made["devices"]["hall"] = {"tags": {"twice": {"expr": "d1/sp * 2"}}}
    for rule in made["publish"]:
        rule["topic"] = "values/{device}/{tag}"
    return made


def test_hands_on_a_running_gateway_hold_over_a_kill_and_let_go_at_once(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 7
    with mosquitto(tmp_path) as broker:
        station = PahoListener(broker.port, "values/#", "plant/+/+/ack", name="station")
        gateway = make_gateway(config(plant, broker.port))

        def tell(*words: str) -> str:
            done = say(*words, "--state", str(gateway.state), "--by", "anna")
            return done.stdout + done.stderr

        def published(tag: str, quality: str, value: object) -> None:
            station.wait_for(
                lambda one: (
                    one.topic == f"values/{tag}" and (one.json["q"], one.json["v"]) == (quality, value)
                ),
                f"{tag} {quality} {value}",
            )

        gateway.start()
        await_values(gateway)
        assert stat.S_IMODE((gateway.state / "control").stat().st_mode) == 0o600
        said = tell("substitute", "d1/sp", "1500", "--why", "probe is out")
        assert said.startswith("d1/sp substituted as 1500 by anna (")
        assert said.endswith(": probe is out\n")
        published("d1/sp", "uncertain/substituted", 1500)
        published("hall/twice", "uncertain/substituted", 3000.0)
        assert "expected a whole number" in tell("substitute", "d1/sp", "much")
        assert "there is no tag d1/spp" in tell("block", "d1/spp")
        assert "read-only" in tell("inhibit", "d1/count")
        tell("inhibit", "d1/plain", "--why", "valve is open")
        tell("block", "d1/hz", "--for", "1h")
        published("d1/hz", "bad/blocked", None)

        gateway.kill()
        gateway.start()
        await_values_of(gateway, "d1/count")
        points = gateway.points()
        assert (points["d1/sp"]["value"], points["d1/sp"]["quality"]) == (1500, "uncertain/substituted")
        assert points["d1/hz"]["quality"] == "bad/blocked"
        held = gateway.status()["interventions"]
        assert [(one["tag"], one["kind"]) for one in held] == [
            ("d1/sp", "substituted"),
            ("d1/plain", "inhibited"),
            ("d1/hz", "out-of-service"),
        ]
        gateway.await_connected()
        before = len(plant.writes)
        station.publish("plant/d1/plain/set", {"id": "no", "v": 1})
        answer = station.wait_for(lambda one: one.topic == "plant/d1/plain/ack", "an answer").json
        assert answer["outcome"] == "rejected"
        assert answer["reason"].startswith("d1/plain is inhibited by anna (")
        assert answer["reason"].endswith(": valve is open")
        assert len(plant.writes) == before
        changed = config(plant, broker.port)
        changed["devices"]["d1"]["tags"]["more"] = {"at": "hr:101", "type": "int16"}
        gateway.configure(changed)
        gateway.reload()
        await_values_of(gateway, "d1/more")
        assert gateway.points()["d1/sp"]["value"] == 1500

        station.heard.clear()
        assert tell("release", "d1/sp") == "d1/sp is free\n"
        published("d1/sp", "good", 7)
        published("hall/twice", "good", 14.0)
        assert tell("release", "--all") == "nothing is held\n"
        station.publish("plant/d1/plain/set", {"id": "yes", "v": 1})
        until(lambda: (1, 101, 1) in plant.writes, "the command")
        did = [(line["tag"], line["did"]) for line in gateway.audit("interventions")]
        assert did == [
            ("d1/sp", "substituted"),
            ("d1/plain", "inhibited"),
            ("d1/hz", "out-of-service"),
            ("d1/sp", "released from substituted"),
            ("d1/plain", "released from inhibited"),
            ("d1/hz", "released from out-of-service"),
        ]
        station.close()


def await_values_of(gateway: Gateway, tag: str) -> None:
    """Until a tag was read."""
    until(lambda: gateway.points().get(tag, {}).get("quality") == "good", f"{tag} to be read")


@pytest.mark.long
def test_a_calculated_counter_goes_on_after_a_restart(
    plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    made = config(plant, 1)
    made["devices"]["hall"]["tags"]["n"] = {"expr": "prev + 1", "start": 100, "scan": "fast", "result": "int"}
    gateway = make_gateway(made)

    def count() -> int:
        return gateway.points()["hall/n"]["value"] or 0

    gateway.start()
    seen = until(lambda: count() > 103 and count(), "the counter to count")
    gateway.stop()
    gateway.start()
    assert until(count, "a value") > seen


def test_what_cannot_be_told_forbids_every_command(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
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
        answer = station.wait_for(lambda one: one.topic == "plant/d1/plain/ack", "an answer").json
        assert "is damaged: its checksum is another" in answer["reason"]
        assert say("release", "--all", "--state", str(gateway.state)).stdout == "nothing is held\n"
        station.publish("plant/d1/plain/set", {"id": "yes", "v": 1})
        until(lambda: (1, 101, 1) in plant.writes, "the command")
        station.close()


@pytest.mark.long
def test_history_and_every_server_say_what_is_substituted(
    plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    require("c104")
    plant.setpoints[1, 100] = 7
    made = config(plant, 1)
    del made["uplinks"], made["publish"], made["commands"]
    made["journal"] = {"commit": "5ms", "history": {"keep": "1d", "max": "100MB"}}
    made["links"] |= {
        "hmi": {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"},
        "scada": {"driver": "iec104", "role": "server", "listen": f"127.0.0.1:{free_port()}"},
    }
    registers = {"d1/sp": {"at": "hr:0", "type": "int16", "quality": "hr:1"}}
    registers["hall/twice"] = {"at": "hr:2", "type": "float32"}
    objects = {"d1/sp": {"at": 1036, "type": "float"}, "hall/twice": {"at": 1013, "type": "float"}}
    made["expose"] = [
        {"link": "hmi", "unit": 1, "points": registers},
        {"link": "scada", "common_address": STATION, "points": objects},
    ]
    gateway = make_gateway(made)
    gateway.start()
    await_values_of(gateway, "hall/twice")
    hmi = ModbusTcpClient(LOOPBACK, port=gateway.server_port("hmi"), timeout=patience(5))
    centre = ControlCentre(gateway.server_port("scada"))
    assert hmi.connect()
    until(lambda: centre.order("unmute"), "c104 is connected, and started")

    def on_hmi() -> tuple[object, ...]:
        said = hmi.read_holding_registers(0, count=4, device_id=1)
        return () if said.isError() else struct.unpack(">hHf", struct.pack(">4H", *said.registers))

    def on_scada(address: int) -> tuple[float, int]:
        told = centre.values(address)
        return (told[-1]["actual"], told[-1]["quality"]) if told else (0, 0)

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

    rows = ask(gateway, tag="hall/twice")
    said = [(row["value"], row["quality"]) for row in rows if row["kind"] == "value"]
    assert said == [(14, "good"), (3000, "uncertain/substituted"), (14, "good")]
