"""Cloud broker presets, tested against brokers that enforce the documented limits, and their validation."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import hmac
import re
from pathlib import Path
from urllib.parse import unquote

import pytest

from gateway.config.load import check
from gateway.kit.mqtt import sas
from gateway.kit.mqtt.credentials import RereadingOpener
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.mqtt.config import MqttUplink as Model
from gateway.uplink.mqtt.credentials import load_credentials
from gateway.uplink.rate_limiter import RateLimiter
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Rig

KEY = base64.b64encode(b"a device's key of 32 bytes......")
HOSTS = {
    "aws-iot-core": "a1b2-ats.iot.eu-west-1.amazonaws.com",
    "azure-iot-hub": "contoso.azure-devices.net",
    "azure-event-grid": "plant.westeurope-1.ts.eventgrid.azure.net",
    "emqx-serverless": "x1.ala.eu-central-1.emqxsl.com",
    "hivemq-cloud": "x1.s1.eu.hivemq.cloud",
}


class Cloud(Broker):
    """A broker that counts messages per second, and disconnects on anything that its
    documentation forbids.
    """

    rate = 0
    filters_max = 100
    topic = ".*"
    in_flight_max = 65_535
    ack_after_s = 0.0

    def __init__(self):
        super().__init__()
        self.seconds = {}
        self.unacknowledged = 0
        self.violations = []

    def accepts(self, wire, topic, payload):
        second = int(wire.loop.time() - self.started_s)
        self.seconds[second] = self.seconds.get(second, 0) + 1
        self.unacknowledged += 1
        if not re.fullmatch(self.topic, topic):
            self.disconnect(wire, topic)
        if self.unacknowledged > self.in_flight_max:
            self.disconnect(wire, f"{self.unacknowledged} in flight")
        return not self.rate or self.seconds[second] <= self.rate

    def acknowledge(self, wire, number):
        def on_acknowledged():
            self.unacknowledged -= 1

        wire.loop.call_later(self.ack_after_s, on_acknowledged)
        wire.respond(b"\x40\2" + number, self.ack_after_s)

    def subscribe(self, wire, body):
        super().subscribe(wire, body)
        if len(self.subscribes[-1]) > self.filters_max:
            self.disconnect(wire, self.subscribes[-1])

    def disconnect(self, wire, reason):
        self.violations.append(reason)
        wire.hang_up()


class Aws(Cloud):
    rate, filters_max, in_flight_max, ack_after_s = 100, 8, 100, 0.05


class Azure(Cloud):
    topic = r"t/\d+"  # stands in for devices/gw1/messages/events/; no status topic


class EventGrid(Cloud):
    rate, filters_max, in_flight_max = 1000, 10, 1000


class Emqx(Cloud):
    rate = 10


class HiveMq(Cloud):
    connack = bytes([0x21, 0, 10])  # Receive Maximum 10
    in_flight_max, ack_after_s = 10, 0.05


def model_of(broker, **more):
    return Model.model_validate(
        {"kind": "mqtt", "url": f"mqtts://{HOSTS[broker]}", "username": "u", "password_file": "p"} | more
    )


@pytest.mark.parametrize(
    ("preset", "cloud"),
    [
        ("aws-iot-core", Aws),
        ("azure-iot-hub", Azure),
        ("azure-event-grid", EventGrid),
        ("emqx-serverless", Emqx),
        ("hivemq-cloud", HiveMq),
    ],
)
def test_preset_delivers_everything_without_violating_the_documented_limits(preset, cloud):
    model = model_of(preset)

    async def main():
        broker = cloud()
        async with Rig(
            broker,
            version=Version.V5 if model.version == "5" else Version.V311,
            in_flight=model.max_in_flight,
            pace=RateLimiter(messages_per_s=model.limits.messages, bytes_per_s=model.limits.bytes),
            filters_max=model.limits.filters,
            subscriptions=[f"c{number}/+" for number in range(20)],
            status_topic=model.status_topic("gw1", "").encode(),
        ) as rig:
            rig.outbox.offer(600)
            await rig.until_delivered(100)
            assert broker.violations == []
            assert broker.delivered_count() == 600
            assert len(broker.messages) < 610  # no duplicates
            assert sum(map(len, broker.subscribes)) == 20
            assert rig.line.opened == 1

    run(main())


def test_explicit_settings_override_the_preset():
    model = model_of("aws-iot-core", max_in_flight=20, limits={"messages": 50})
    assert (model.max_in_flight, model.limits.messages, model.limits.topic_levels) == (20, 50, 8)
    assert model_of("aws-iot-core", preset="none").limits.messages is None
    assert Model.model_validate({"kind": "mqtt", "url": "mqtt://ec2.compute.amazonaws.com"}).cloud is None


def check_config(tmp_path, uplink, rules):
    (tmp_path / "gateway.yaml").write_text(f"""version: 1
