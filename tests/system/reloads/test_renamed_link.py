"""Messages that wait for a decoder follow their link when it is renamed."""

import subprocess

import pytest

from tests.support.peers import LOOPBACK, mosquitto, require
from tests.support.plugin_files import plugins
from tests.system.waiting import until

__all__ = ["plugins"]
pytestmark = pytest.mark.interop

SOURCE = """
    import json
    if not os.path.exists(__file__ + ".go"):
        os._exit(1)

    @decoder
    def decode(payload):
        return json.loads(payload)
"""


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as running:
        yield running


def site(broker, link):
    device = {"link": link, "topic": "a", "decoder": "late.decode", "tags": {"t": {"at": "t", "type": "int"}}}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "links": {link: {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
        "devices": {"a": device},
    }


def test_waiting_messages_follow_a_reload_and_a_start(broker, make_gateway, plugins):
    file = plugins.write("late", SOURCE)
    gateway = make_gateway(site(broker, "sensors"))
    gateway.start()
    until(lambda: gateway.link("sensors")["state"] == "up", "the link has subscribed")
    address = ["-h", LOOPBACK, "-p", str(broker.port)]
    subprocess.run([require("mosquitto_pub"), *address, "-q", "1", "-t", "a", "-m", '{"t": 7}'], check=True)
    until((gateway.state / "mqtt/sensors.undecoded").exists, "the message is saved")
    gateway.configure(site(broker, "second"))
    gateway.reload()
    gateway.stop()
    gateway.configure(site(broker, "third"))
    file.with_suffix(".py.go").touch()
    gateway.start()
    until(lambda: gateway.points().get("a/t", {}).get("value") == 7, "the message is decoded")
    until(lambda: not any((gateway.state / "mqtt").iterdir()), "the file is removed")
    gateway.stop()
