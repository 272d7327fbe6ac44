"""The listener policy for a full session table: chooses the session that makes room for a new one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from drivers.opcua.sessions import ServerSession


def choose_evicted(
    candidates: Collection[ServerSession], subscribers: Container[object] = ()
) -> ServerSession | None:
    """Return the longest idle session of the peer that holds most, or None if all must stay.

    Within a peer, sessions with a subscription or a request in progress come last, and a peer never loses
    its only such session. Programs on one host are distinguished by their connections.
    """
    by_host = Counter(session.host for session in candidates)
    by_link = Counter(session.link for session in candidates)

    def is_busy(session: ServerSession) -> bool:
        return session.waiting > 0 or session in subscribers

    def rank(session: ServerSession) -> tuple[int, bool, int, int]:
        return -by_host[session.host], is_busy(session), -by_link[session.link], session.heard_ns

    evictable = (session for session in candidates if by_host[session.host] > 1 or not is_busy(session))
    return min(evictable, key=rank, default=None)
