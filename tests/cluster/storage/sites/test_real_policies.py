"""Real sites give up a copy and fetch it, and follow an analyst behind a real broker."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import paho.mqtt.client as mqtt
import pytest

from gateway.cluster.given_up import NEEDLESS
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.storage_service_pb2_grpc import StorageServiceStub
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.patience import patience
from tests.peers import mosquitto
from tests.system.waiting import LOOPBACK, until

pytestmark = [pytest.mark.kills, pytest.mark.long]
BOTH = ["north", "south"]


def give_up(site: RealSite) -> None:
    """As the policy does after eight days."""

    def is_given_up() -> bool:
        site.put(NEEDLESS + b"recipes/", b"")
        return "is given up until" in site.cluster("explain", "recipes/bread")

    before = site.storages[1].log.count("a copy is given up")
    until(is_given_up, lambda: site.storages[1].log)
    until(lambda: site.storages[1].log.count("a copy is given up") > before, lambda: site.storages[1].log)


def test_a_copy_is_given_up_and_comes_back_for_people_and_programs(tmp_path: Path) -> None:
    rule = {"match": "recipes/*", "at": BOTH, "always_at": ["north"], "policies": ["adaptive"]}
    with RealSites(tmp_path, rules=[rule]) as sites:
        north, south = sites["north"], sites["south"]
        north.cluster("put", "recipes/bread", "42")
        until(lambda: south.cluster("get", "recipes/bread").startswith("42"), "the copy")
        give_up(south)
        assert "which lie at north. It is fetched now: try again" in south.cluster("get", "recipes/bread")
        until(lambda: south.cluster("get", "recipes/bread").startswith("42"), "the copy again")
        give_up(south)
        storage = north.storages[1]
        asyncio.run(
            Uploader([storage.address], storage.metadata).upload("recipes/film", Content(1, 3_000_000))
        )
        with south.storages[1].channel() as channel:
            found = StorageServiceStub(channel).Query(messages.QueryRequest(), timeout=patience(30))
        assert {entry.address.key for entry in found.entries} == {"recipes/bread", "recipes/film"}
        assert north.cluster("get", "recipes/bread").startswith("42")


@pytest.mark.interop
def test_an_analyst_behind_a_broker_chooses_the_class(tmp_path: Path) -> None:
    asked = []

    def answer(client: mqtt.Client, _data: object, message: mqtt.MQTTMessage) -> None:
        asked.append(json.loads(message.payload))
        said = {"id": asked[-1]["id"], "value": 0, "low": 0, "high": 0, "confidence": 1, "choice": "wait"}
        client.publish(f"{message.topic}/answer", json.dumps(said), qos=1)

    with mosquitto(tmp_path) as broker:
        analyst = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        analyst.on_connect = lambda *_: analyst.subscribe("plant/+/analyze", qos=1)
        analyst.on_message = answer
        analyst.connect(LOOPBACK, broker.port)
        analyst.loop_start()
        sections = {
            "uplinks": {"cloud": {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
            "analyze": {"uplink": "cloud", "topic": "plant/{gateway}/analyze"},
        }
        rule = {"match": "notes/*", "at": BOTH, "send_by_analyst": ["wait"]}
        try:
            with RealSites(tmp_path, rules=[rule], sections=sections) as sites:
                north, south = sites["north"], sites["south"]
                advised = "send: wait; as the analyst advises"
                until(lambda: advised in north.cluster("explain", "notes/1"), lambda: north.storages[1].log)
                assert (asked[0]["tag"], asked[0]["choices"]) == ("sites/lag/notes/*", ["later", "wait"])
                south.storages[1].kill()
                until(lambda: "not reached" in north.cluster("sites"), "the loss")
                assert "no other site answers" in north.cluster("put", "notes/1", "a")
        finally:
            analyst.disconnect()
            with contextlib.suppress(AttributeError):  # paho's thread may end just then
                analyst.loop_stop()
