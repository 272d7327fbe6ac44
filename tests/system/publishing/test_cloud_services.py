"""One gateway and mosquitto, with mocks of AWS shadows, IoT Hub, ThingsBoard and a Sparkplug 2.2 host."""

from __future__ import annotations

import json
import time
from contextlib import closing

import pytest

from gateway.features.demo.mqtt_client import MqttClient
from gateway.kit.sparkplug.wire.payload import Metric, Payload, encode_payload
from tests.features.shadows.cloud_mocks import AwsShadowService, AzureTwinService
from tests.support.peers import mosquitto
from tests.support.timeouts import scaled_timeout
from tests.system.command_site import site
from tests.system.waiting import until

pytestmark = pytest.mark.interop

SHADOW = "$aws/things/gw/shadow/name/d1"


class Services:
    """Runs the mocks on a connection to the broker, and records all other messages."""

    def __init__(self, client):
        self.client, self.messages = client, []
        self.aws, self.twin = AwsShadowService(SHADOW, lambda: int(time.time())), AzureTwinService()
        client.connect(timeout_s=scaled_timeout(20))
        for topic in (
            *(f"{SHADOW}/+", "$iothub/twin/GET/#", "$iothub/twin/PATCH/properties/reported/#"),
            *("$iothub/methods/res/#", "v1/devices/me/rpc/response/+", "gw/ack", "spBv1.0/#"),
        ):
            client.subscribe(topic, timeout_s=scaled_timeout(20))

    def publish(self, messages):
        for topic, payload in messages:
            self.client.publish(topic, payload, timeout_s=scaled_timeout(20))

    def run(self):
        for message in self.client.messages(wait_s=0.02):
            if message.topic.startswith(("$aws/", "$iothub/twin/")):
                service = self.aws if message.topic.startswith("$aws/") else self.twin
                self.publish(service.handle(message.topic, message.payload))
            else:
                self.messages.append(message)
        return self

    def call(self, topic, payload, count=1):
        """Return the topic and the outcome of each response."""
        self.messages.clear()
        self.publish([(topic, json.dumps(payload).encode())])
        until(lambda: len(self.run().messages) >= count, f"the response to {topic}")
        return [(message.topic, json.loads(message.payload)["outcome"]) for message in self.messages]


def configuration(plant, port):
    config = site(plant, port)
    config["journal"]["unsynchronised"] = "trust"
    broker = config["uplinks"]["broker"]
    config["uplinks"] |= {
        "aws": {**broker, "preset": "aws-iot-core", "client_id": "aws", "status": False},
        "hub": {**broker, "preset": "azure-iot-hub"},
        "scada": {**broker, "kind": "sparkplug", "group": "g", "primary_host": "h", "host_version": 2.2},
    }
    config["publish"] = [{"uplink": "scada", "match": "d1/sp"}]
    config["sync"] = [
        {
            "match": "d1/sp",
            "uplink": "aws",
            "topic": "$aws/things/{gateway}/shadow/name/{device}/update",
            "within": "5m",
        },
        {"match": "d1/plain", "uplink": "hub", "topic": "$iothub/twin", "within": "5m"},
    ]
    rpc = {"topic": "v1/devices/me/rpc/request/{request}", "reply": "v1/devices/me/rpc/response/{request}"}
    config["commands"] = [
        {"uplink": "hub", "topic": "$iothub/methods/POST/fresh", "rule": {"ttl": "5s"}},
        {"uplink": "hub", "topic": "$iothub/methods/POST/write"},
        {"uplink": "broker", "method": "write", **rpc},
        {"uplink": "broker", "topic": "{gateway}/set", "reply": "{gateway}/ack"},
    ]
    return config


def test_shadows_commands_and_state_through_mosquitto(tmp_path, plant, make_gateway):
    with (
        mosquitto(tmp_path) as broker,
        closing(MqttClient(host="127.0.0.1", port=broker.port, client_id="services")) as client,
    ):
        services = Services(client)
        aws, twin = services.aws, services.twin
        plant.setpoints[1, 100] = plant.setpoints[1, 101] = 50
        gateway = make_gateway(configuration(plant, broker.port))
        gateway.start()
        until(lambda: services.run().aws.reported == {"sp": 50}, "the reported value in AWS")
        until(lambda: services.run().twin.reported == {"d1": {"plain": 50}}, "the reported value in Azure")
        services.publish(aws.set_desired({"sp": 80}) + twin.set_desired({"d1": {"plain": 81}}))
        until(lambda: services.run().aws.reported == {"sp": 80}, "the new value in AWS")
        until(lambda: services.run().twin.reported == {"d1": {"plain": 81}}, "the new value in Azure")
        assert sorted(plant.writes) == [(1, 100, 80), (1, 101, 81)]

        command = {"device": "d1", "tag": "sp", "v": 90, "id": "a"}
        for rid, (method, change, status, outcome) in enumerate(
            [
                ("write", {}, 200, "verified"),
                ("write", {}, 200, "verified"),  # the same id is not executed again
                ("write", {"id": "b", "v": 3001}, 409, "rejected"),
                ("write", {"v": "high"}, 400, "rejected"),
                ("write", {"tag": "none"}, 404, "rejected"),
                ("reboot", {}, 501, "rejected"),
                ("fresh", {"id": "c", "t": 1000}, 409, "expired"),
            ]
        ):
            responses = services.call(f"$iothub/methods/POST/{method}/?$rid={rid}", command | change)
            assert responses == [(f"$iothub/methods/res/{status}/?$rid={rid}", outcome)]
        until(lambda: services.run().aws.desired == {"sp": 90}, "the command's value as the desired one")
        call = {"method": "write", "params": command | {"v": 91}}
        assert services.call("v1/devices/me/rpc/request/7", call) == [
            ("v1/devices/me/rpc/response/7", "verified")
        ]
        responses = services.call("gw/set", command | {"v": 92, "id": "d"}, 3)
        assert responses == [("gw/ack", outcome) for outcome in ("accepted", "sent", "verified")]
        assert plant.writes[2:] == [(1, 100, 90), (1, 100, 91), (1, 100, 92)]
        issuers = {line["issuer"] for line in gateway.audit("commands")}
        assert issuers == {"sync:aws", "sync:hub", "uplink:hub", "uplink:broker"}

        def has_received(kind):
            return any(f"/{kind}/" in message.topic for message in services.run().messages)

        assert "primary host h" in str(gateway.uplink("scada"))
        services.publish([("STATE/h", b"ONLINE")])
        until(lambda: has_received("DBIRTH"), "the births")
        too_many = Payload(metrics=[Metric(name="sp", long_value=1)] * 80)
        services.publish([("spBv1.0/g/DCMD/gw/d1", encode_payload(too_many))])
        until(lambda: "found 80 metrics, expected 1 to 64" in str(gateway.audit("refused")), "the rejection")
        services.publish([("STATE/h", b"OFFLINE")])
        until(lambda: has_received("NDEATH"), "the death")
        gateway.stop()
