"""Long polling by which the gateway learns of the fleet server's announcements, in order to publish them."""

from __future__ import annotations

import asyncio
import secrets
from typing import Final

from gateway.aio.tasks.waiting import wait_at_most
from gateway.fleet.local_socket import LocalRequest

ACTION: Final = "await-news"
WAIT_S: Final = 20.0  # shorter than the timeout of a local request


class Announcer:
    """The fleet server's announcements.

    Call `announce`, and register `wait_for_announcement` under `ACTION` on the socket.
    """

    def __init__(self) -> None:
        self._token = ""  # a token that is unique to each announcement, even across restarts
        self._announced: Final = asyncio.Event()

    def announce(self) -> None:
        """Announce that gateways should poll soon."""
        self._token = secrets.token_hex(8)
        self._announced.set()
        self._announced.clear()

    async def wait_for_announcement(self, request: LocalRequest) -> str:
        """Return the token of the latest announcement, as soon as it differs from `seen` or
        after `WAIT_S`.
        """
        if request.argument("seen") == self._token:
            await wait_at_most(WAIT_S, self._announced)
        return self._token
