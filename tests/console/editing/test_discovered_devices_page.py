"""The Devices page lists discovered devices, although they are in no draft."""

from __future__ import annotations

import pytest

from gateway.config.resolve.device_patterns import format_stored, stored_path
from tests.console.api_client import ApiClient
from tests.console.console_process import USERS, start_site
from tests.support.peers import LOOPBACK, mosquitto

pytestmark = pytest.mark.interop


def test_every_role_sees_discovered_devices(tmp_path, plant):
    path = stored_path(tmp_path / "state", "room")
    path.parent.mkdir(parents=True)
    path.write_bytes(format_stored("room", {"room-a": {"topic": "z/a"}}))
    with mosquitto(tmp_path) as broker:

        def change(config):
            config["links"]["sensors"] = {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}
            config["devices"]["room"] = {"link": "sensors", "topic": "z/+", "tags": {"t": {"at": "t"}}}

        console = start_site(tmp_path, plant, change)
        try:
            for name, role in USERS.items():
                client = ApiClient(console, name)
                devices, device = (client.page(url).body.decode() for url in ("/devices", "/devices/room-a"))
                assert "discovered by room" in devices
                assert ("1 device discovered" in devices) == ("Add device" in devices), role
                assert "Discovered by" in device
                assert "Edit device" not in device
                assert "not in your draft" not in device
        finally:
            console.kill()
            console.gateway.kill()
