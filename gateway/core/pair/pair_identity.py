"""How the two gateways of a redundant pair appear to receivers as one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol, runtime_checkable


class PairIdentity(NamedTuple):
    """The place of a gateway in its pair."""

    name: str  # the name that receivers see
    member: int
    side: int | None  # 0 or 1, which divides the numbers that the two must not share; None on a voter

    def client_id(self, shared: str) -> str:
        """Return this gateway's variant of a client identifier."""
        return f"{shared}-{self.member}"


@runtime_checkable
class TakeoverSigns(Protocol):
    """The pair's service, for an uplink that can see the partner's session."""

    def report_takeover(self) -> None:
        """Report that the partner has opened a session that allows only one client."""
        ...


@runtime_checkable
class SharedNotifications(Protocol):
    """A service whose notifications only one gateway of a pair should send."""

    async def compare_notifications(self, request: Callable[[bytes], Awaitable[bytes]]) -> None:
        """Discard the notifications that the partner has sent. Its response is empty if it sends none."""
        ...

    def describe_notifications(self, query: bytes) -> bytes:
        """Return the response to the partner's `request`."""
        ...
