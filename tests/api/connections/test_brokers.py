"""Connection tests of MQTT and Sparkplug uplinks, against Mosquitto."""

from __future__ import annotations

import asyncio
import subprocess

import pytest

from tests.api.connections.connection_rig import assert_result, running, tapping
from tests.support.certificates import Authority
from tests.support.peers import free_port, mosquitto

pytestmark = pytest.mark.interop


def login_config(folder):
    file = folder / "passwords"
    subprocess.run(["mosquitto_passwd", "-b", "-c", str(file), "anna", "right-password"], check=True)
    return f"password_file {file}\nlog_type all\n"


def test_the_login_is_tried_without_a_will_or_a_message(tmp_path):
    async def main(broker):
        login = {
            "url": f"mqtt://127.0.0.1:{broker.port}",
            "username": "anna",
            "password_file": "credential:pw",
        }
        async with running(tmp_path) as rig:
            for keys in (
                {"kind": "mqtt"},
                {"kind": "mqtt", "version": "3.1.1"},
                {"kind": "sparkplug", "group": "G"},
            ):
                uplink = {**login, **keys, "client_id": "in-use-elsewhere"}
                assert_result(
                    await rig.new("uplinks.u", uplink, secrets={"pw": "right-password"}), "passed", "anna"
                )
                assert_result(
                    await rig.new("uplinks.u", uplink, secrets={"pw": "wrong"}),
                    "failed",
                    "rejected the login",
                )

    with mosquitto(tmp_path, login_config(tmp_path)) as broker:
        asyncio.run(main(broker))
    assert "as gwtest" in broker.log
    for trace in ("in-use-elsewhere", "Will message specified", "PUBLISH", "SUBSCRIBE"):
        assert trace not in broker.log


@pytest.mark.parametrize(
    ("config", "keys", "is_live"),
    [
        ("", "", False),
        ("", ", preset: aws-iot-core", True),
        ("use_username_as_clientid true\n", ", username: anna", True),
    ],
)
def test_the_running_uplink_keeps_its_connection(tmp_path, config, keys, is_live):
    async def main(tap):
        async with running(
            tmp_path, f"uplinks:\n  u: {{kind: mqtt, url: 'mqtt://{tap.address}'{keys}}}\n"
        ) as rig:
            await rig.until_state("uplink/u", "ok")
            result = await rig.test("uplinks.u")
            assert (result["outcome"], result["live"]) == ("passed", is_live)
            assert (await rig.test("uplinks.u", {"uplinks.u.qos": 0}))["ok"] is not is_live
            if "username" in keys:
                other = {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{free_port()}", "username": "anna"}
                assert_result(await rig.new("uplinks.v", other), "incomplete", "same host with the same user")
            assert len(tap.connections) == (1 if is_live else 3)

    with mosquitto(tmp_path, config) as broker, tapping(broker.port) as tap:
        asyncio.run(main(tap))
    assert "already connected" not in broker.log


def test_a_device_may_share_the_login_of_an_uplink_on_request(tmp_path):
    async def main(tap):
        link = {"driver": "mqtt", "url": f"mqtt://{tap.address}", "username": "anna"}
        async with running(
            tmp_path, f"uplinks:\n  u: {{kind: mqtt, url: '{link['url']}', username: anna}}\n"
        ) as rig:
            await rig.until_state("uplink/u", "ok")
            operations = [
                {"op": "add", "path": ["links", "l"], "value": link},
                {"op": "add", "path": ["devices", "d"], "value": {"link": "l", "topic": "a"}},
            ]
            assert (await rig.request("POST /config/edits", {"operations": operations}))[0] == 200
            assert (await rig.test("devices.d"))["can_share_login"]
            view = (await rig.request("POST /browse", {"device": "d"}))[1]
            assert (view["id"], view["can_share_login"], "same user" in view["unavailable"]) == (
                "",
                True,
                True,
            )
            itself = await rig.test("uplinks.u", share_login=True)
            assert (itself["live"], itself["can_share_login"], len(tap.connections)) == (True, False, 1)

            assert_result(await rig.test("devices.d", share_login=True), "passed")
            view = (await rig.request("POST /browse", {"device": "d", "share_login": True}))[1]
            assert "Connected" in (await rig.request(f"POST /browse/{view['id']}/page", {}))[1]["notice"]

    with mosquitto(tmp_path, "") as broker, tapping(broker.port) as tap:
        asyncio.run(main(tap))


def test_a_tls_failure_names_its_cause(tmp_path):
    authority = Authority(tmp_path, "ca")
    cert, key = authority.issue("broker")

    async def main(port):
        uplink = {"kind": "mqtt", "url": f"mqtts://127.0.0.1:{port}", "ca": str(authority.file)}
        async with running(tmp_path) as rig:
            assert_result(await rig.new("uplinks.u", uplink), "passed")
            for keys, reason in (
                ({"ca": str(Authority(tmp_path, "other").file)}, "TLS certificate rejected"),
                ({"url": f"mqtts://localhost:{port}"}, "not valid for 'localhost'"),
            ):
                assert_result(await rig.new("uplinks.u", {**uplink, **keys}), "failed", reason)
            plain = {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{port}"}
            assert_result(await rig.new("uplinks.u", plain), "failed")

    with mosquitto(tmp_path, f"certfile {cert}\nkeyfile {key}\n") as broker:
        asyncio.run(main(broker.port))
