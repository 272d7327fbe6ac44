"""Uplinks and webhooks behind a firewall: mosquitto's WebSocket listeners, tinyproxy, and ALPN."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from types import SimpleNamespace

import pytest

from gateway.change.probes import check_target
from gateway.config.document_models import ProbeTarget
from gateway.config.keys.proxy import HttpProxy
from gateway.config.load import check, load
from gateway.features.demo.ports import free_port
from gateway.kit.mqtt.url import PATH_SIZE_MAX
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.mqtt.config import MqttUplink
from gateway.uplink.mqtt.credentials import load_credentials
from tests.api.connections.connection_rig import assert_result, recording, running
from tests.support.certificates import Authority
from tests.support.dead_port import dead_port
from tests.support.declared_limits import reaches
from tests.support.peers import mosquitto, require
from tests.support.timeouts import within
from tests.support.tinyproxy import tinyproxy

AWS = "a1b2-ats.iot.eu-west-1.amazonaws.com"
PASSWORD = "s3cret"
DEVICES = "devices: {plant: {tags: {seven: {expr: 3 + 4, scan: normal}}}}\njournal: {unsynchronised: trust}\n"


@pytest.fixture(scope="module")
def peers(tmp_path_factory):
    """A proxy with a login, and a broker with the listeners `mqtt`, `ws` and `wss`."""
    folder = tmp_path_factory.mktemp("peers")
    authority, ports = Authority(folder, "ca"), {"ws": free_port(), "wss": free_port()}
    cert, key = authority.issue("broker")
    (folder / "listeners").mkdir()
    websockets = "listener {} 127.0.0.1\nsocket_domain ipv4\nprotocol websockets\n"
    (folder / "listeners" / "websockets.conf").write_text(
        websockets.format(ports["ws"]) + websockets.format(ports["wss"]) + f"certfile {cert}\nkeyfile {key}\n"
    )
    with (
        mosquitto(folder, f"include_dir {folder / 'listeners'}") as broker,
        tinyproxy(folder, login=("gw1", PASSWORD)) as proxy,
    ):
        setting = {
            "address": f"127.0.0.1:{proxy.port}",
            "username": "gw1",
            "password_file": "credential:proxy",
        }
        yield SimpleNamespace(
            broker=broker,
            proxy=proxy,
            setting=setting,
            ca=authority.file,
            ports={**ports, "mqtt": broker.port},
        )


def uplink(peers, scheme, **more):
    tls = {"ca": str(peers.ca)} if scheme == "wss" else {}
    return {"kind": "mqtt", "url": f"{scheme}://127.0.0.1:{peers.ports[scheme]}", **tls, **more}


@contextlib.asynccontextmanager
async def subscribed(peers):
    """Yield a function that waits until mosquitto_sub has received a message on each of some topics."""
    arguments = ["-h", "127.0.0.1", "-p", str(peers.broker.port), "-t", "#", "-F", "%t %x"]
    await publish(peers, "ready", b"1")
    process = await asyncio.create_subprocess_exec(
        require("mosquitto_sub"), *arguments, stdout=asyncio.subprocess.PIPE, limit=1 << 23
    )
    received = {}

    async def wait_for(*topics):
        while not received.keys() >= set(topics):
            topic, _, payload = (await within(15, process.stdout.readline())).decode().partition(" ")
            received[topic] = bytes.fromhex(payload)
        return [received[topic] for topic in topics]

    try:
        await wait_for("ready")
        yield wait_for
    finally:
        process.kill()
        await process.communicate()


async def publish(peers, topic, payload):
    arguments = ["-h", "127.0.0.1", "-p", str(peers.broker.port), "-t", topic, "-q", "1", "-r", "-s"]
    process = await asyncio.create_subprocess_exec(
        require("mosquitto_pub"), *arguments, stdin=asyncio.subprocess.PIPE
    )
    await within(15, process.communicate(payload))
    assert process.returncode == 0


@pytest.mark.interop
def test_values_arrive_over_websockets_and_through_the_proxy(peers, tmp_path):
    uplinks = {
        "ws": uplink(peers, "ws", client_id="ws", status="status/ws", version="3.1.1"),
        "wss": uplink(peers, "wss", client_id="wss", status="status/wss", proxy=peers.setting),
        "tcp": uplink(peers, "mqtt", client_id="tcp", status="status/tcp", proxy=peers.setting),
        "node": uplink(peers, "ws", kind="sparkplug", group="plant", proxy=peers.setting),
    }
    rules = [{"uplink": name, "topic": name + "/{device}/{tag}"} for name in ("ws", "wss", "tcp")]
    text = f"{DEVICES}uplinks: {uplinks}\npublish: {[*rules, {'uplink': 'node'}]}\n"

    async def main():
        async with subscribed(peers) as wait_for, running(tmp_path, text, secrets={"proxy": PASSWORD}):
            for payload in await wait_for("ws/plant/seven", "wss/plant/seven", "tcp/plant/seven"):
                assert json.loads(payload)["v"] == 7
            assert b"seven" in (await wait_for("spBv1.0/plant/DBIRTH/g/plant"))[0]
        async with subscribed(peers) as wait_for:  # a clean stop, not the will
            for payload in await wait_for("status/ws", "status/wss", "status/tcp"):
                assert b'"stopped"' in payload

    asyncio.run(main())
    for port in peers.ports.values():
        assert f"CONNECT 127.0.0.1:{port} " in peers.proxy.log()


@pytest.mark.interop
@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_a_burst_that_spans_many_frames_arrives_complete(peers, tmp_path, scheme):
    names = [f"{'long-' * 20}{number}" for number in range(600)]
    tags = {name: {"expr": "3 + 4", "scan": "normal"} for name in names}
    text = f"devices: { ({'burst': {'tags': tags}}) }\nuplinks: { ({'u': uplink(peers, scheme)}) }\n"
    text += f"publish: {[{'uplink': 'u', 'topic': scheme + '/{tag}'}]}\njournal: {{unsynchronised: trust}}\n"

    async def main():
        async with subscribed(peers) as wait_for, running(tmp_path, text):
            await wait_for(*(f"{scheme}/{name}" for name in names))

    connects = peers.broker.log.count("as gateway-g ")
    asyncio.run(main())
    assert peers.broker.log.count("as gateway-g ") == connects + 1


@pytest.mark.interop
def test_the_test_button_takes_the_same_path(peers, tmp_path):
    async def main(webhook):
        async with running(tmp_path, secrets={"stored": PASSWORD}) as rig:

            async def test(path, entry, password=PASSWORD, **more):
                return await rig.new(
                    path, {**entry, "proxy": peers.setting}, secrets={"proxy": password}, **more
                )

            result = await test("uplinks.u", uplink(peers, "wss"))
            assert_result(result, "passed")
            assert f"through the proxy 127.0.0.1:{peers.proxy.port} with TLS" in str(result["steps"])
            assert_result(await test("uplinks.u", uplink(peers, "ws"), "wrong"), "failed", "login of gw1")
            mqtt_port = {"kind": "mqtt", "url": f"ws://127.0.0.1:{peers.broker.port}"}
            assert_result(await test("uplinks.u", mqtt_port), "failed", "is this a WebSocket port")

            recipient = {"webhook": f"http://{webhook.address}/hook"}
            assert_result(await test("notify.to.r", recipient, send=True), "passed")
            assert peers.proxy.log().count(f"CONNECT {webhook.address} ") == 2  # "Connect", and the message
            assert webhook.connections[-1].startswith(b"POST /hook ")
            assert b"Proxy-Authorization" not in webhook.connections[-1]

            # a stored password goes only to the proxy for which the running configuration has it
            stored = {"proxy": {**peers.setting, "password_file": "credential:stored"}}
            for path, entry in (("uplinks.u", uplink(peers, "ws")), ("notify.to.r", recipient)):
                assert (await rig.new(path, {**entry, **stored}))["retype"] == ["proxy.password_file"]

    with recording(respond=lambda _: b"HTTP/1.1 204 No Content\r\n\r\n") as webhook:
        asyncio.run(main(webhook))


def test_the_probe_of_a_configuration_change_uses_the_proxy():
    proxy = HttpProxy(address=f"127.0.0.1:{dead_port()}")
    with recording() as webhook, pytest.raises(OSError, match="cannot reach the proxy"):
        check_target(ProbeTarget("127.0.0.1", webhook.port, proxy=proxy))


def write_site(folder, settings):
    (folder / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: gw1}}\nuplinks:\n  cloud: {{kind: mqtt, {settings}}}\n"
    )


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (f"url: 'mqtts://{AWS}:443', cert: gw1.pem, key_file: gw1.key", "x-amzn-mqtt-ca"),
        (f"url: 'mqtts://{AWS}:443', username: gw1", "mqtt"),
        (f"url: 'mqtts://{AWS}:443', alpn: own", "own"),
        (f"url: 'mqtts://{AWS}', cert: gw1.pem, key_file: gw1.key", None),
        (f"url: 'wss://{AWS}', username: gw1", None),
        ("url: 'mqtts://broker.example:443'", None),
    ],
)
def test_alpn_is_offered_as_aws_documents(tmp_path, settings, expected):
    """The handshake runs in memory."""
    authority = Authority(tmp_path, "ca")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("gw1"))
    context.set_alpn_protocols(["x-amzn-mqtt-ca", "mqtt", "own"])
    write_site(tmp_path, f"{settings}, ca: ca.pem")
    site = load(tmp_path, kinds())
    access, _ = load_credentials(site, site.uplinks["cloud"])
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = access.tls.wrap_bio(down, up, server_hostname="127.0.0.1")
    server = context.wrap_bio(up, down, server_side=True)
    for side in (client, server):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    assert client.selected_alpn_protocol() == expected


@pytest.mark.parametrize(
    ("url", "port", "path", "messages_per_s"),
    [
        ("ws://broker", 80, "/mqtt", None),
        ("wss://broker/", 443, "/", None),
        ("wss://[::1]:8084/a%20b/mqtt", 8084, "/a%20b/mqtt", None),
        ("wss://contoso.azure-devices.net", 443, "/$iothub/websocket", 100),
        ("wss://plant.westeurope-1.ts.eventgrid.azure.net/mqtt", 443, "/mqtt", 1000),
    ],
)
def test_port_path_and_preset_of_a_websocket_url(url, port, path, messages_per_s):
    model = MqttUplink.model_validate({"kind": "mqtt", "url": url})
    assert (model.url.address.port, model.websocket_path(model.url)) == (port, path)
    assert model.limits.messages == messages_per_s


@reaches("gateway.kit.mqtt.url.PATH_SIZE_MAX")
@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (f"url: 'ws://b/{'x' * PATH_SIZE_MAX}'", "found a path of 1025 characters, expected at most 1024"),
        ('url: "ws://b/a\\r\\nX: y"', "expected a path such as /mqtt"),
        ("url: 'wss://b/mqtt?token=Classified'", "found a query in the URL"),
        ("url: 'wss://u:Classified@b/mqtt'", "found a user name or password in the URL"),
        ("url: 'wss://u:Classified/x@b/mqtt'", "found a user name or password in the URL"),
        ("url: 'ws://b', alpn: mqtt", "found alpn with ws://b:80, expected wss:// for TLS"),
        ("url: 'ws://b', proxy: {address: 'p:1', username: u}", "found no password_file"),
        ("url: 'ws://b', proxy: {address: 'p:1', username: u, password_file: gone}", "'gone', which cannot"),
        ("url: 'ws://b', proxy: {address: 'p:1', username: 'a:b', password_file: file}", "with a colon"),
        (
            f"preset: aws-iot-core, url: 'wss://{AWS}', cert: file, key_file: file",
            f"expected mqtts://{AWS}:443",
        ),
        ("preset: azure-event-grid, url: 'mqtts://b', keep_alive: 20m", "at most 1160s for Azure Event Grid"),
    ],
    ids=lambda text: text[:40],
)
def test_invalid_settings_are_rejected(tmp_path, settings, expected):
    (tmp_path / "file").touch(0o600)
    write_site(tmp_path, settings)
    [error] = check(tmp_path, kinds()).errors
    assert expected in str(error)
    assert "Classified" not in str(error)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("preset: aws-iot-core, url: 'mqtts://b', keep_alive: 1h", "at most 1200s for AWS IoT Core"),
        ("preset: azure-iot-hub, url: 'mqtts://b', keep_alive: 1h", "at most 1177s for Azure IoT Hub"),
        ("url: 'mqtts://p.ts.eventgrid.azure.net', keep_alive: 1h", "at most 1160s for Azure Event Grid"),
        (f"url: 'mqtts://{AWS}', client_id: {'ä' * 65}", "a client id of 130 bytes, expected at most 128"),
        (f"url: 'mqtts://{AWS}', keep_alive: 20m, client_id: {'a' * 128}", ""),
        (f"preset: none, url: 'mqtts://{AWS}', keep_alive: 1h", ""),
    ],
    ids=lambda text: text[:40],
)
def test_settings_beyond_a_clouds_limits_only_warn(tmp_path, settings, expected):
    text = f"version: 1\ngateway: {{name: g}}\nuplinks:\n  u: {{kind: mqtt, {settings}}}\n"
    (tmp_path / "gateway.yaml").write_text(text)
    result = check(tmp_path, kinds())
    assert not result.errors
    assert [expected in str(warning) for warning in result.warnings] == ([True] if expected else [])
