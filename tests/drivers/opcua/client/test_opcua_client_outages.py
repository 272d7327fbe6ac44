"""The client against node-opcua's server, over a network that disconnects, drops packets and is slow."""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack, closing
from pathlib import Path

import pytest

from gateway.core.batch import BatchCause
from gateway.core.command import Outcome
from tests.drivers.opcua.broken_cable import proxy_to
from tests.drivers.opcua.node_server import node_server
from tests.drivers.opcua.reading_client import ReadingClient, reading
from tests.support.peers import require
from tests.support.timeouts import slowness
from tests.system.waiting import Background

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


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    """The port of a server that the tests share, because its start takes seconds."""
    with closing(Background()) as background:
        server = AsyncExitStack()
        starting = server.enter_async_context(node_server(tmp_path_factory.mktemp("node-opcua")))
        yield background.call(starting, within_s=60)
        background.call(server.aclose())


def good_values(client, tag):
    """Return the good values of `tag` in order."""
    return [value for value, quality in client.shown.for_tag(tag) if quality == "good"]


async def check_types_and_writes(client: ReadingClient) -> None:
    """Check that qualities, types and writes match the server's nodes."""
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
    assert device.reason == "wrong: the server's type is BOOLEAN: set type: bool"
    assert (await client.write("count", 12)).outcome is Outcome.VERIFIED
    rejected = await client.write("count", 40_000)
    assert rejected.reason == "the value is out of range for the server's type INT16: -32768 to 32767"


def test_no_value_is_lost_or_duplicated_across_outages(tmp_path):
    """The connection is cut, then packets are dropped without a reset, then the server restarts.

    The server allows one session, so the previous one must be closed. It accepts three nodes per request.
    """
    require("asyncua")

    async def scenario() -> None:
        async with AsyncExitStack() as stack:
            server = await stack.enter_async_context(AsyncExitStack())
            cable = await stack.enter_async_context(
                proxy_to(await server.enter_async_context(node_server(tmp_path, sessions_max=1)))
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
            late = [batch for batch in client.shown.batches if batch.cause is BatchCause.HISTORY]
            assert sum(len(batch.values) for batch in late) > 10

    asyncio.run(scenario())


def test_configured_address_is_used_instead_of_endpoint_urls(tmp_path, port):
    """The endpoints contain the server's own host name, which the client may be unable to resolve."""
    require("asyncua")

    async def scenario() -> None:
        async with (
            proxy_to(port) as cable,
            reading(tmp_path, cable.url, TAGS, "security: sign_encrypt") as client,
        ):
            await client.until(lambda: client.value("name") == ("pump", "good"))
            cable.swallows = True
            await client.until(lambda: client.value("name") == (None, "bad/comm-lost"))

    asyncio.run(scenario())


@pytest.mark.timeout(180)
@pytest.mark.parametrize("durations_s", [(5, 11, 20), pytest.param(range(5, 35, 3), marks=pytest.mark.long)])
def test_values_resume_within_ten_seconds_after_any_outage(tmp_path, port, durations_s):
    """Use the default timeouts. The network returns at different stages of a connection attempt."""
    require("asyncua")

    async def recovery_time(folder: Path, lasts_s: float) -> float:
        async with proxy_to(port) as cable, reading(folder, cable.url, TAGS, waits="") as client:
            await client.until(lambda: client.value("name") == ("pump", "good"))
            cable.swallows = True
            await asyncio.sleep(lasts_s)
            cable.swallows = False
            back_s, count = time.monotonic(), len(good_values(client, "ramp"))
            await client.until(lambda: len(good_values(client, "ramp")) > count, 20)
            return time.monotonic() - back_s

    async def scenario() -> list[float]:
        async with asyncio.TaskGroup() as tasks:
            outages = []
            for lasts_s in durations_s:
                folder = tmp_path / str(lasts_s)
                folder.mkdir()
                outages.append(tasks.create_task(recovery_time(folder, lasts_s)))
        return [task.result() for task in outages]

    assert max(asyncio.run(scenario())) < 10 * slowness()


def test_a_read_between_two_samples_does_not_freeze_a_tag(tmp_path, port, monkeypatch):
    """node-opcua samples on a timer, here once an hour, so only the client can correct what it has read."""
    tags = "flag: {at: /Press/Flag, type: bool, sampling: 1h, write: {}}"

    async def main():
        async with reading(tmp_path, f"127.0.0.1:{port}", tags) as client:
            await client.until(lambda: client.value("flag") == (True, "good"))
            monkeypatch.setattr(client.driver.session, "browse", None)  # the server confirms the path
            for read in (
                lambda: client.driver.read_named("d", ["flag"]),
                lambda: client.driver.read_now("d"),
            ):
                assert (await client.write("flag", False)).outcome is Outcome.SENT
                read()
                await client.until(lambda: client.value("flag") == (False, "good"))
                assert (await client.write("flag", True)).outcome is Outcome.SENT
                await client.until(lambda: client.value("flag") == (True, "good"))

    asyncio.run(main())
