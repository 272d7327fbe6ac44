"""A cache's connection to any member. It fails only when the line stays silent, however slow it is."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypeAlias, TypeVar

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.remote.link import CONNECT_TIMEOUT_S, Link, NoAnswer
from gateway.cluster.wire.frames import Reply
from gateway.core.clock import Clock
from gateway.core.oldest_peer import describe_too_old

T = TypeVar("T")
RETRY_FOR_S: Final = 5.0  # a request is retried for this long after its first failure
CONNECT_TIMEOUT_S_MAX: Final = 16.0
_RETRY_DELAY_S: Final = 0.2
Connect: TypeAlias = Callable[[NodeId, float], Awaitable[Link | str]]
"""A function that connects to a member within a timeout, and returns the connection or an error message."""


def require_outcome(reply: Reply) -> Reply:
    """Return a reply that has an outcome. Raises `NoAnswer` for any other."""
    if reply.outcome is None:
        raise NoAnswer(reply.reason, may_have_happened=reply.is_unknown)
    return reply


class StoreConnection:
    """One connection, which is opened on demand. The last working member is tried first."""

    def __init__(self, members: Iterable[NodeId], connect: Connect, clock: Clock) -> None:
        self.members: Final = sorted(members)  # in the order in which they are tried
        self._connect: Final = connect
        self._clock: Final = clock
        self._connect_timeout_s = CONNECT_TIMEOUT_S
        self._connecting: Final = asyncio.Lock()
        self._failed_rounds = 0
        self._error = ""
        self._link: Link | None = None

    async def open_link(self, node: NodeId) -> Link | str:
        """Open a separate connection, with timeouts that suit the line. Return it or an error message."""
        started_ns = self._clock.monotonic_ns()
        link = await self._connect(node, self._connect_timeout_s)
        if isinstance(link, Link):
            if not link.session.serves_caches:
                link.pump.drop("the member's release is too old")
                return describe_too_old("it", "0.2.0 or earlier")
            took_ns = self._clock.monotonic_ns() - started_ns
            link.extra_timeout_ns = 3 * took_ns
            self._connect_timeout_s = min(CONNECT_TIMEOUT_S + 3 * took_ns / 1e9, CONNECT_TIMEOUT_S_MAX)
        return link

    async def call(self, attempt: Callable[[Link], Awaitable[T]]) -> T:
        """Run `attempt`, and repeat it on a new connection if it raises `NoAnswer`.

        Raises `NoAnswer` if no member is reachable, or if the attempts keep failing.
        """
        until_ns = None
        while True:
            link = await self._current_link()
            try:
                return await attempt(link)
            except NoAnswer:
                if link is self._link and not link.is_lost:  # the member is at fault, not the line
                    self.members.append(self.members.pop(0))
                    self.close()
                now_ns = self._clock.monotonic_ns()
                until_ns = until_ns or now_ns + int(RETRY_FOR_S * 1e9)
                if now_ns >= until_ns:
                    raise
            await asyncio.sleep(_RETRY_DELAY_S)

    async def _current_link(self) -> Link:
        failed_rounds = self._failed_rounds
        async with self._connecting:
            if self._link is not None and not self._link.is_lost:
                return self._link
            if failed_rounds != self._failed_rounds:  # another caller has just tried all members
                raise NoAnswer(self._error, may_have_happened=False)
            errors = []
            for node in tuple(self.members):
                link = await self.open_link(node)
                if isinstance(link, Link):
                    at = self.members.index(node)
                    self.members[:] = self.members[at:] + self.members[:at]
                    self._link = link
                    return link
                errors.append(f"member {node}: {link}")
            self._connect_timeout_s = min(2 * self._connect_timeout_s, CONNECT_TIMEOUT_S_MAX)
            self._failed_rounds += 1
            self._error = "; ".join(errors)
            raise NoAnswer(self._error, may_have_happened=False)

    def close(self) -> None:
        """Close the connection. The next call opens another."""
        if self._link is not None:
            self._link.pump.drop("closed by the cache")
            self._link = None
