"""Browsing a device that rejects the connection, or never responds, gives the reason and can be closed."""

from __future__ import annotations

import asyncio
import socket

import pytest

from gateway.core.errors import LinkError
from tests.drivers.browse_rig import browsing, read_page, site_of
from tests.support.timeouts import scaled_timeout

DEVICES = {
    "modbus": ({"host": "127.0.0.1:{}", "timeout": "20ms"}, {"unit": 1}),
    "dnp3": ({"host": "127.0.0.1:{}", "timeout": "100ms"}, {"remote": 10}),
    "iec104": ({"host": "127.0.0.1:{}", "t1": "2s", "t2": "1s"}, {"common_address": 1}),
    "opcua": ({"url": "opc.tcp://127.0.0.1:{}", "security": "none", "timeout": "100ms"}, {}),
}


@pytest.mark.parametrize("driver", DEVICES)
@pytest.mark.parametrize("is_listening", [False, pytest.param(True, marks=pytest.mark.integration)])
def test_dead_device_is_reported_and_shows_no_values(tmp_path, driver, is_listening):
    keys, device = DEVICES[driver]

    async def reason(port):
        link = {"driver": driver, **{key: value.format(port) for key, value in keys.items()}}
        async with asyncio.timeout(scaled_timeout(15)), browsing(site_of(tmp_path, link, device)) as browser:
            try:
                while True:
                    page = await read_page(browser)
                    assert (page.is_loading, page.total) == (True, 0)
                    await asyncio.sleep(0.02)
            except LinkError as error:
                return str(error)

    with socket.socket() as peer:
        peer.bind(("127.0.0.1", 0))
        if is_listening:
            peer.listen()
        assert ("within" if is_listening else "refused") in asyncio.run(reason(peer.getsockname()[1]))
