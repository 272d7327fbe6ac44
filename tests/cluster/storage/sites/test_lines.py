"""Sites that communicate over real sockets with certificates, including link failures."""

from __future__ import annotations

import asyncio
from typing import ClassVar

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.listener import Listener, Medium
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.cluster.storage.sites.lines import Lines, Way, site_name
from gateway.cluster.storage.sites.ports import SiteRefused, SiteRequest, SiteSilent, Urgency
from gateway.cluster.storage.sites.wire import line_session
from gateway.core.errors import GatewayError
from tests.certificates import Authority
from tests.patience import patience


class Text(msgspec.Struct, frozen=True, array_like=True):
    text: str


class Say(SiteRequest, frozen=True, array_like=True):
    answer: ClassVar = Text
    text: str
    takes_s: float = 0.0


class Site:
    def __init__(self, name, authority, tmp_path):
        cert, key = authority.issue(name, dns=site_name(name))
        files = TlsFiles(ca=authority.file, cert=cert, key_file=key)
        self.name = name
        self.client, self.server = client_context(files), server_context(files)
        self.lines = None
        self.listener = None
        self.heard = []

    def _accept(self, connection):
        return self.lines.accept(connection)

    async def say(self, sender, request):
        self.heard.append((sender, request.text[:20]))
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

    def speak(self, tasks, **others):
        links = {name: [Way("line", (address,))] if address else [] for name, address in others.items()}
        self.lines = Lines(self.name, links, clock=SystemClock(), tls=self.client)
        self.lines.handlers = {Say: self.say}
        tasks.append(asyncio.create_task(self.lines.run()))


async def until(condition):
    while not condition():  # noqa: ASYNC110 - there is no event to await
        await asyncio.sleep(0.01)


def run(main, *sites):
    async def all_of_it():
        tasks = []
        try:
            async with asyncio.timeout(patience(60)):
                await main(tasks, *sites)
        finally:
            for task in reversed(tasks):
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    asyncio.run(all_of_it())


def test_requests_pass_both_ways_over_one_connection(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = Site("north", authority, tmp_path), Site("south", authority, tmp_path)

    async def main(tasks, north, south):
        address = await south.listen(tasks)
        south.speak(tasks, north=None)  # south has no address for north, and needs none
        north.speak(tasks, south=address)
        assert await north.lines.ask("south", Say("a" * 3_000_000)) == Text("south heard 3000000")
        assert await south.lines.ask("north", Say("b"), urgency=Urgency.URGENT) == Text("north heard 1")
        with pytest.raises(SiteRefused, match="we will not"):
            await north.lines.ask("south", Say("no"))
        with pytest.raises(SiteSilent) as raised:
            await north.lines.ask("south", Say("slow", 60), within_s=0.3)
        assert raised.value.may_have_happened
        await until(lambda: north.lines.figures("south").round_trip_s)
        assert abs(north.lines.figures("south").clock_ahead_s) < 1
        assert len(south.listener.connections) == 1
        # The connection drops during a request, and is re-established.
        pending = asyncio.create_task(north.lines.ask("south", Say("slow", 60)))
        await until(lambda: len(south.heard) == 4)
        next(iter(south.listener.connections)).drop("the test")
        with pytest.raises(SiteSilent):
            await pending
        assert await north.lines.ask("south", Say("again")) == Text("south heard 5")

    run(main, north, south)


def test_certificate_of_another_site_is_rejected(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south, west = (Site(name, authority, tmp_path) for name in ("north", "south", "west"))

    async def main(tasks, north, south, west):
        address = await south.listen(tasks)
        south.speak(tasks, north=None)
        west.name = "north"  # claims to be north, with west's certificate
        west.speak(tasks, south=address)
        await until(lambda: "certificate" in west.lines.neighbours["south"].trouble)
        with pytest.raises(SiteSilent, match=r"certificate for site\.west, expected site\.north") as no:
            await west.lines.ask("south", Say("a"), within_s=0.1)
        assert not no.value.may_have_happened
        assert not south.heard

    run(main, north, south, west)


def test_simultaneous_connects_leave_one_connection(tmp_path) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = Site("north", authority, tmp_path), Site("south", authority, tmp_path)

    async def main(tasks, north, south):
        north_address, south_address = await north.listen(tasks), await south.listen(tasks)
        north.speak(tasks, south=south_address)
        south.speak(tasks, north=north_address)
        for _ in range(50):
            assert await north.lines.ask("south", Say("a")) == Text("south heard 1")
            assert await south.lines.ask("north", Say("a")) == Text("north heard 1")
            await asyncio.sleep(0.1)
        assert len(south.listener.connections) + len(north.listener.connections) == 1

    run(main, north, south)


def test_one_way_link_counts_as_failed_at_both_ends(tmp_path, monkeypatch, caplog) -> None:
    authority = Authority(tmp_path, "ca")
    north, south = Site("north", authority, tmp_path), Site("south", authority, tmp_path)

    async def main(tasks, north, south):
        address = await south.listen(tasks)
        south.speak(tasks, north=None)
        north.speak(tasks, south=address)
        assert await north.lines.ask("south", Say("a")) == Text("south heard 1")
        link = north.lines.neighbours["south"].link
        monkeypatch.setattr(link.session, "receive", lambda *_: [])  # drop everything that south sends
        monkeypatch.setattr(north.lines.neighbours["south"], "ways", ())
        monkeypatch.setattr(line_session, "SILENCE_NS", 10**9)
        with pytest.raises(SiteSilent, match="no data received for 1 s") as raised:
            await north.lines.ask("south", Say("b"))
        assert raised.value.may_have_happened
        await until(lambda: not south.lines.is_reached("north"))
        assert not north.lines.is_reached("south")
        assert caplog.messages.count("connection to another site lost") == 2

    run(main, north, south)
