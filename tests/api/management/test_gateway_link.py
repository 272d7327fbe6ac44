"""A program that starts beside the gateway warns only if the gateway stays away."""

import asyncio

from gateway.api.management.gateway_link import GATEWAY_START_S, GatewayLink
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
