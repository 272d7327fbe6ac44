"""The lines of a site's agent to all other sites: one connection to each, over the best line that works."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.aio.listener import Connection
from gateway.aio.pump import explain
from gateway.aio.tcp import TcpOpener
from gateway.cluster.storage.sites.config import site_name
from gateway.cluster.storage.sites.link import SiteLink
from gateway.cluster.storage.sites.ports import Figures, Handler, SiteRequest, SiteSilent, Urgency
from gateway.cluster.storage.sites.wire.frames import Hello
from gateway.core.backoff import PlainBackoff
from gateway.core.clock import Clock

_log = logging.getLogger("gateway.sites")

CONNECT_S: Final = 10.0  # satellite lines take seconds
AGAIN_S: Final = 1.0
AGAIN_S_MAX: Final = 30.0
BETTER_S: Final = 30.0  # until a better line is tried again that did not work
YIELD_S: Final = 3.0  # the site whose name comes later lets the other one connect first


class Way(msgspec.Struct, frozen=True):
    """One line to a site, as the configuration has it."""

    line: str
    addresses: tuple[tuple[str, int], ...]
    price: float = 0.0  # of a gigabyte


class Neighbour:
    """Another site: the connection to it, and why there is none."""

    def __init__(self, name: str, ways: Sequence[Way]) -> None:
        self.name: Final = name
        self.ways: tuple[Way, ...] = tuple(sorted(ways, key=lambda way: way.price))
        self.link: SiteLink | None = None
        self.trouble = "it was not tried yet"
        self.since_s = 0.0  # loop time of the last change
        self.changed = asyncio.Event()

    def set(self, link: SiteLink | None, trouble: str = "") -> None:
        """There is another connection, or none any more."""
        self.link, self.trouble = link, trouble
        self.since_s = asyncio.get_running_loop().time()
        self.changed.set()
        self.changed = asyncio.Event()


class Lines:
    """`SiteLines` over TLS. `run` it while this member speaks for its site."""

    def __init__(
        self,
        own: str,
        neighbours: Mapping[str, Sequence[Way]],
        *,
        clock: Clock,
        tls: ssl.SSLContext | None,
    ) -> None:
        """`tls`: to connect with. None only in tests: anybody could pass for a site."""
        self._own: Final = own
        self._clock: Final = clock
        self._tls: Final = tls
        self.neighbours: Final = {name: Neighbour(name, ways) for name, ways in neighbours.items()}
        self.handlers: Mapping[type[SiteRequest], Handler] = {}
        self._links: Final[set[SiteLink]] = set()

    @property
    def own(self) -> str:
        """As `SiteLines.own`."""
        return self._own

    @property
    def others(self) -> Collection[str]:
        """As `SiteLines.others`."""
        return self.neighbours.keys()

    def is_reached(self, site: str) -> bool:
        """As `SiteLines.is_reached`."""
        neighbour = self.neighbours.get(site)
        return neighbour is not None and neighbour.link is not None and neighbour.link.is_up

    def figures(self, site: str) -> Figures | None:
        """As `SiteLines.figures`."""
        link = self.neighbours[site].link if site in self.neighbours else None
        return None if link is None else link.figures()

    async def ask(
        self, site: str, request: SiteRequest, *, urgency: Urgency = Urgency.NORMAL, within_s: float = 30.0
    ) -> Any:
        """As `SiteLines.ask`."""
        neighbour = self.neighbours.get(site)
        if neighbour is None:
            raise SiteSilent(f"there is no site {site}", may_have_happened=False)
        loop = asyncio.get_running_loop()
        until_s = loop.time() + within_s
        while (link := neighbour.link) is None or not link.is_up:
            changed = neighbour.changed.wait()
            try:
                async with asyncio.timeout_at(until_s):
                    await changed
            except TimeoutError:
                text = f"{site} is not reached: {neighbour.trouble}"
                raise SiteSilent(text, may_have_happened=False) from None
        return await link.ask(request, urgency, until_s - loop.time())

    # Connections

    def accept(self, connection: Connection) -> SiteLink:
        """Somebody connects to this member."""
        link = self._new_link(connection=connection)
        self._links.add(link)
        return link

    def _new_link(self, **where: Any) -> SiteLink:
        return SiteLink(
            own=self._own,
            clock=self._clock,
            handlers=self.handlers,
            judge=self._judge,
            lost=self._forget,
            **where,
        )

    def _judge(self, link: SiteLink, hello: Hello) -> str:
        """Both ends keep the same one of two connections: that of the site whose name comes first."""
        if hello.to != self._own:
            return f"this is {self._own}, not {hello.to}"
        neighbour = self.neighbours.get(hello.site)
        if neighbour is None:
            return f"{self._own} does not know a site {hello.site}"
        connection = link.connection
        if connection is None:
            return "" if hello.site == link.site else f"found {hello.site} there, expected {link.site}"
        if self._tls is not None and site_name(hello.site) not in connection.peer.names:
            found = ", ".join(connection.peer.names) or "nobody"
            return f"found a certificate for {found}, expected {site_name(hello.site)}"
        before = neighbour.link
        is_ours = before is not None and before.is_up and before.connection is None
        if is_ours and self._own < hello.site and before is not None and before.line == hello.line:
            return "there is a connection already"
        link.site, link.line = hello.site, hello.line
        neighbour.set(link)
        self._replace(before)
        return ""

    def _replace(self, before: SiteLink | None) -> None:
        """What is under way on the old one ends there."""
        if before is not None:
            before.is_up = False
            asyncio.get_running_loop().call_later(CONNECT_S, before.drop, "another connection took over")

    def _forget(self, link: SiteLink) -> None:
        self._links.discard(link)
        neighbour = self.neighbours.get(link.site)
        if neighbour is not None and neighbour.link is link:
            reason = link.greeted.result() if link.greeted.done() else ""
            neighbour.set(None, reason or "the line failed")
            _log.warning("another site is not reached any more", extra={"site": link.site, "line": link.line})

    async def run(self) -> None:
        """Until cancelled."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for neighbour in self.neighbours.values():
                    if neighbour.ways:
                        tasks.create_task(self._keep(neighbour))
                await asyncio.get_running_loop().create_future()
        finally:
            await asyncio.gather(*(link.close() for link in list(self._links)))

    async def _keep(self, neighbour: Neighbour) -> None:
        """Connect again and again, and go back to a better line once it works."""
        if self._own > neighbour.name:
            await asyncio.sleep(YIELD_S)
        backoff = PlainBackoff(first_s=AGAIN_S, limit_s=AGAIN_S_MAX)
        while True:
            link = neighbour.link
            better = self._better(neighbour)
            if link is not None and not better:
                await neighbour.changed.wait()
                if neighbour.link is None and self._own > neighbour.name:
                    await asyncio.sleep(YIELD_S)
                continue
            if link is not None:
                await asyncio.sleep(BETTER_S)
            for way in self._better(neighbour):
                if await self._connect(neighbour, way):
                    backoff.reset()
                    break
            else:
                if neighbour.link is None:
                    await asyncio.sleep(backoff.wait_s())

    @staticmethod
    def _better(neighbour: Neighbour) -> tuple[Way, ...]:
        """Lines that come before the one in use. Who was called leaves this to the caller."""
        link = neighbour.link
        if link is None:
            return neighbour.ways
        lines = [way.line for way in neighbour.ways]
        if link.connection is not None or link.line not in lines:
            return ()
        return neighbour.ways[: lines.index(link.line)]

    async def _connect(self, neighbour: Neighbour, way: Way) -> bool:
        """Over one line, to whichever gateway speaks for the site."""
        for host, port in way.addresses:
            link = self._new_link(to=neighbour.name, line=way.line)
            assert link.pump is not None
            opener = TcpOpener(host, port, tls=self._tls, server_name=site_name(neighbour.name))
            refusal = "nobody waits for it any more"
            try:
                async with asyncio.timeout(CONNECT_S):
                    pump = link.pump
                    await opener.open(lambda: pump)  # noqa: B023 - it is called at once
                    refusal = await link.greeted
            except OSError as error:  # TimeoutError, too
                refusal = explain(error)
            finally:
                if refusal:
                    link.drop(refusal)
            if not refusal:
                self._links.add(link)
                before = neighbour.link
                neighbour.set(link)
                self._replace(before)
                facts = {"site": neighbour.name, "line": way.line, "address": opener.address}
                _log.info("another site is reached", extra=facts)
                return True
            if neighbour.link is not None and neighbour.link.is_up:
                return True  # they have called meanwhile
            self._note(neighbour, f"{opener.address} over {way.line}: {refusal}")
        return False

    @staticmethod
    def _note(neighbour: Neighbour, trouble: str) -> None:
        if trouble != neighbour.trouble:
            _log.warning("another site is not reached", extra={"site": neighbour.name, "reason": trouble})
        neighbour.trouble = trouble
