"""A shadow that a running gateway and a cloud program share: written at once, over an outage, confirmed."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.client.simulate.simulator import gateway as say
from tests.peers import mosquitto, require
from tests.system.command_site import site
from tests.system.plant import Plant
from tests.system.process import Gateway
from tests.system.remote_peers import TOPIC, Cloud
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]


def config(plant: Plant, port: int, **rule: Any) -> dict[str, Any]:
    made = site(plant, port)
    made["journal"]["unsynchronised"] = "trust"
    made["devices"]["d1"]["tags"]["sp"]["scan"] = "fast"
    made["publish"] = []
    made["sync"] = [{"match": "d1/sp", "uplink": "broker", "topic": "shadow/{device}", **rule}]
    return made


def test_what_the_cloud_wants_is_written_and_reported(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        gateway = make_gateway(config(plant, broker.port, within="30s"))
        gateway.start()
        gateway.await_connected()
        cloud = Cloud(broker)
        until(lambda: cloud.talk().reported == {"sp": 50}, "what the device shows")
        cloud.shadow.want({"sp": 80})
        until(lambda: cloud.talk().reported == {"sp": 80}, "the new value")
        assert plant.writes == [(1, 100, 80)]
        assert gateway.audit("commands")[0]["issuer"] == "sync:broker"
        assert cloud.shadow.delta == {}


@pytest.mark.long
def test_what_was_wanted_during_an_outage_waits_for_a_person(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    """The cloud changed it last, but long before the gateway heard of it."""
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        gateway = make_gateway(config(plant, broker.port, within="1s"))
        gateway.start()
        cloud = Cloud(broker)
        until(lambda: cloud.talk().reported == {"sp": 50}, "what the device shows")
        gateway.stop()
        cloud.shadow.want({"sp": 80})
        cloud.talk()
        time.sleep(1.1)  # real time: so old must it be
        gateway.start()
        until(lambda: "confirm it" in cloud.talk().delta.get("sp", ""), "why it is not written")
        assert plant.writes == []
        listed = say("shadow", "--state", str(gateway.state)).stdout
        assert "d1/sp" in listed
        assert "confirm it" in listed
        steps = gateway.get("/v1/explain?tag=d1/sp").json["steps"]
        [how] = [one["how"] for one in steps if one["name"] == "shadow"]
        assert how.startswith("shadow/d1: 80 is wanted, wanted ")
        gateway.kill()  # as a power cut: it is still known, and still not written
        gateway.start()
        until(
            lambda: "confirm it" in say("shadow", "--state", str(gateway.state)).stdout, "it is still there"
        )
        done = say("shadow", "confirm", "d1/sp", "--state", str(gateway.state))
        assert done.stdout == "d1/sp is set to 80\n"
        assert plant.writes == [(1, 100, 80)]
        until(lambda: (cloud.talk().reported, cloud.shadow.delta) == ({"sp": 80}, {}), "both agree")


def test_what_is_set_at_the_gateway_is_what_is_wanted(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        gateway = make_gateway(config(plant, broker.port))
        gateway.start()
        gateway.await_connected()
        cloud = Cloud(broker)
        until(lambda: cloud.talk().reported == {"sp": 50}, "what the device shows")
        cloud.line.publish("plant/d1/sp/set", 70)
        until(lambda: cloud.talk().desired == {"sp": 70}, "a command changes what is wanted")
        until(lambda: cloud.talk().reported == {"sp": 70}, "and what is there")
        cloud.line.publish(f"{TOPIC}/set", "{")
        cloud.line.publish(f"{TOPIC}/set", {"format": 2, "desired": {"sp": 1}})
        until(
            lambda: gateway.status()["services"]["sync"]["unusable_messages_total"] == 2, "they are counted"
        )
        assert "newer than this gateway" in gateway.status()["services"]["sync"]["last_unusable"]
        assert plant.writes == [(1, 100, 70)]


@pytest.mark.long
def test_documents_are_files_on_the_gateway(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    with mosquitto(tmp_path) as broker:
        made = config(plant, broker.port)
        made["sync"] = [{"documents": "recipes", "uplink": "broker", "topic": TOPIC}]
        gateway = make_gateway(made)
        gateway.start()
        gateway.await_connected()
        cloud = Cloud(broker)
        cloud.shadow.want({"steel": {"speed": 3}}, "documents")
        steel = gateway.state / "shared" / "recipes" / "steel.json"
        until(lambda: cloud.talk() and steel.exists(), "the file")
        assert json.loads(steel.read_text()) == {"speed": 3}
        steel.write_text('{"speed": 4}')
        until(
            lambda: cloud.talk().documents == {"steel": {"speed": 4}}, "what somebody changed on the gateway"
        )


def test_a_broker_that_forgets_everything_costs_nothing(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    """What the broker had of both is lost with it."""
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        gateway = make_gateway(config(plant, broker.port, within="10m"))
        gateway.start()
        cloud = Cloud(broker)
        until(lambda: cloud.talk().reported == {"sp": 50}, "what the device shows")
        broker.kill()
        plant.setpoints[1, 100] = 60
        cloud.shadow.want({"sp": 80})
        cloud.shadow.next_message()  # it went, and nobody has it
        broker.start()
        until(lambda: cloud.talk().reported == {"sp": 80}, "both agree")
        assert plant.writes == [(1, 100, 80)]
