"""A connection of its own to one outstation, for tools: one request after the other, and what else comes."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, Self

from drivers.dnp3.link import Dnp3Link
from drivers.dnp3.transport import FROM_OUTSTATIONS_MAX, OPEN_S, channel_settings, link_settings, make_opener
from drivers.dnp3.wire.channel import Channel, StationEvent
from drivers.dnp3.wire.events import Answered, Event, Failed, Received, Sent, Unreachable
from drivers.dnp3.wire.master import MasterSession, MasterSettings, Request
from gateway.aio.pump import Pump
from gateway.client.one_shot import close_once, open_once
from gateway.core.clock import Clock
from gateway.core.errors import LinkError


class OneShotClient:
    """The pump's owner. Use as a context: entering opens the link.

    `tell(received)` is called with values and events as they come; they are confirmed at once. Raises
    `LinkError` in words wherever the outstation is not there, or gives up.
    """

    def __init__(
        self,
        link: Dnp3Link,
        remote: int,
        *,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        tell: Callable[[Received], None] = lambda _: None,
    ) -> None:
        self.master: Final = MasterSession(MasterSettings(response_s=link.timeout_ns / 1e9))
        settings = channel_settings(link, is_shared=False, fragment_size_max=FROM_OUTSTATIONS_MAX)
        self.session: Final = Channel(settings)
        self.session.join(
            self.master,
            local=link.local,
            remote=remote,
            now_ns=clock.monotonic_ns(),
            link=link_settings(link),
        )
        self._local: Final = link.local
        self._remote: Final = remote
        self._opener: Final = make_opener(link, clock, tls)
        self._clock: Final = clock
        self._tell: Final = tell
        self._pump: Pump | None = None
        self._asked: asyncio.Future[Event] | None = None

    @property
    def address(self) -> str:
        """Where it leads, for people."""
        return self._opener.address

    async def __aenter__(self) -> Self:
        try:
            self._pump = await open_once(self._opener, self, clock=self._clock, within_s=OPEN_S)
        except LinkError:
            self._opener.release()
            raise
        return self

    async def __aexit__(self, *_error: object) -> None:
        pump, self._pump = self._pump, None
        await close_once(self._opener, pump)

    async def ask(self, request: Request) -> Answered | None:
        """Its answer, after all values that it brought; None where it has none. Raises `LinkError`."""
        if self._pump is None or not self.master.is_connected:
            raise LinkError(f"{self.address}: the connection is gone")
        self._asked = asyncio.get_running_loop().create_future()
        self.master.ask(request, token=self._asked)
        self._pump.flush()
        event = await self._asked
        if isinstance(event, Answered | Sent):
            return event if isinstance(event, Answered) else None
        reason = event.reason if isinstance(event, Failed | Unreachable) else "no answer"
        others = self.session.misdirected
        heard = f"; {others} frames with other addresses came" if others else ""
        raise LinkError(
            f"{self.address}: outstation {self._remote}, asked by master {self._local}: {reason}{heard}"
        )

    # gateway.aio.pump.Owner

    def link_up(self) -> None:
        """Nothing is asked by itself."""
        self.session.connected(self._clock.monotonic_ns())

    def link_events(self, events: list[StationEvent]) -> None:
        """Values to whoever looks at them, an answer to whoever asked."""
        for _, event in events:
            if isinstance(event, Received):
                self._tell(event)
            elif (
                isinstance(event, Answered | Failed | Sent | Unreachable)
                and self._asked is not None
                and not self._asked.done()
            ):
                self._asked.set_result(event)

    def link_closing(self) -> None:
        """Nothing is said last."""

    def link_down(self, reason: str) -> None:
        """The session tells whoever waits; after it, whoever is not told by it: `tell` may have failed."""
        asyncio.get_running_loop().call_soon(self._give_up, reason)

    def _give_up(self, reason: str) -> None:
        if self._asked is not None and not self._asked.done():
            fault = None if self._pump is None else self._pump.error
            self._asked.set_exception(fault or LinkError(f"{self.address}: {reason}"))
