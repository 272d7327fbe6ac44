"""The eviction policy for a full session table: choose which session is closed to admit a new one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container
from typing import Protocol, TypeVar


class Candidate(Protocol):
    """The part of a `ServerSession` that the choice depends on."""

    last_request_ns: int

    @property
    def host(self) -> str: ...

    @property
    def link(self) -> object: ...

    @property
    def waiting(self) -> int: ...


SessionT = TypeVar("SessionT", bound=Candidate)


def choose_evicted(candidates: Collection[SessionT], subscribers: Container[object] = ()) -> SessionT | None:
    """Return the longest idle session of the peer with the most sessions, or None if none may be evicted.

    Within a peer, sessions with a subscription or a request in progress are chosen last, and such a session
    is never evicted if it is the peer's only one. Programs on one host are distinguished by their
    connections.
    """
    by_host = Counter(session.host for session in candidates)
    by_link = Counter(session.link for session in candidates)

    def is_busy(session: SessionT) -> bool:
        return session.waiting > 0 or session in subscribers

    def rank(session: SessionT) -> tuple[int, bool, int, int]:
        return -by_host[session.host], is_busy(session), -by_link[session.link], session.last_request_ns

    evictable = (session for session in candidates if by_host[session.host] > 1 or not is_busy(session))
    return min(evictable, key=rank, default=None)
