"""The client reads our own server and writes to it, signed and encrypted."""

from __future__ import annotations

import asyncio
import socket
import struct
import time

import pytest

from gateway.core.command import Outcome
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.reading_client import reading
from tests.drivers.opcua.running_server import url_of
from tests.support.dead_port import dead_port
from tests.support.peers import require
from tests.support.timeouts import within

pytestmark = pytest.mark.interop  # it needs asyncua
TAGS = """
ramp: {at: "nsu=urn:edge-gateway:g1;s=plant/Ramp"},
name: {at: "/plant/plant/Name", type: string},
gone: {at: "nsu=urn:edge-gateway:g1;s=plant/Gone"},
sp: {at: "ns=1;s=plant/Setpoint", write: {}},
plain: {at: "ns=1;s=plant/Plain", write: {}},
"""


def test_a_server_is_read_and_written_once_it_trusts_us(tmp_path):
    require("asyncua")

    async def scenario() -> None:
        async with (
            live_plant(tmp_path) as server,
            reading(tmp_path, url_of(server), TAGS, "security: sign_encrypt") as client,
        ):
            rejected = tmp_path / "pki" / "rejected"
            await client.until(lambda: rejected.is_dir() and [*rejected.iterdir()])
            assert not client.driver.report(0).is_up
            for file in rejected.iterdir():
                file.rename(tmp_path / "pki" / "trusted" / file.name)

            await client.until(lambda: len(client.shown.for_tag("ramp")) > 5)
            assert client.value("name") == ("pump", "good")
            assert client.value("gone") == (None, "bad/no-such-address")
            (device,) = client.driver.report(0).devices
            assert device.state == "degraded"
            assert device.reason == "gone: nsu=urn:edge-gateway:g1;s=plant/Gone: BadNodeIdUnknown"
            values = [value for value, quality in client.shown.for_tag("ramp") if quality == "good"]
            assert values == sorted(set(values))

            assert (await client.write("sp", 5.0)).outcome is Outcome.SENT
            rejected_write = await client.write("plain", 5.0)
            assert (rejected_write.outcome, rejected_write.reason) == (
                Outcome.REJECTED,
                "rejected by the server: BadNotWritable",
            )

    asyncio.run(scenario())


def test_standby_address_is_tried_if_first_is_unreachable(tmp_path):
    require("asyncua")

    async def scenario() -> None:
        async with live_plant(tmp_path) as server:
            more = f"security: none\n    standby: ['{url_of(server)}']"
            async with reading(tmp_path, f"127.0.0.1:{dead_port()}", TAGS, more) as client:
                await client.until(lambda: client.value("name") == ("pump", "good"))
                assert client.driver.report(0).connects == 1

    asyncio.run(scenario())


def test_frames_show_requests_and_responses(tmp_path):
    require("asyncua")

    async def scenario() -> None:
        async with (
            live_plant(tmp_path) as server,
            reading(tmp_path, url_of(server), TAGS) as client,
        ):
            await client.until(lambda: client.value("name") == ("pump", "good"))
            frames = client.driver.frames
            assert frames.read(0) == ([], 0)  # nothing is captured without a watcher
            frames.watch(time.monotonic_ns(), 10 * 10**9)
            assert (await client.write("sp", 7.5)).outcome is Outcome.SENT
            captured, _ = frames.read(0)
            (request,) = [frame for frame in captured if " WriteRequest " in frame.text]
            (response,) = [frame for frame in captured if " WriteResponse" in frame.text]
            assert (request.way, response.way) == ("sent", "received")
            assert request.text.startswith(url_of(server).removeprefix("opc.tcp://").rstrip("/") + ": ")
            assert "s=plant/Setpoint" in request.text
            assert "value=7.5" in request.text
            handles = [frame.text.split()[1] for frame in (request, response)]
            assert handles[0] == handles[1] != "0"

    asyncio.run(scenario())


def test_response_arriving_at_connect_timeout_does_not_stop_link(tmp_path):
    require("asyncua")
    acknowledge = b"ACKF" + struct.pack("<6I", 28, 0, 65536, 65536, 0, 0)  # Part 6, 7.1.2.4

    async def scenario(server: socket.socket) -> None:
        loop, url = asyncio.get_running_loop(), f"127.0.0.1:{server.getsockname()[1]}"
        async with reading(tmp_path, url, "a: {at: /A}", waits="timeout: 500ms") as client:
            first = (await loop.sock_accept(server))[0]
            while not (hello := await loop.sock_recv(first, 1000)):  # a busy machine timed out before HEL
                first.close()
                first = (await within(5, loop.sock_accept(server)))[0]
            with first:
                assert hello.startswith(b"HEL")
                first.send(acknowledge)
                time.sleep(2.1)  # noqa: ASYNC251 - a busy gateway: response and timeout fall in one loop iteration
                (await within(5, loop.sock_accept(server)))[0].close()
            assert "no response within 0.5 s" in client.driver.report(0).reason

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        asyncio.run(scenario(server))
