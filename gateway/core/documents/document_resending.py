"""The interface for sources that recognise repeated requests themselves, such as a REST server."""

from __future__ import annotations

from typing import Protocol, runtime_checkable


@runtime_checkable
class ResendingIntake(Protocol):
    """A `DocumentIntake` that can send a document again to the destinations that lack it."""

    async def resend(self, data: bytes, *, sender: str) -> None:
        """Accept these bytes again only if a destination rejected or discarded them.

        Raises the same exceptions as `accept`.
        """
        ...
