"""How the fleet server has its gateway publish that there is news: the gateway waits for it at the socket."""

from __future__ import annotations

import asyncio
import secrets
from typing import Final

from gateway.aio.waiting import wait_at_most
from gateway.fleet.local_socket import Question

ACTION: Final = "await-news"
WAIT_S: Final = 20.0  # less than a local question may take


class News:
    """In the fleet server: call `announce`, and list `await_news` under `ACTION` at the socket."""

    def __init__(self) -> None:
        self._mark = ""  # another one for each announcement, also over restarts
        self._announced: Final = asyncio.Event()

    def announce(self) -> None:
        """Gateways should ask soon."""
        self._mark = secrets.token_hex(8)
        self._announced.set()
        self._announced.clear()

    async def await_news(self, question: Question) -> str:
        """The mark of the last announcement, once it differs from `seen`, or after `WAIT_S`."""
        if question.argument("seen") == self._mark:
            await wait_at_most(WAIT_S, self._announced)
        return self._mark
