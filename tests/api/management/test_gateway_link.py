"""A program that runs beside the gateway warns only if the gateway stays away."""

import asyncio

import pytest

from gateway.aio.control_socket import socket_address
from gateway.api.management.gateway_link import GATEWAY_START_S, GatewayLink
from gateway.api.management.wire import VERSION, Welcome, encode_frame
from tests.support.virtual_time import Outside, run


def test_a_gateway_that_is_still_starting_causes_no_warning(tmp_path, caplog):
    async def main():
        link = GatewayLink(tmp_path / "socket", tags=print, changed=print, alarms=print, lost=print)
        running = asyncio.create_task(link.run())
        await asyncio.sleep(GATEWAY_START_S - 2)
        assert "No such file" in link.reason
        assert caplog.messages == []
        await asyncio.sleep(10)
        assert caplog.messages == ["gateway unavailable"]
        running.cancel()

    run(main(), outside=Outside.LOOPBACK)


@pytest.mark.parametrize(("version", "reasons"), [(VERSION, []), (VERSION + 1, ["restart both"])])
def test_a_lost_connection_causes_a_warning_at_once_only_after_an_error(tmp_path, caplog, version, reasons):
    def warnings():
        return [record.reason.split(": ")[-1] for record in caplog.records if record.levelname == "WARNING"]

    async def main():
        link = GatewayLink(tmp_path / "socket", tags=print, changed=print, alarms=print, lost=print)
        running = asyncio.create_task(link.run())
        await asyncio.sleep(GATEWAY_START_S - 5)

        def greet_and_stop(_reader, writer):
            writer.write(encode_frame(Welcome(version, "gw1")))
            writer.close()
            server.close()

        with socket_address(tmp_path / "socket") as address:
            server = await asyncio.start_unix_server(greet_and_stop, address)
        await asyncio.sleep(4)
        assert not server.is_serving()
        assert warnings() == reasons
        await asyncio.sleep(GATEWAY_START_S - 10)
        assert warnings() == reasons
        await asyncio.sleep(20)
        assert len(warnings()) == len(reasons) + 1  # it has stayed away
        running.cancel()

    run(main(), outside=Outside.LOOPBACK)