gateway: {{name: gw1}}
devices: {{meter: {{host: 127.0.0.1, unit: 1, tags: {{u: {{at: "hr:0", type: uint16, write: {{}}}}}}}}}}
uplinks:
  cloud: {uplink}
{rules}
""")
    return check(tmp_path, kinds())


@pytest.mark.parametrize(
    ("uplink", "rules", "found"),
    [
        (
            f'{{kind: mqtt, preset: aws-iot-core, url: "mqtts://{HOSTS["aws-iot-core"]}"}}',
            'publish: [{uplink: cloud, topic: "a/b/c/d/e/f/g/{device}/{tag}"}]',
            "found the topic 'a/b/c/d/e/f/g/meter/u' with 9 levels, expected at most 8",
        ),
        (
            f'{{kind: mqtt, preset: azure-iot-hub, url: "mqtts://{HOSTS["azure-iot-hub"]}"}}',
            'publish: [{uplink: cloud, topic: "plant/{device}"}]',
            "found the topic 'plant/meter', expected devices/DEVICE/messages/events/",
        ),
        (
            f'{{kind: mqtt, preset: hivemq-cloud, url: "mqtts://{HOSTS["hivemq-cloud"]}"}}',
            "",
            "gateway.yaml:5:31: found HiveMQ Cloud without username and password_file",
        ),
        (
            '{kind: mqtt, preset: aws-iot-core, url: "mqtt://broker.example"}',
            "",
            "found mqtt://broker.example:1883 for AWS IoT Core, expected mqtts://",
        ),
        (
            '{kind: mqtt, url: "mqtt://broker.example", limits: {topic_bytes: 5}}',
            'publish: [{uplink: cloud, topic: "{device}/{tag}"}]',
            "found the topic 'meter/u' with 7 bytes, expected at most 5",
        ),
    ],
)
def test_rules_are_validated_against_the_limits_of_the_broker(tmp_path, uplink, rules, found):
    assert any(found in line for line in check_config(tmp_path, uplink, rules).errors)


def test_preset_inferred_from_the_host_only_causes_warnings(tmp_path):
    uplink = f'{{kind: mqtt, url: "mqtts://{HOSTS["aws-iot-core"]}"}}'
    report = check_config(
        tmp_path, uplink, 'publish: [{uplink: cloud, topic: "a/b/c/d/e/f/g/{device}/{tag}"}]'
    )
    assert not report.errors
    assert any("9 levels" in line for line in report.warnings)


EXAMPLES = re.findall(
    r"^```yaml files: ([^\n]*)\n(.*?)^```$",
    (Path(__file__).parents[3] / "docs/send/cloud-brokers.md").read_text(),
    re.DOTALL | re.MULTILINE,
)


@pytest.mark.parametrize("number", range(len(EXAMPLES)))
def test_documentation_examples_are_valid(number, tmp_path):
    files, text = EXAMPLES[number]
    for name in files.split():
        (tmp_path / name).write_bytes(KEY)
    tags = '{u: {at: "hr:0", type: uint16}}'
    head = f"version: 1\ngateway: {{name: gw1}}\ndevices: {{m: {{host: 127.0.0.1, unit: 1, tags: {tags}}}}}\n"
    (tmp_path / "gateway.yaml").write_text(head + text)
    assert check(tmp_path, kinds()).errors == ()


@pytest.mark.parametrize(
    "content", [KEY, KEY + b"\r\n", b"HostName=h;DeviceId=gw1;SharedAccessKey=" + KEY, b"\xef\xbb\xbf" + KEY]
)
def test_a_token_is_signed_as_azure_documents(content):
    key = sas.parse_key(content)
    token = sas.token(key, host="contoso.azure-devices.net", client_id="gw1", now_s=1_700_000_000).decode()
    name, _, fields = token.partition(" ")
    parts = dict(part.split("=", 1) for part in fields.split("&"))
    assert name == "SharedAccessSignature"
    assert unquote(parts["sr"]) == "contoso.azure-devices.net/devices/gw1"
    assert parts["se"] == "1700003600"
    signed = hmac.new(base64.b64decode(KEY), f"{parts['sr']}\n{parts['se']}".encode(), hashlib.sha256)
    assert base64.b64decode(unquote(parts["sig"])) == signed.digest()


def test_token_is_renewed_before_it_expires():
    """IoT Hub closes the connection when the token expires, and MQTT offers no other way to renew it."""

    async def main():
        tokens = iter([b"first", b"second", b"third"])
        broker = Broker()
        async with Rig(broker, password=lambda: next(tokens), password_ends_ns=3_300 * 10**9) as rig:
            await asyncio.sleep(3_400)
            assert rig.uplink.is_connected
            first, second = broker.connects
            assert first.endswith(b"first")
            assert second.endswith(b"second")

    run(main())


def test_a_password_is_read_again_for_each_connection(tmp_path):
    (tmp_path / "password").write_text("old\n")
    uplink = '{kind: mqtt, url: "mqtt://broker.example", username: u, password_file: password}'
    site = check_config(tmp_path, uplink, "").site
    access, problems = load_credentials(site, site.uplinks["cloud"])
    assert problems == []

    class Opener:
        address = waiting_for = ""

        async def open(self, new_pump):
            raise OSError("away")

    async def at_once(work):
        return work()

    async def main():
        opener = RereadingOpener(access, lambda _access: Opener(), at_once)
        seen = []
        for content in ("old", "new", None):
            if content is None:
                (tmp_path / "password").unlink()
            else:
                (tmp_path / "password").write_text(content)
            with pytest.raises(OSError, match="away"):
                await opener.open(None)
            seen.append(opener.access.password)
        assert seen == [b"old", b"new", b"new"]  # the last password is kept if the file is unreadable

    asyncio.run(main())
