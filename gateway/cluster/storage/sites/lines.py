"""The site agent's connections: one to each other site, over the best line that works."""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.aio.server.listener import Connection
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.tcp import TcpOpener
from gateway.cluster.settings.sites import site_name
from gateway.cluster.storage.sites.link import SiteLink
from gateway.cluster.storage.sites.ports import (
    Handler,
    LinkMetrics,
    SiteRequest,
    SiteUnreachableError,
    Urgency,
)
from gateway.cluster.storage.sites.wire.frames import Hello
from gateway.core.clock import Clock
from gateway.core.oldest_peer import UNNAMED_RELEASE, describe_too_old, is_too_old
from gateway.core.timing.backoff import BasicBackoff

_log = logging.getLogger("gateway.sites")

CONNECT_TIMEOUT_S: Final = 10.0  # satellite links need several seconds
RETRY_DELAY_S: Final = 1.0
RETRY_DELAY_S_MAX: Final = 30.0
FAILBACK_INTERVAL_S: Final = 30.0  # interval between attempts to return to a better line
YIELD_S: Final = 3.0  # the site whose name sorts later waits this long, so that the other connects first


class SiteRoute(msgspec.Struct, frozen=True):
    """One configured line to a site."""

    line: str
    addresses: tuple[tuple[str, int], ...]
    price: float = 0.0  # per gigabyte


class Neighbour:
    """The connection state of another site: the current connection, or the reason why there is none."""

    def __init__(self, name: str, routes: Sequence[SiteRoute]) -> None:
        self.name: Final = name
        self.routes: tuple[SiteRoute, ...] = tuple(sorted(routes, key=lambda way: way.price))
        self.link: SiteLink | None = None
        self.last_error = "no connection attempt yet"
        self.since_s = asyncio.get_running_loop().time()  # event loop time of the last change
        self.changed = asyncio.Event()

    def set(self, link: SiteLink | None, error: str = "") -> None:
        """Set the current connection, or None after a disconnect, and wake the waiters."""
        self.link, self.last_error = link, error
        self.since_s = asyncio.get_running_loop().time()
        self.changed.set()
        self.changed = asyncio.Event()


