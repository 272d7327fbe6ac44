"""Newest values over one WebSocket for each tab. A slow browser gets the newest ones, never a queue."""

from __future__ import annotations

import asyncio
from typing import Annotated, Final, Literal

import msgspec
from starlette.websockets import WebSocket, WebSocketDisconnect

from gateway.api.management.tag_image import TagImage
from gateway.api.management.wire import AlarmTally, PlainValue
from gateway.api.questions import about

TABS_MAX: Final = 500
NUMBERS_MAX: Final = 100_000


class TabSubscription(msgspec.Struct, frozen=True):
    """What a tab says: which tags it wants to hear of."""

    catalogue: Annotated[int, about("`catalogue` of `GET /tags`: what `tags` refers to.")]
    tags: Annotated[list[int] | None, about("Their `number` in `GET /tags`; null: all.")] = None
    confirms: Annotated[
        bool,
        about(
            'It answers each message with `"seen"`, and gets the next one only then: nothing can queue up.'
        ),
    ] = False


class TabUpdate(msgspec.Struct, frozen=True, omit_defaults=True):
    """One message to a tab, each second. What is empty is left out. Lists have pairs, in one row."""

    t: Annotated[int, about("The gateway's clock, in ms since 1970; 0 while there is no gateway.")]
    c: Annotated[int, about("The catalogue. Another one: read `GET /tags` again.")]
    u: Annotated[bool, about("That clock is not synchronised.")] = False
    v: Annotated[list[PlainValue], about("Number of a tag, and its value.")] = []
    q: Annotated[
        list[int], about("Number of a tag, and its quality in bits: only where it is not good.")
    ] = []
    s: Annotated[list[int], about("Number of a tag, and the age of its value in ms, where it has one.")] = []
    r: Annotated[
        list[int],
        about("Number of a group of tags, and for how many ms it was not read. -1: never; 0: it is again."),
    ] = []
    a: Annotated[
        list[int],
        about("Alarms: active, not acknowledged, urgent, and a number that grows with each new one."),
    ] = []
    gone: Annotated[str, about("Why there is no gateway.")] = ""


class _Tab:
    """One that looks."""

    def __init__(self, wanted: TabSubscription) -> None:
        self.wanted = wanted
        self.seen = 0  # the last change that it was told
        self.is_due = True  # there is something to say
        self.has_taken = True  # the message before
        self.stirred: Final = asyncio.Event()
        self.stirred.set()

    def stir(self) -> None:
        """Something is new to it."""
        self.is_due = True
        self.stirred.set()

    def hear(self, said: TabSubscription | Literal["seen"]) -> None:
        """Another view in the same tab, or that it has taken a message."""
        self.has_taken = True
        if isinstance(said, TabSubscription):
            self.wanted, self.seen, self.is_due = said, 0, True
        self.stirred.set()


class LiveTabs:
    """All tabs that look. What several of them want to know is encoded once."""

    def __init__(self, image: TagImage) -> None:
        self._image: Final = image
        self._tabs: Final[set[_Tab]] = set()
        self._known: dict[tuple[int, frozenset[int] | None], str] = {}
        self.alarms = AlarmTally(0, 0, 0, 0)
        self.count = 0
        self.gone = ""

    def tell(self) -> None:
        """Something changed, if only the time."""
        self._known.clear()
        for tab in self._tabs:
            tab.stir()

    async def serve(self, socket: WebSocket) -> None:
        """Until it is closed."""
        if self.count >= TABS_MAX:
            await socket.close(1013, f"{TABS_MAX} pages are open")
            return
        await socket.accept()
        self.count += 1
        try:
            await self._talk(socket)
        except (WebSocketDisconnect, RuntimeError):  # the latter where it went while it was written to
            pass
        finally:
            self.count -= 1

    async def _talk(self, socket: WebSocket) -> None:
        said = await _heard(socket)
        tab = _Tab(said if isinstance(said, TabSubscription) else TabSubscription(0))
        self._tabs.add(tab)
        both = {asyncio.ensure_future(self._tell(socket, tab)), asyncio.ensure_future(_hear(socket, tab))}
        try:
            done, _ = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
            for one in done:
                one.result()  # raises why it has ended
        finally:
            self._tabs.discard(tab)
            for one in both:
                one.cancel()
            await asyncio.gather(*both, return_exceptions=True)

    async def _tell(self, socket: WebSocket, tab: _Tab) -> None:
        """The newest values, as soon as it has taken those before."""
        while True:
            await tab.stirred.wait()
            tab.stirred.clear()
            if not (tab.is_due and tab.has_taken):
                continue
            wanted, seen = tab.wanted, tab.seen
            numbers = None if wanted.tags is None else frozenset(wanted.tags)
            if self._image.catalogue is not None and wanted.catalogue != self._image.catalogue.number:
                numbers = frozenset()
            tab.is_due, tab.has_taken, tab.seen = False, not wanted.confirms, self._image.change
            await socket.send_text(self._message(seen, numbers))

    def _message(self, seen: int, numbers: frozenset[int] | None) -> str:
        key = seen, numbers
        found = self._known.get(key)
        if found is None:
            found = self._known[key] = self._told(seen, numbers)
        return found

    def _told(self, seen: int, numbers: frozenset[int] | None) -> str:
        image = self._image
        number = 0 if image.catalogue is None else image.catalogue.number
        if not image.is_live:
            return msgspec.json.encode(
                TabUpdate(t=0, c=number, gone=self.gone or "it has not answered yet")
            ).decode()
        values, qualities, ages = image.since(seen, numbers)
        tally = self.alarms
        told = TabUpdate(
            t=image.now_ms,
            c=number,
            u=not image.is_synchronised,
            a=[tally.active, tally.unacknowledged, tally.urgent, tally.newest],
            v=values,
            q=qualities,
            s=ages,
            r=image.silences(seen, numbers),
        )
        return msgspec.json.encode(told).decode()


async def _hear(socket: WebSocket, tab: _Tab) -> None:
    while True:
        tab.hear(await _heard(socket))


async def _heard(socket: WebSocket) -> TabSubscription | Literal["seen"]:
    text = await socket.receive_text()
    try:
        said = msgspec.json.decode(text, type=TabSubscription | Literal["seen"])
    except (msgspec.MsgspecError, RecursionError) as error:
        await socket.close(1003, str(error)[:100])
        raise WebSocketDisconnect(1003) from error
    if isinstance(said, TabSubscription) and len(said.tags or ()) > NUMBERS_MAX:
        await socket.close(1009, f"expected {NUMBERS_MAX} tags at most")
        raise WebSocketDisconnect(1009)
    return said
