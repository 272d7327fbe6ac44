"""Real sites evict and refetch a copy, and follow the advice of an analyst behind a real broker."""

from __future__ import annotations

import asyncio
import contextlib
import json
import runpy
from pathlib import Path

import grpc
import paho.mqtt.client as mqtt
import pytest

from gateway.cluster.keyvalue.evicted_copies import NEEDLESS
from gateway.cluster.keyvalue.paused_rules import PAUSED
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.object_service_pb2 import DownloadRequest
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.support.grpc_stubs.object_service_pb2_grpc import ObjectServiceStub
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.peers import mosquitto
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.kills
BOTH = ["north", "south"]


def evict(site: RealSite) -> None:
    """Evict the site's copy, as the policy does after eight days."""

    def is_given_up() -> bool:
        site.put(NEEDLESS + b"recipes/", b"")
        return "is evicted until" in site.cluster("explain", "recipes/bread")

    before = site.storages[1].log.count("copy evicted")
    until(is_given_up, lambda: site.storages[1].log)
    until(lambda: site.storages[1].log.count("copy evicted") > before, lambda: site.storages[1].log)


def test_evicted_copy_is_refetched_for_the_command_line_and_for_clients(tmp_path: Path) -> None:
    rule = {"match": "recipes/*", "at": BOTH, "always_at": ["north"], "policies": ["adaptive"]}
    with RealSites(tmp_path, rules=[rule]) as sites:
        north, south = sites["north"], sites["south"]
        north.cluster("put", "recipes/bread", "42")
        until(lambda: south.cluster("get", "recipes/bread").startswith("42"), "the copy")
        evict(south)
        assert "which are stored at north. It is being fetched: try again" in south.cluster(
            "get", "recipes/bread"
        )
        until(lambda: south.cluster("get", "recipes/bread").startswith("42"), "the copy again")
        evict(south)
        storage = north.storages[1]
        asyncio.run(
            Uploader([storage.address], storage.metadata).upload("recipes/film", Content(1, 3_000_000))
        )
        with south.storages[1].channel() as channel:
            response = StorageServiceStub(channel).Query(messages.QueryRequest(), timeout=scaled_timeout(30))
        assert {entry.address.key for entry in response.entries} == {"recipes/bread", "recipes/film"}
        assert north.cluster("get", "recipes/bread").startswith("42")


def test_a_paused_copy_is_marked_and_fetches_a_missing_key(tmp_path: Path) -> None:
    rules = [{"match": match, "at": BOTH, "policies": ["predictive"]} for match in ("a/*", "b/*", "c/*")]
    with RealSites(tmp_path, rules=rules) as sites, sites["south"].storages[1].channel() as channel:
        north, south = sites["north"], sites["south"]
        storage, timeout = StorageServiceStub(channel), scaled_timeout(30)

        async def is_paused():
            async with south.members.client() as client:
                return await client.get(PAUSED) is not None

        def read(key):
            """Return the entry, or None if it is unavailable."""
            try:
                return storage.Read(messages.ReadRequest(key=key), timeout=timeout).entry
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                return None

        until(lambda: asyncio.run(is_paused()), "the notice")
        north.put(b"a/1", b"42")
        until(lambda: read("a/1"), "the fetched key")
        north.put(b"c/1", b"fetched by the command")
        until(lambda: "fetched by the command" in south.cluster("get", "c/1"), "the command's fetch")
        north.storages[1].kill()  # so that reads do not resume the other copy
        south.put(b"b/1", b"7")
        assert until(lambda: read("b/1"), "the local key").may_be_stale
        assert read("b/2") is None
        assert '"may_be_stale":true' in south.cluster("get", "b/1", "--json")
        for words in (["b/1"], ["b/*"], ["b/x*"], ["b/1", "--output", str(tmp_path / "value")]):
            assert "paused" in south.cluster("get", *words)
        assert "cannot be fetched" in south.cluster("get", "b/2")
        assert storage.Query(messages.QueryRequest(), timeout=timeout).may_be_stale
        parts = list(
            ObjectServiceStub(channel).Download(DownloadRequest(address={"key": "b/1"}), timeout=timeout)
        )
        assert parts[0].entry.may_be_stale


@pytest.mark.interop
def test_analyst_behind_a_broker_chooses_the_send_class(tmp_path: Path) -> None:
    requests = []
    example = runpy.run_path(str(Path(__file__).parents[5] / "examples" / "analyst.py"))

    def on_message(client: mqtt.Client, _data: object, message: mqtt.MQTTMessage) -> None:
        if "keys" in json.loads(message.payload):
            client.publish(f"{message.topic}/answer", example["answer"](message.payload), qos=1)
            return
        requests.append(json.loads(message.payload))
        advice = {
            "id": requests[-1]["id"],
            "value": 0,
            "low": 0,
            "high": 0,
            "confidence": 1,
            "choice": "wait",
        }
        client.publish(f"{message.topic}/answer", json.dumps(advice), qos=1)

    with mosquitto(tmp_path) as broker:
        analyst = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        analyst.on_connect = lambda *_: analyst.subscribe("plant/+/analyze", qos=1)
        analyst.on_message = on_message
        analyst.connect(LOOPBACK, broker.port)
        analyst.loop_start()
        sections = {
            "uplinks": {"cloud": {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
            "analyze": {"uplink": "cloud", "topic": "plant/{gateway}/analyze"},
        }
        rule = {"match": "notes/*", "at": BOTH, "send_by_analyst": ["wait"]}
        classified = {"match": "data/*", "at": BOTH, "classify": {"wait": ["financial"], "remote": "content"}}
        try:
            with RealSites(tmp_path, rules=[rule, classified], sections=sections) as sites:
                north, south = sites["north"], sites["south"]
                advised = "send: wait; as advised by the analyst"
                until(lambda: advised in north.cluster("explain", "notes/1"), lambda: north.storages[1].log)
                assert (requests[0]["tag"], requests[0]["choices"]) == (
                    "sites/lag/notes/*",
                    ["later", "wait"],
                )

                def write_and_explain() -> str:
                    north.cluster("put", "data/financial", "42")
                    return north.cluster("explain", "data/financial")

                chosen = "class financial; send: wait, chosen by the analyst on cloud"
                until(lambda: chosen in write_and_explain(), lambda: north.cluster("sites"))
                south.storages[1].kill()
                until(lambda: "unreachable" in north.cluster("sites"), "the loss")
                assert "no other site that may store" in north.cluster("put", "notes/1", "a")
        finally:
            analyst.disconnect()
            with contextlib.suppress(AttributeError):  # paho's thread may be exiting at that moment
                analyst.loop_stop()
