"""Messages that wait for a decoder follow their link when it is renamed."""

import pytest

from tests.support.peers import LOOPBACK
from tests.support.plugin_files import plugins
from tests.system.reloads.test_discovered_devices import broker, history, publish, start
from tests.system.waiting import until

__all__ = ["broker", "plugins"]
pytestmark = pytest.mark.interop

SOURCE = """
    import json
    if not os.path.exists(__file__ + ".go"):
        os._exit(1)

    @decoder
    def decode(payload):
        return json.loads(payload)
"""


def site(broker, link):
    device = {"link": link, "topic": "a", "decoder": "late.decode", "tags": {"t": {"at": "t", "type": "int"}}}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "journal": {"history": {}},
        "links": {link: {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
        "devices": {"a": device},
    }


def test_waiting_messages_follow_a_reload_and_a_start(broker, make_gateway, plugins):
    file = plugins.write("late", SOURCE)
    gateway = start(make_gateway(site(broker, "sensors")))
    publish(broker, "a", 7)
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
    assert 7 in history(gateway, "a")
