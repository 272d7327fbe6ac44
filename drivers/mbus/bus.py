"""The master of one bus. It only initialises, selects and reads meters, and never changes one."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from drivers.mbus.models import MbusLink
from drivers.mbus.readout import Readout
from drivers.mbus.wire import frames
from drivers.mbus.wire.telegram import Telegram, TelegramError, parse_telegram
from gateway.kit import driver as kit
from gateway.kit.driver import quality

ATTEMPTS: Final = 3  # EN 13757-2
# Limit (M-Bus): Telegrams in one readout of a meter.
# Beyond: Tags of later records are bad.
TELEGRAMS_MAX: Final = 32
_RECEIVED_MAX: Final = 2 * frames.FRAME_BYTES_MAX
_RESPONSE_CHARACTERS: Final = 30  # a meter starts its response within 330 bit times and 50 ms
_PAUSE_CHARACTERS: Final = 3  # before a request, so that the last meter listens again
_OPEN_S: Final = 5.0


def make_opener(link: MbusLink, clock: kit.Clock) -> kit.TcpOpener | kit.SerialOpener:
    """Return the opener of the link's port or connection."""
    if link.host is not None:
        return kit.TcpOpener(link.host.host, link.host.port)
    return kit.SerialOpener(str(link.port), link.serial, clock=clock)


def _describe_frame(direction: str, data: bytes, meaning: str) -> tuple[str, str]:  # noqa: ARG001 - a formatter
    return data.hex(" "), meaning


