"""A gateway is drained while programs use it. They continue on another one, and no call fails."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, asynccontextmanager

import edge_gateway as eg
import pytest

from gateway.cluster.storage.drain import Drain, DrainingAuthoriser
from gateway.cluster.storage.server import RpcServer
from tests.clients.programs import CLIENTS, node, run
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.serving import serving
from tests.support.timeouts import scaled_timeout


@asynccontextmanager
async def two_gateways():
    """Yield the first gateway's address and a coroutine function that drains it."""
    drain = Drain()
    async with serving(DrainingAuthoriser(LocalAuthorizer(), drain)) as first:
        second = RpcServer([first.service], judge=LocalAuthorizer())
        port = await second.start("127.0.0.1:0")

        async def written(count: int) -> None:
            async with aclosing(first.copy.subscribe(b"\x01")) as updates:
                async for update in updates:
                    count -= bool(update.changes)
                    if count <= 0:
                        return

        async def leave() -> None:
            await written(2)  # the program is connected
            drain.start([f"127.0.0.1:{port}"])
            await written(3)  # one write may have been in flight
            await first.server.stop(scaled_timeout(10))

        try:
            yield f"127.0.0.1:{first.port}", leave
        finally:
            await second.stop()


@in_loop
async def test_python_client_moves_to_the_gateway_named_by_the_drain() -> None:
    async with two_gateways() as (address, leave), eg.AsyncClient(address) as client:
        async with client.watch("") as changes:
            leaving, number = asyncio.create_task(leave()), 0
            while not leaving.done() or number < 20:
                number += 1
                await client.write(f"{number}", "")
                await asyncio.sleep(0.02)
            await leaving
            received = [(await anext(changes)).key for _ in range(number)]
        assert received == [f"{key}" for key in range(1, number + 1)]


PROGRAM = """
import { Client } from "SDK";
const client = new Client(process.argv[1]);
for (let number = 1; number <= 60; number += 1) {
  await client.write(`${number}`, "");
  await new Promise((resolve) => setTimeout(resolve, 60));
}
console.log((await client.read("60")).key);
client.close();
"""


@pytest.mark.integration
@in_loop
async def test_javascript_client_moves_to_the_gateway_named_by_the_drain() -> None:
    async with two_gateways() as (address, leave):
        program = PROGRAM.replace("SDK", (CLIENTS / "javascript/lib/index.js").as_uri())
        running = asyncio.create_task(
            asyncio.to_thread(run, node(), "--input-type=module", "-e", program, address)
        )
        await leave()
        assert "60" in await running
