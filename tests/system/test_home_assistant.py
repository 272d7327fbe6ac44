"""Home Assistant finds the points of a running gateway, switches them, and forgets what is gone."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.line_peer import LinePeer, line_peer
from tests.peers import mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.plant import Plant
from tests.system.process import Gateway
from tests.system.waiting import Background, until

TAGS: dict[str, Any] = {
    "temp": {"at": "hr:100", "type": "int16", "scale": 0.1, "unit": "°C", "write": {"min": 5, "max": 90}},
    "pump": {"at": "co:0", "write": {}},
    "level": {"at": "hr:101", "type": "int16", "unit": "m"},
    "alarm": {"at": "co:1"},
    "mode": {"at": "hr:102", "type": "int16", "enum": {0: "off", 1: "auto"}, "write": {}},
    "shown": {"at": "hr:102", "type": "int16", "enum": {0: "off", 1: "auto"}},
    "text": {"at": "hr:101", "type": "int16", "expr": "'high' if value > 0 else 'low'", "result": "string"},
    "energy": {"at": "hr:103", "type": "uint16", "unit": "kWh"},
}


def site(plant: Plant, port: int, *tags: str) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{plant.port}"}},
        "scan": {"normal": "100ms"},
        "devices": {"d1": {"link": "plc", "unit": 1, "tags": {tag: TAGS[tag] for tag in tags}}},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{port}"}},
        "publish": [
            {"uplink": "broker", "topic": "p/{device}/{tag}", "retain": True, "home_assistant": True}
        ],
        "commands": [{"uplink": "broker", "topic": "p/{device}/{tag}/set"}],
    }


@pytest.mark.interop
@pytest.mark.kills
def test_points_appear_are_switched_and_go(
    tmp_path: Path, plant: Plant, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    with mosquitto(tmp_path) as broker:
        home = PahoListener(broker.port, "homeassistant/#", "p/#", name="home")
        background.at_end.append(home.close)

        def configs() -> dict[str, Any]:
            """What stands at the broker now, by name."""
            found = {one.topic: one.payload for one in tuple(home.heard) if one.topic.endswith("/config")}
            said = [json.loads(payload) for payload in found.values() if payload]
            return {one["name"]: one for one in said}

        gateway = make_gateway(site(plant, broker.port, "temp", "pump"))
        gateway.start()
        until(lambda: {*configs()} == {"temp", "pump"}, "both to be announced")
        pump = configs()["pump"]
        home.wait_for(lambda one: one.topic == pump["state_topic"], "its state")
        home.publish(pump["command_topic"], pump["payload_on"].encode())
        until(lambda: home.on(pump["state_topic"])[-1].json["v"] is True, "it to be on")
        assert configs()["temp"]["unit_of_measurement"] == "°C"
        assert (configs()["temp"]["min"], configs()["temp"]["max"]) == (5, 90)

        told = len(home.heard)
        home.publish("homeassistant/status", b"online")
        until(lambda: sum(one.topic.endswith("/config") for one in home.heard[told:]) == 2, "both again")

        gateway.configure(site(plant, broker.port, "temp", "level"))
        gateway.reload()
        until(lambda: {*configs()} == {"temp", "level"}, "the pump to go and the level to come")

        assert gateway.stop()[0] == 0
        gateway.configure(site(plant, broker.port, "temp"))
        gateway.start()
        until(lambda: {*configs()} == {"temp"}, "what went while the gateway was down to go, too")


@pytest.mark.long
@pytest.mark.interop
@pytest.mark.kills
def test_values_that_nobody_retains_come_again_when_it_has_started(
    tmp_path: Path, plant: Plant, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    with mosquitto(tmp_path) as broker:
        home = PahoListener(broker.port, "p/#", name="home")
        background.at_end.append(home.close)
        wanted = site(plant, broker.port, "level")
        wanted["publish"][0] |= {"retain": False, "report": {"heartbeat": "1h"}}
        wanted["commands"] = []
        gateway = make_gateway(wanted)
        gateway.start()
        home.wait_for(lambda one: one.topic == "p/d1/level", "its value")
        told = len(home.on("p/d1/level"))
        home.publish("homeassistant/status", b"online")
        until(lambda: len(home.on("p/d1/level")) > told, "the constant value to come again")
        assert gateway.stop()[0] == 0


class Home(LinePeer):
    """Home Assistant itself, with its MQTT integration; asked as `home.py` has it."""

    def press(self, service: str, entity: str, **data: Any) -> None:
        """What somebody does there."""
        domain = entity.partition(".")[0]
        self.ask(f"call {domain} {service} {json.dumps({'entity_id': entity, **data})}")

    def shows(self, **wanted: str) -> bool:
        """Whether the tags are shown so."""
        named = {entity.partition(".")[2]: state for entity, state in self.ask("states").items()}
        return {name[3:]: state for name, state in named.items() if name.startswith("d1_")} == wanted


@contextmanager
def home_assistant(folder: Path, port: int) -> Iterator[Home]:
    """It starts, and answers once it listens to the broker."""
    program = [require("homeassistant"), str(Path(__file__).parent / "home_assistant/home.py")]
    folder.mkdir()
    with line_peer(Home, [*program, str(folder), str(port)]) as home:
        yield home


@pytest.mark.long
@pytest.mark.interop
@pytest.mark.kills
def test_home_assistant_itself_shows_what_was_read_and_sets_it(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    plant.setpoints.update({(1, 100): 205, (1, 101): 3, (1, 102): 1, (1, 103): 500})
    with mosquitto(tmp_path) as broker, home_assistant(tmp_path / "home", broker.port) as home:
        gateway = make_gateway()
        text = yaml.safe_dump(site(plant, broker.port, *TAGS))  # JSON has no numbers as keys
        (gateway.config_dir / "gateway.yaml").write_text(text)
        gateway.start()
        assert home.ask("log") == [], "it is up"
        seen = {
            "temp": "20.5", "pump": "off", "level": "3", "alarm": "off", "mode": "auto", "shown": "auto",
            "text": "high", "energy": "500",
        }  # fmt: skip
        until(lambda: home.shows(**seen), "all to be shown")
        home.press("turn_on", "switch.d1_pump")
        home.press("set_value", "number.d1_temp", value=42.5)
        home.press("select_option", "select.d1_mode", option="off")
        seen |= {"pump": "on", "temp": "42.5", "mode": "off", "shown": "off"}
        until(lambda: home.shows(**seen), "what was set there")
        assert [plant.setpoints[1, register] for register in (100, 102)] == [425, 0]

        plant.stop()
        lost = dict.fromkeys(seen, "unknown") | dict.fromkeys(("text", "shown"), "unavailable")
        until(lambda: home.shows(**lost), "the device to be lost")
        assert gateway.stop()[0] == 0
        until(lambda: home.shows(**dict.fromkeys(seen, "unavailable")), "the gateway to be gone")
        assert home.ask("log") == []
