"""node-opcua's server behind a network that is cut, silent and slow."""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from gateway.core.batch import Cause
from gateway.core.command import Outcome
from tests.drivers.opcua.broken_cable import cable_to
from tests.drivers.opcua.node_server import node_server
from tests.drivers.opcua.reading_client import ReadingClient, reading
from tests.patience import slowness
from tests.peers import require

pytestmark = pytest.mark.interop
TAGS = """
ramp: {at: /Press/Ramp, sampling: 0s},
level: {at: "ns=1;s=Level", deadband: 0.5},
count: {at: "ns=1;s=Count", type: int, write: {verify: readback}},
wrong: {at: "ns=1;s=Flag"},
flag: {at: "ns=1;s=Flag", type: bool},
name: {at: "ns=1;s=Name", type: string},
doubt: {at: "ns=1;s=Doubt"},
dead: {at: "ns=1;s=Dead"},
clamped: {at: "ns=1;s=Clamped"},
status: {at: "i=2256", type: structure},
"""


def good_values(client, tag):
    """In order."""
    return [value for value, quality in client.shown.of(tag) if quality == "good"]


async def check_types_and_writes(client: ReadingClient) -> None:
    """Quality, types and writes are those of the node."""
    await client.until(lambda: len(client.shown.points) == 10 and client.value("status")[0])
    status, _ = client.shown.points.pop("d/status")
    assert status["build_info"]["product_uri"] == "NodeOPCUA-Server"
    assert status["start_time"].startswith("20")
    client.shown.points.pop("d/ramp")
    assert client.shown.points == {
        "d/level": (0.1, "good"),
        "d/count": (7, "good"),
        "d/wrong": (None, "bad/config-fault"),
        "d/flag": (True, "good"),
        "d/name": ("pump", "good"),
        "d/doubt": (2.5, "uncertain/overflow"),
        "d/dead": (None, "bad/device-failure"),
        "d/clamped": (3.0, "good"),
    }
    (device,) = client.driver.report(0).devices
    assert device.reason == "wrong: it is a BOOLEAN: type: bool"
    assert (await client.write("count", 12)).outcome is Outcome.VERIFIED
    refused = await client.write("count", 40_000)
    assert refused.reason == "the server has a INT16 there, from -32768 to 32767"


@pytest.mark.long
def test_a_server_is_read_as_it_is_and_no_value_is_lost_or_doubled(tmp_path):
    """The cable is cut, then silent, as where packets vanish without a reset; then the server restarts.

    It has room for one session: the one before has to be closed. It takes three nodes in a request.
    """
    require("asyncua")

    async def scenario() -> None:
        async with AsyncExitStack() as stack:
            server = await stack.enter_async_context(AsyncExitStack())
            cable = await stack.enter_async_context(
                cable_to(await server.enter_async_context(node_server(tmp_path, sessions_max=1)))
            )
            client = await stack.enter_async_context(reading(tmp_path, cable.url, TAGS))
            await check_types_and_writes(client)
            await client.until(lambda: len(good_values(client, "ramp")) > 5)
            for outage in ("cut", "silent", "restart"):
                cable.swallows = outage != "cut"
                if outage == "cut":
                    cable.cut()
                await client.until(lambda: client.value("ramp") == (None, "bad/comm-lost"))
                assert client.value("name") == (None, "bad/comm-lost")
                await asyncio.sleep(0.3)
                if outage == "restart":
                    await server.aclose()
                    cable.port = await server.enter_async_context(node_server(tmp_path, sessions_max=1))
                cable.swallows = False
                count = len(good_values(client, "ramp"))
                await client.until(lambda count=count: len(good_values(client, "ramp")) > count + 10)
                await client.until(lambda: client.value("name") == ("pump", "good"))
            values = good_values(client, "ramp")
            assert values == [values[0] + step for step in range(len(values))]
            assert client.driver.report(0).connects >= 4
            late = [batch for batch in client.shown.batches if batch.cause is Cause.HISTORY]
            assert sum(len(batch.values) for batch in late) > 10

    asyncio.run(scenario())


@pytest.mark.long
def test_the_configured_address_is_used_whatever_the_endpoints_say(tmp_path):
    """They have the server's own name, which may mean nothing here."""
    require("asyncua")

    async def scenario() -> None:
        async with (
            node_server(tmp_path) as port,
            cable_to(port) as cable,
            reading(tmp_path, cable.url, TAGS, "security: sign_encrypt") as client,
        ):
            await client.until(lambda: client.value("name") == ("pump", "good"))
            cable.swallows = True
            await client.until(lambda: client.value("name") == (None, "bad/comm-lost"))

    asyncio.run(scenario())


@pytest.mark.long
@pytest.mark.timeout(180)
def test_values_flow_within_ten_seconds_after_any_silence(tmp_path):
    """With the waits that users get. The network is back at any moment of an attempt to connect."""
    require("asyncua")

    async def silence(port: int, folder: Path, lasts_s: float) -> float:
        async with cable_to(port) as cable, reading(folder, cable.url, TAGS, waits="") as client:
            await client.until(lambda: client.value("name") == ("pump", "good"))
            cable.swallows = True
            await asyncio.sleep(lasts_s)
            cable.swallows = False
            back_s, count = time.monotonic(), len(good_values(client, "ramp"))
            await client.until(lambda: len(good_values(client, "ramp")) > count, 20)
            return time.monotonic() - back_s

    async def scenario() -> list[float]:
        async with node_server(tmp_path) as port, asyncio.TaskGroup() as tasks:
            outages = []
            for lasts_s in range(5, 35, 3):
                folder = tmp_path / str(lasts_s)
                folder.mkdir()
                outages.append(tasks.create_task(silence(port, folder, lasts_s)))
        return [one.result() for one in outages]

    assert max(asyncio.run(scenario())) < 10 * slowness()