class Bus:
    """Exchanges frames, for one caller at a time. It is both the owner and the session of a connection."""

    def __init__(self, link: MbusLink, clock: kit.Clock, on_open: Callable[[], None] = lambda: None) -> None:
        self.session: Final = self
        self.frames: Final = kit.FrameLog(_describe_frame)
        self.counts: Final[Counter[str]] = Counter()  # by the fields of `WireCounts`
        self.flush: Callable[[], None] = lambda: None  # of the connection
        self.opened: Final = asyncio.Event()
        self._clock: Final = clock
        self._on_open: Final = on_open
        self._timeout_s: Final = link.timeout_ns / 1e9
        self._character_s: Final = link.serial.character_ns / 1e9
        self._changed: Final = asyncio.Event()
        self._outgoing: list[bytes] = []
        self._received = b""
        self._closed_reason = "the link is not open yet"

    async def read_meter(self, number: str, address: int | None) -> Readout:
        """Read all telegrams of a meter. Raises `LinkError`, or `TelegramError` if the meter responds."""
        for _ in range(ATTEMPTS):
            if await self.call(number, address):
                break
        else:
            target = f"meter {number}" if address is None else f"address {address}"
            raise kit.LinkError(f"no response from {target}: check the wiring, the address and the baud rate")
        return await self.read_called(number, address)

    async def call(self, number: str, address: int | None) -> bool:
        """Initialise a meter, or select those with a number. Return whether anything responds."""
        if address is None:
            return bool(await self._exchange(frames.selection(number), f"select {number}"))
        return bool(
            await self._exchange(frames.short_frame(frames.SND_NKE, address), f"SND_NKE to {address}")
        )

    async def read_called(self, number: str, address: int | None) -> Readout:
        """Like `read_meter`, after `call`. With an empty `number`, any meter may respond."""
        telegrams, gap = [await self.request(number, address)], ""
        contents = [_content(telegrams[0])]
        # Some meters always announce more, and start again.
        while telegrams[-1].has_more and contents[-1] not in contents[:-1]:
            if len(telegrams) == TELEGRAMS_MAX:
                gap = f"the meter has more than {TELEGRAMS_MAX} telegrams"
                break
            try:
                telegrams.append(await self.request(telegrams[0].secondary, address, len(telegrams)))
            except (kit.LinkError, TelegramError) as error:
                gap = f"telegram {len(telegrams) + 1}: {error}"
                break
            contents.append(_content(telegrams[-1]))
        if address is None and telegrams[0].has_more and self.opened.is_set():  # restarts their sequence
            await self._exchange(frames.short_frame(frames.SND_NKE, frames.SELECTED), "deselect")
        return Readout(telegrams, gap)

    async def request(self, number: str, address: int | None, index: int = 0) -> Telegram:
        """Request the telegram with this index, which must follow the last one or `call`."""
        target = frames.SELECTED if address is None else address
        request = frames.short_frame(frames.REQ_UD2 | (0 if index % 2 else frames.FCB), target)
        error: kit.GatewayError = kit.LinkError("the meter acknowledges, but sends no data")
        for _ in range(ATTEMPTS):
            received = await self._exchange(request, f"REQ_UD2 to {target}", expects_data=True)
            if body := frames.find_response(received):
                telegram = parse_telegram(body)
                if all(
                    digit in {"F", actual} for digit, actual in zip(number, telegram.secondary, strict=False)
                ):
                    return telegram
                self.counts["mismatched"] += 1  # it may be the late response of the meter before
                error = TelegramError(
                    f"found meter {telegram.secondary[: len(number)]}, expected {number}: if the meter was "
                    "replaced, give the device its new number",
                    quality.BAD | quality.CONFIG_FAULT,
                )
            elif received:
                self.counts["check_errors"] += 1
                error = kit.LinkError(
                    "the response is garbled: several meters have this address, or the bus is noisy"
                )
        raise error

    async def _exchange(self, request: bytes, meaning: str, *, expects_data: bool = False) -> bytes:
        """Send a request. Return what arrives until a response is complete or the bus is silent."""
        await asyncio.sleep(_PAUSE_CHARACTERS * self._character_s)
        try:
            async with asyncio.timeout(self._timeout_s):
                await self.opened.wait()  # converters close idle connections
        except TimeoutError:
            raise kit.LinkError(self._closed_reason) from None
        self._received, self._outgoing, received = b"", [request], b""
        self.counts["requests"] += 1
        self.frames.add(self._clock.monotonic_ns(), "sent", request, meaning)
        self.flush()
        loop = asyncio.get_running_loop()
        silence_s = self._timeout_s + 0.05 + (len(request) + _RESPONSE_CHARACTERS) * self._character_s
        end = loop.time() + silence_s + _RECEIVED_MAX * self._character_s
        try:
            while not (frames.find_response(received) if expects_data else received == frames.ACK):
                self._changed.clear()
                async with asyncio.timeout_at(min(end, loop.time() + silence_s)):
                    await self._changed.wait()
                received = self._received.removeprefix(request)  # some converters echo
        except TimeoutError:
            self.counts["timeouts"] += not received
        finally:
            self._outgoing = []
        if received:
            self.frames.add(self._clock.monotonic_ns(), "received", received, f"response to {meaning}")
        return received

    # The owner and the session

    def link_up(self) -> None:
        """Let requests pass."""
        self.opened.set()
        self._on_open()

    def link_down(self, reason: str) -> None:
        """Let requests wait."""
        self.opened.clear()
        self._closed_reason = reason

    def link_events(self, events: list[Any]) -> None:
        """Do nothing: there are no events."""

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[Any]:  # noqa: ARG002
        """Keep the bytes for the request in progress."""
        self._received = (self._received + data)[:_RECEIVED_MAX]
        self._changed.set()
        return []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002
        """Return the request in progress, once."""
        outgoing, self._outgoing = self._outgoing, []
        return outgoing

    def lost(self, now_ns: int) -> list[Any]:  # noqa: ARG002
        """Return no events."""
        return []

    on_deadline = lost

    def deadline_ns(self) -> None:
        """Return None: a request has its own timeout."""


def _content(telegram: Telegram) -> object:
    return [record.name for record in telegram.records] or telegram.vendor_data


@contextlib.asynccontextmanager
async def open_bus(link: MbusLink, clock: kit.Clock) -> AsyncIterator[Bus]:
    """Open a connection of its own for a tool. Raises `LinkError`."""
    bus, opener, pump = Bus(link, clock), make_opener(link, clock), None
    try:
        pump = await kit.open_once(opener, bus, clock=clock, within_s=_OPEN_S)
        bus.flush = pump.flush
        yield bus
    finally:
        await kit.close_once(opener, pump)
