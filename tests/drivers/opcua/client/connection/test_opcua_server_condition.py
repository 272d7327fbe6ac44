"""The client follows a server's ServerState and ServiceLevel."""

import asyncio

import pytest

from tests.drivers.opcua.asyncua_server import machine
from tests.drivers.opcua.reading_client import reading
from tests.drivers.opcua.scripted_server import play, tags, ua

pytestmark = pytest.mark.slow
STATE, LEVEL = 2259, 2267


def test_values_of_a_suspended_server_are_not_good(tmp_path, monkeypatch):
    async def script(client, server):
        await client.until(lambda: client.value("a") == (1.0, "good"))
        server.limits[STATE] = 3
        await asyncio.sleep(11)
        assert client.value("a") == (None, "bad/comm-lost")
        assert "Suspended" in client.driver.report(0).reason
        server.limits[STATE] = 0
        await client.until(lambda: client.value("a") == (1.0, "good"))

    play(monkeypatch, tmp_path, tags("a"), script)


def test_a_degraded_server_without_a_standby_is_used_and_reported(tmp_path, monkeypatch):
    async def script(client, server):
        for state, level, warning in [
            (0, 0, ""),  # it may never set its level
            (0, 100, "ServiceLevel 100 (degraded)"),
            (0, 200, ""),
            (0, 0, "ServiceLevel 0 (maintenance)"),
            (5, 255, "ServerState Test"),
        ]:
            server.limits |= {STATE: state, LEVEL: level}
            await asyncio.sleep(11)
            assert client.driver.report(0).warning.removeprefix("opc.tcp://server reports ") == warning
        assert (client.value("a"), server.opened) == ((1.0, "good"), 1)

    play(monkeypatch, tmp_path, tags("a"), script)


@pytest.mark.interop
def test_the_client_changes_to_the_better_server(tmp_path, monkeypatch):
    monkeypatch.setattr("drivers.opcua.client.connection.standby.CONDITION_INTERVAL_S", 0.05)

    async def report(peer, node, number):
        kind = ua.VariantType.Byte if node == LEVEL else ua.VariantType.Int32
        await peer.server.get_node(ua.NodeId(node)).write_value(number, kind)

    async def main():
        async with machine() as first, machine() as second:
            await second.node("Setpoint").write_value(6.0)
            keys = f"security: none\n    standby: ['{second.url}']"
            async with reading(tmp_path, first.url, 'a: {at: "/Press/Setpoint"}', keys) as client:
                await client.until(lambda: client.value("a") == (5.0, "good"))
                await report(first, LEVEL, 100)
                await client.until(lambda: client.value("a") == (6.0, "good"))
                await report(second, STATE, 3)
                await client.until(lambda: client.value("a") == (5.0, "good"))
                assert "ServiceLevel 100" in client.driver.report(0).warning

    asyncio.run(main())
