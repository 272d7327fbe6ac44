"""A backlog whose uplink is removed is announced, reported, and can be discarded."""

from __future__ import annotations

import asyncio
import json

from gateway.aio.clock import SystemClock
from gateway.api.management.service import ManagementService
from gateway.api.ports import Configuration
from gateway.api.request import Caller, Request
from gateway.config.load import load
from gateway.core.role import Role
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
devices: {oven: {host: "127.0.0.1:PORT", unit: 1, tags: {heat: {at: "hr:0", type: int16}}}}
"""
UPLINK = """
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:PORT"}}
publish: [{uplink: cloud, topic: t}]
"""


async def until(condition) -> None:
    async with asyncio.timeout(scaled_timeout(20)):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.005)


def test_a_removed_uplink_is_announced_reported_and_discarded(tmp_path):
    config, port = tmp_path / "gateway.yaml", str(dead_port())
    config.write_text((SITE + UPLINK).replace("PORT", port))
    without_uplink = SITE.replace("PORT", port).encode()

    async def remove_uplink(gateway: Gateway) -> None:
        await until(lambda: gateway._is_started)
        deliveries, configuration = gateway._core.deliveries, gateway._ports.host(Configuration)
        await until(deliveries.waiting)  # the tag's bad quality
        effect = (await configuration.try_out({"gateway.yaml": without_uplink})).effect
        assert "Values are waiting for uplink cloud" in effect.undelivered[0]
        config.write_bytes(without_uplink)
        await configuration.reload()
        assert "DELETE /api/v1/journal/undeliverable" in deliveries.health().warnings[0]

        [management] = gateway.services.find(ManagementService)
        request = Request(
            caller=Caller(name="erik", role=Role.ENGINEER), method="DELETE", path="/journal/undeliverable"
        )
        response = await management._get_resources().router.respond(request)
        assert list(json.loads(response.body)["batches"]) == ["cloud t */*"]
        assert deliveries.health().warnings == ()

    async def main() -> None:
        gateway = Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        try:
            await remove_uplink(gateway)
        finally:
            gateway.stop()
            await task

    asyncio.run(main())
    audit = b"".join(path.read_bytes() for path in (tmp_path / "state/audit").glob("access*"))
    assert b"discard-backlog" in audit