class SiteConnections:
    """The implementation of `SiteLines` over TLS. Start `run` while this member is the site agent."""

    def __init__(
        self,
        own_site: str,
        neighbours: Mapping[str, Sequence[SiteRoute]],
        *,
        clock: Clock,
        tls: ssl.SSLContext | None,
    ) -> None:
        """Create the connection manager.

        `tls` is the context for outgoing connections. Pass None only in tests, since any peer could then
        impersonate a site.
        """
        self._own: Final = own_site
        self._clock: Final = clock
        self._tls: Final = tls
        self.neighbours: Final = {name: Neighbour(name, routes) for name, routes in neighbours.items()}
        self.handlers: Mapping[type[SiteRequest], Handler] = {}
        self._links: Final[set[SiteLink]] = set()
        self._closed_bytes: Final = Counter[tuple[str, str]]()

    @property
    def local_site(self) -> str:
        """The name of this site."""
        return self._own

    @property
    def others(self) -> Collection[str]:
        """The names of all other configured sites."""
        return self.neighbours.keys()

    def is_reachable(self, site: str) -> bool:
        """Return whether the connection to a site is up."""
        neighbour = self.neighbours.get(site)
        return neighbour is not None and neighbour.link is not None and neighbour.link.is_up

    def down_s(self, site: str) -> float:
        """Return for how long a site has had no connection, or 0."""
        since_s = self.neighbours[site].since_s if site in self.neighbours else -math.inf
        return 0.0 if self.is_reachable(site) else asyncio.get_running_loop().time() - since_s

    def traffic(self) -> Mapping[tuple[str, str], int]:
        """Return the bytes of all connections so far. See `SiteLines.traffic`."""
        totals = self._closed_bytes.copy()
        for link in self._links:
            totals[link.site, link.line] += link.ip_bytes
        return totals

    def metrics(self, site: str) -> LinkMetrics | None:
        """Return the measurements of the connection to a site, or None if there is no connection."""
        link = self.neighbours[site].link if site in self.neighbours else None
        return None if link is None else link.metrics()

    async def request(
        self, site: str, request: SiteRequest, *, urgency: Urgency = Urgency.NORMAL, within_s: float = 30.0
    ) -> Any:
        """Send a request to a site, waiting for a connection if necessary. See `SiteLines.request`."""
        neighbour = self.neighbours.get(site)
        if neighbour is None:
            raise SiteUnreachableError(f"unknown site {site}", may_have_happened=False)
        loop = asyncio.get_running_loop()
        until_s = loop.time() + within_s
        while (link := neighbour.link) is None or not link.is_up:
            changed = neighbour.changed.wait()
            try:
                async with asyncio.timeout_at(until_s):
                    await changed
            except TimeoutError:
                text = f"{site} is unreachable: {neighbour.last_error}"
                raise SiteUnreachableError(text, may_have_happened=False) from None
        return await link.request(request, urgency, until_s - loop.time())

    # Connections

    def accept(self, connection: Connection) -> SiteLink:
        """Create the link for an incoming connection."""
        link = self._new_link(connection=connection)
        self._links.add(link)
        return link

    def _new_link(self, **endpoint: Any) -> SiteLink:
        return SiteLink(
            own=self._own,
            clock=self._clock,
            handlers=self.handlers,
            check_hello=self._check_hello,
            lost=self._on_link_lost,
            **endpoint,
        )

    def _check_hello(self, link: SiteLink, hello: Hello) -> str:
        """Validate a peer's handshake. Return the rejection reason, or an empty string to accept it.

        Of two duplicate connections, both ends keep the one opened by the site whose name sorts first.
        """
        if hello.to != self._own:
            return f"this is {self._own}, not {hello.to}"
        neighbour = self.neighbours.get(hello.site)
        if neighbour is None:
            return f"site {hello.site} is not configured at {self._own}"
        connection = link.connection
        version = hello.release or UNNAMED_RELEASE
        release_error = describe_too_old(hello.site, version) if is_too_old(version) else ""
        if connection is None:
            return (
                release_error
                if hello.site == link.site
                else f"found the site {hello.site} at that address, expected {link.site}"
            )
        if self._tls is not None and site_name(hello.site) not in connection.peer.names:
            names = ", ".join(connection.peer.names) or "nobody"
            return f"found a certificate for {names}, expected {site_name(hello.site)}"
        if release_error:
            self._record_error(neighbour, release_error)  # this site may have no route to it
            return release_error
        previous = neighbour.link
        is_outgoing = previous is not None and previous.is_up and previous.connection is None
        if is_outgoing and self._own < hello.site and previous is not None and previous.line == hello.line:
            return "already connected"
        link.site, link.line = hello.site, hello.line
        neighbour.set(link)
        self._replace(previous)
        return ""

    def _replace(self, previous: SiteLink | None) -> None:
        """Retire the previous connection, leaving time for its requests in flight to complete."""
        if previous is not None:
            previous.is_up = False
            asyncio.get_running_loop().call_later(
                CONNECT_TIMEOUT_S, previous.drop, "replaced by another connection"
            )

    def _on_link_lost(self, link: SiteLink) -> None:
        self._links.discard(link)
        neighbour = self.neighbours.get(link.site)
        if neighbour is not None:
            self._closed_bytes[link.site, link.line] += link.ip_bytes
        if neighbour is not None and neighbour.link is link:
            reason = link.handshake.result() if link.handshake.done() else ""
            neighbour.set(None, reason or "connection lost")
            _log.warning("connection to another site lost", extra={"site": link.site, "line": link.line})

    async def run(self) -> None:
        """Maintain the connections to all other sites until cancelled."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for neighbour in self.neighbours.values():
                    if neighbour.routes:
                        tasks.create_task(self._keep_connected(neighbour))
                await asyncio.get_running_loop().create_future()
        finally:
            await asyncio.gather(*(link.close() for link in list(self._links)))

    async def _keep_connected(self, neighbour: Neighbour) -> None:
        """Keep a site connected: reconnect with backoff, and return to a better line
        once it works.
        """
        if self._own > neighbour.name:
            await asyncio.sleep(YIELD_S)
        backoff = BasicBackoff(first_s=RETRY_DELAY_S, limit_s=RETRY_DELAY_S_MAX)
        while True:
            link = neighbour.link
            better = self._preferred_routes(neighbour)
            if link is not None and not better:
                await neighbour.changed.wait()
                if neighbour.link is None and self._own > neighbour.name:
                    await asyncio.sleep(YIELD_S)
                continue
            if link is not None:
                await asyncio.sleep(FAILBACK_INTERVAL_S)
            for route in self._preferred_routes(neighbour):
                if await self._connect(neighbour, route):
                    backoff.reset()
                    break
            else:
                if neighbour.link is None:
                    await asyncio.sleep(backoff.wait_s())

    @staticmethod
    def _preferred_routes(neighbour: Neighbour) -> tuple[SiteRoute, ...]:
        """Return the lines that are preferred to the one in use.

        For an incoming connection there are none, because the connecting site chooses.
        """
        link = neighbour.link
        if link is None:
            return neighbour.routes
        lines = [route.line for route in neighbour.routes]
        if link.connection is not None or link.line not in lines:
            return ()
        return neighbour.routes[: lines.index(link.line)]

    async def _connect(self, neighbour: Neighbour, route: SiteRoute) -> bool:
        """Try each address of one line to find the other site's agent.

        Return whether a connection is up.
        """
        for host, port in route.addresses:
            link = self._new_link(site=neighbour.name, line=route.line)
            assert link.pump is not None
            opener = TcpOpener(host, port, tls=self._tls, server_name=site_name(neighbour.name))
            failure, before = "connection attempt cancelled", neighbour.link
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    pump = link.pump
                    await opener.open(lambda: pump)  # noqa: B023 - called immediately
                    failure = await link.handshake
                if self._own > neighbour.name and neighbour.link not in {None, before}:
                    failure = failure or "already connected"  # the other site keeps the one that it opened
            except OSError as error:  # includes TimeoutError
                failure = explain(error)
            finally:
                if failure:
                    link.drop(failure)
            if not failure:
                self._links.add(link)
                previous = neighbour.link
                neighbour.set(link)
                self._replace(previous)
                facts = {"site": neighbour.name, "line": route.line, "address": opener.address}
                _log.info("connected to another site", extra=facts)
                return True
            if neighbour.link is not None and neighbour.link.is_up:
                return True  # the other site has connected in the meantime
            self._record_error(neighbour, f"{opener.address} over {route.line}: {failure}")
        return False

    @staticmethod
    def _record_error(neighbour: Neighbour, error: str) -> None:
        if error != neighbour.last_error:
            _log.warning("cannot connect to another site", extra={"site": neighbour.name, "reason": error})
        neighbour.last_error = error
