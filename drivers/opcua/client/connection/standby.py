"""Watch the condition of a link's server, test its unused URLs, and choose the URL for a failover."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from itertools import pairwise
from typing import Final

from drivers.opcua.client.connection.server_condition import ServerCondition, read_condition
from drivers.opcua.client.connection.session import ServerSession
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.errors import LinkError
from gateway.core.timing.backoff import BasicBackoff

# first delay after a failure; it doubles, because failed logins can lock an account
FIRST_RETRY_S: Final = 60.0
INTERVAL_S: Final = 3600.0
CONDITION_INTERVAL_S: Final = 10.0
_log = logging.getLogger("gateway.link")


class StandbyCheck:
    """Compares the server in use with the other servers of one link."""

    def __init__(
        self, link: str, urls: Sequence[str], try_address: Callable[[str], Awaitable[ServerCondition | str]]
    ) -> None:
        """`try_address` is as in `connecting`."""
        self.next_url = urls[0]  # the next connection attempt starts here
        self.active_url = urls[0]  # of the current or last session
        self._link: Final = link
        self._urls: Final = tuple(urls)
        self._try_address: Final = try_address
        self._errors: Final[dict[str, str]] = {}  # by URL
        self._condition = ServerCondition()
        self._rank_changed: Final = asyncio.Event()
        self._has_seen_level = False  # a server that never sets its ServiceLevel reports 0

    @property
    def warning(self) -> str:
        """A status warning about the server in use, and about the URLs that failed."""
        errors = [f"{url} is not available for failover: {error}" for url, error in self._errors.items()]
        return "; ".join(filter(None, [self._describe_fault(), *errors]))

    def start_attempt(self) -> list[str]:
        """Return the URLs in the order in which this connection attempt tries them."""
        start = self._urls.index(self.next_url) if self.next_url in self._urls else 0
        self.next_url, self._condition = self._urls[0], ServerCondition()
        return [*self._urls[start:], *self._urls[:start]]

    async def check(self, session: ServerSession) -> None:
        """Read the condition of the server in use. Raises LinkError if it has no current values."""
        condition = await read_condition(session)
        self.active_url = session.url
        self._has_seen_level |= bool(condition.level)
        if not condition.has_data:
            following = dict(pairwise(self._urls))
            self.next_url = following.get(session.url, self._urls[0])
            raise LinkError(f"{session.url} reports {condition.describe_fault()}")
        if condition.rank != self._condition.rank:
            self._rank_changed.set()
        self._condition = condition

    async def watch(self, session: ServerSession) -> None:
        """Call `check` periodically."""
        while True:
            await asyncio.sleep(CONDITION_INTERVAL_S)
            await self.check(session)

    async def run(self, session: ServerSession) -> None:
        """Test the other URLs now and then periodically. Raises LinkError if one has a better server."""
        self._errors.pop(session.url, None)
        others = [url for url in self._urls if url != session.url]
        backoff = BasicBackoff(first_s=FIRST_RETRY_S, limit_s=INTERVAL_S)
        while others and len(self._urls) > 1:
            self._rank_changed.clear()
            for url in others:
                await self._compare(url, session)
            if self._errors:
                wait_s = backoff.wait_s()
            else:
                backoff.reset()
                wait_s = 3 * CONDITION_INTERVAL_S if self._describe_fault() else INTERVAL_S
            await wait_at_most(wait_s, self._rank_changed)

    async def _compare(self, url: str, session: ServerSession) -> None:
        result = await self._try_address(url)
        self._record(url, result if isinstance(result, str) else "")
        if isinstance(result, str) or result.rank <= self._condition.rank:
            return
        await self.check(session)  # it may have recovered, and both URLs may lead to it
        if result.rank > self._condition.rank:
            self.next_url = url
            raise LinkError(f"{session.url} reports {self._condition.describe_fault()}: changing to {url}")

    def _describe_fault(self) -> str:
        condition = self._condition if self._has_seen_level else self._condition._replace(level=None)
        fault = condition.describe_fault()
        return fault and f"{self.active_url} reports {fault}"

    def _record(self, url: str, error: str) -> None:
        facts = {"link": self._link, "url": url}
        if error and error != self._errors.get(url):
            self._errors[url] = error
            _log.warning("standby server is not available for failover", extra=facts | {"reason": error})
        elif not error and url in self._errors:
            del self._errors[url]
            _log.info("standby server is ready", extra=facts)
