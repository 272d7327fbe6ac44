"""Sites that communicate over real sockets with certificates, including link failures."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from typing import ClassVar

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import Listener, Medium
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.cluster.storage.sites import lines
from gateway.cluster.storage.sites.lines import SiteConnections, SiteRoute, site_name
from gateway.cluster.storage.sites.ports import SiteRejectedError, SiteRequest, SiteUnreachableError, Urgency
from gateway.cluster.storage.sites.wire import line_session
from gateway.cluster.storage.sites.wire.line_session import IDLE_TIMEOUT_NS, LineSession
from gateway.core.errors import GatewayError, RemoteProtocolError
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow


class Text(msgspec.Struct, frozen=True, array_like=True):
    text: str


class TextRequest(SiteRequest, frozen=True, array_like=True):
    answer: ClassVar = Text
    text: str
    takes_s: float = 0.0


class SocketSite:
    def __init__(self, name, authority, tmp_path):
        cert, key = authority.issue(name, dns=site_name(name))
        files = TlsFiles(ca=authority.file, cert=cert, key_file=key)
        self.name = name
        self.client, self.server = client_context(files), server_context(files)
        self.lines = None
        self.listener = None
        self.received = []

    def _accept(self, connection):
        return self.lines.accept(connection)

    async def on_say(self, sender, request):
        self.received.append((sender, request.text[:20]))
        await asyncio.sleep(request.takes_s)
        if request.text == "no":
            raise GatewayError("we will not")
        return Text(f"{self.name} heard {len(request.text)}")

    async def listen(self, tasks):
        self.listener = Listener("sites", "127.0.0.1", 0, accept=self._accept,
                                 clock=SystemClock(), over=Medium.TLS, tls=self.server)  # fmt: skip
        tasks.append(asyncio.create_task(self.listener.serve()))
        await until(lambda: self.listener.bound)
        return self.listener.bound

    def start_links(self, tasks, **others):
        links = {name: [SiteRoute("line", (address,))] if address else [] for name, address in others.items()}
        self.lines = SiteConnections(self.name, links, clock=SystemClock(), tls=self.client)
        self.lines.handlers = {TextRequest: self.on_say}
        tasks.append(asyncio.create_task(self.lines.run()))


async def until(condition):
    while not condition():  # noqa: ASYNC110 - there is no event to await
        await asyncio.sleep(0.01)


def run(main, *sites):
    async def all_of_it():
        tasks = []
        try:
            async with asyncio.timeout(scaled_timeout(60)):
                await main(tasks, *sites)
        finally:
            for task in reversed(tasks):
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    asyncio.run(all_of_it())


def test_requests_pass_both_ways_over_one_connection(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = SocketSite("north", authority, tmp_path), SocketSite("south", authority, tmp_path)

    async def main(tasks, north, south):
        address = await south.listen(tasks)
        south.start_links(tasks, north=None)  # south has no address for north, and needs none
        north.start_links(tasks, south=address)
        assert await north.lines.request("south", TextRequest("a" * 3_000_000)) == Text("south heard 3000000")
        assert await south.lines.request("north", TextRequest("b"), urgency=Urgency.URGENT) == Text(
            "north heard 1"
        )
        with pytest.raises(SiteRejectedError, match="we will not"):
            await north.lines.request("south", TextRequest("no"))
        with pytest.raises(SiteUnreachableError) as raised:
            await north.lines.request("south", TextRequest("slow", 60), within_s=0.3)
        assert raised.value.may_have_happened
        await until(lambda: north.lines.metrics("south").round_trip_s)
        assert abs(north.lines.metrics("south").clock_ahead_s) < 1
        assert len(south.listener.connections) == 1
        # The connection drops during a request, and is re-established.
        pending = asyncio.create_task(north.lines.request("south", TextRequest("slow", 60)))
        await until(lambda: len(south.received) == 4)
        next(iter(south.listener.connections)).drop("the test")
        with pytest.raises(SiteUnreachableError):
            await pending
        assert await north.lines.request("south", TextRequest("again")) == Text("south heard 5")
        assert north.lines.down_s("south") == 0
        for site, other in (north, "south"), (south, "north"):  # including the closed connection
            before = site.lines.traffic()[other, "line"]
            assert 3_000_000 < before < 3_200_000
            await until(lambda: site.lines.traffic()[other, "line"] > before)  # noqa: B023 - heartbeats

    run(main, north, south)


def test_certificate_of_another_site_is_rejected(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south, west = (SocketSite(name, authority, tmp_path) for name in ("north", "south", "west"))

    async def main(tasks, north, south, west):
        address = await south.listen(tasks)
        south.start_links(tasks, north=None)
        west.name = "north"  # claims to be north, with west's certificate
        west.start_links(tasks, south=address)
        await until(lambda: "certificate" in west.lines.neighbours["south"].last_error)
        with pytest.raises(
            SiteUnreachableError, match=r"certificate for site\.west, expected site\.north"
        ) as no:
            await west.lines.request("south", TextRequest("a"), within_s=0.1)
        assert not no.value.may_have_happened
        assert not south.received

    run(main, north, south, west)


def test_simultaneous_connects_leave_one_connection(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = SocketSite("north", authority, tmp_path), SocketSite("south", authority, tmp_path)

    async def main(tasks, north, south):
        north_address, south_address = await north.listen(tasks), await south.listen(tasks)
        north.start_links(tasks, south=south_address)
        south.start_links(tasks, north=north_address)
        for _ in range(50):
            assert await north.lines.request("south", TextRequest("a")) == Text("south heard 1")
            assert await south.lines.request("north", TextRequest("a")) == Text("north heard 1")
            await asyncio.sleep(0.1)
        assert len(south.listener.connections) + len(north.listener.connections) == 1

    run(main, north, south)


def test_one_way_link_counts_as_failed_at_both_ends(tmp_path, monkeypatch, caplog) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = SocketSite("north", authority, tmp_path), SocketSite("south", authority, tmp_path)

    async def main(tasks, north, south):
        address = await south.listen(tasks)
        south.start_links(tasks, north=None)
        north.start_links(tasks, south=address)
        assert await north.lines.request("south", TextRequest("a")) == Text("south heard 1")
        link = north.lines.neighbours["south"].link
        monkeypatch.setattr(link.session, "receive", lambda *_: [])  # drop everything that south sends
        monkeypatch.setattr(north.lines.neighbours["south"], "routes", ())
        monkeypatch.setattr(line_session, "IDLE_TIMEOUT_NS", 10**9)
        with pytest.raises(SiteUnreachableError, match="no data received for 1 s") as raised:
            await north.lines.request("south", TextRequest("b"))
        assert raised.value.may_have_happened
        await until(lambda: not south.lines.is_reachable("north"))
        assert not north.lines.is_reachable("south")
        assert caplog.messages.count("connection to another site lost") == 2

    run(main, north, south)


def test_peer_that_reads_slowly_times_out_only_after_it_stops() -> None:
    session = LineSession()
    session.receive(b"", 0)
    for now_ns in range(0, 3 * IDLE_TIMEOUT_NS, IDLE_TIMEOUT_NS // 4):
        assert session.on_deadline(now_ns) == []
        session.on_send_progress(now_ns)
    with pytest.raises(RemoteProtocolError, match="no data received"):
        session.on_deadline(4 * IDLE_TIMEOUT_NS)


async def delaying_relay(tasks, address, delay_s):
    async def forward(reader, writer):
        with closing(writer), suppress(OSError):
            while data := await reader.read(65536):
                await asyncio.sleep(delay_s)
                writer.write(data)

    async def accept(reader, writer):
        far_reader, far_writer = await asyncio.open_connection(*address)
        tasks.extend(map(asyncio.create_task, (forward(reader, far_writer), forward(far_reader, writer))))

    server = await asyncio.start_server(accept, "127.0.0.1", 0)
    tasks.insert(0, asyncio.create_task(server.serve_forever()))
    return server.sockets[0].getsockname()


@pytest.mark.parametrize("delays_s", [(0.05, 0.05), (0.05, 0.04), (0.04, 0.05), (0.1, 0.01)])
def test_sites_that_connect_at_the_same_time_agree_on_one_connection(tmp_path, monkeypatch, delays_s) -> None:
    monkeypatch.setattr(lines, "YIELD_S", 0)
    monkeypatch.setattr(lines, "CONNECT_TIMEOUT_S", 600)  # a replaced connection stays open for that long
    authority = Authority(tmp_path, "ca")

    async def ask(site, other):
        while True:
            with suppress(SiteUnreachableError):
                return await site.lines.request(other, TextRequest("hi"), within_s=600)

    async def main(tasks, north, south):
        to_south = await delaying_relay(tasks, await south.listen(tasks), delays_s[0])
        to_north = await delaying_relay(tasks, await north.listen(tasks), delays_s[1])
        north.start_links(tasks, south=to_south)
        south.start_links(tasks, north=to_north)
        for _ in range(2):
            answers = await asyncio.gather(ask(north, "south"), ask(south, "north"))
            assert answers == [Text("south heard 2"), Text("north heard 2")]

    run(main, SocketSite("north", authority, tmp_path), SocketSite("south", authority, tmp_path))
