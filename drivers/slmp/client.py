"""The connection to a controller. It ends with any request that gets no valid response."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections import Counter
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from drivers.slmp.models import SlmpLink
from drivers.slmp.variable import Variable, with_bits
from drivers.slmp.wire import frames as wire
from drivers.slmp.wire.devices import DEVICES, STATUS_REGISTER, DeviceType, Series
from drivers.slmp.wire.end_codes import EndCodeError
from drivers.slmp.wire.frames import Batch
from gateway.kit import driver as kit

CONNECT_S: Final = 5.0
_MODE_NS: Final = 1_000_000_000  # how long the CPU's mode is cached
_HALTED: Final = {2: "STOP", 3: "PAUSE"}  # by the lowest four bits of the status register


@functools.lru_cache(maxsize=1024)  # scans repeat their requests
def _read_request(device: DeviceType, words: range, series: Series) -> bytes:
    return Batch.of_words(device, words).request(series)


def write_request(variable: Variable, series: Series, data: bytes, words: bytes = b"") -> bytes:
    """Return the request that writes a variable. For a part of a word, `words` are its current contents."""
    device, bits = variable.at.device, variable.bits(series)
    if device.point_bits == 1:
        values = wire.pack_bits(int.from_bytes(data, "little") & (1 << len(bits)) - 1, len(bits))
        return Batch(device, bits.start, len(bits), is_in_bits=True).request(series, values)
    if variable.is_part_of_word:
        data = with_bits(words, bits.start % 16, len(bits), data)
    return Batch.of_words(device, variable.words(series)).request(series, data)


class Client:
    """Sends one request at a time. Requests raise `EndCodeError` or `LinkError`."""

    _pump: kit.Pump

    def __init__(
        self,
        link: SlmpLink,
        clock: kit.Clock,
        *,
        counts: Counter[str] | None = None,
        line: kit.LineQueue | None = None,
        frames: kit.FrameLog | None = None,
    ) -> None:
        """A driver passes its counters, queue and frame log, which outlast the connection."""
        self.session: Final = wire.Session()
        self.series: Final = link.series
        self.mode_error = ""  # why the CPU does not report its mode
        self._link: Final = link
        self._clock: Final = clock
        self._timeout_s: Final = link.timeout_ns / 1e9
        self._counts: Final = Counter[str]() if counts is None else counts
        self._line: Final = line or kit.LineQueue("the connection", clock)
        self._frames: Final = frames or kit.FrameLog(wire.describe_frame)
        self._pending: asyncio.Future[wire.Response | None] | None = None
        self._reason = ""  # why the connection has ended
        self._mode = ""
        self._mode_due_ns: int | None = None

    @contextlib.asynccontextmanager
    async def connected(self, connection: kit.ClientConnection[Any] | None = None) -> AsyncIterator[Client]:
        """Connect and read the mode, since a port that is in use also accepts connections at first."""
        opener = kit.TcpOpener(self._link.host.host, self._link.host.port)
        traffic = None if connection is None else connection.traffic
        self._pump = await kit.open_once(opener, self, clock=self._clock, within_s=CONNECT_S, traffic=traffic)
        try:
            if traffic is not None:
                traffic.connects -= 1  # `connection` counts it too
            self._pump.as_device()
            await self._send_first_request()
            yield self
        finally:
            self._close("the gateway closed the connection")
            await kit.close_once(opener, self._pump)

    async def _send_first_request(self) -> None:
        try:
            await self.halted_mode()
        except kit.LinkError as error:
            if self._pump.close_cause.is_by_peer:
                raise kit.LinkError(f"{error}; check that no other client uses this port") from None
            raise kit.LinkError(f"{error}; check that the port is set to SLMP with binary code") from None

    async def wait_open(self, for_s: float) -> None:
        """Wait, but raise `LinkError` as soon as the connection ends."""
        await asyncio.wait([self._pump.lost], timeout=for_s)
        self._check_open()

    async def halted_mode(self) -> str:
        """Return STOP or PAUSE, or an empty string while the program runs or the mode is unknown."""
        if self._mode_due_ns is None or self._clock.monotonic_ns() >= self._mode_due_ns:
            try:
                status = await self.read(DEVICES["SD"], range(STATUS_REGISTER, STATUS_REGISTER + 1))
                self._mode, self.mode_error = _HALTED.get(status[0] & 0x0F, ""), ""
            except EndCodeError as error:  # a CPU that was halted stays so until it reports otherwise
                self.mode_error = str(error)
            self._mode_due_ns = self._clock.monotonic_ns() + _MODE_NS
        return self._mode

    async def model_name(self) -> str:
        """Return the CPU's model. The built-in port of a Q or L CPU rejects this request."""
        async with self._line:
            data = await self._request(wire.request(wire.READ_TYPE_NAME), wire.TYPE_NAME_BYTES)
        return data[:-2].decode("ascii", "replace").strip(" \0")

    async def read(self, device: DeviceType, words: range) -> bytes:
        """Read 16-bit words of a device's memory."""
        async with self._line:
            return await self._read(device, words)

    async def write(self, variable: Variable, data: bytes, sending: Callable[[], None]) -> None:
        """Write a variable with one request, and call `sending()` just before it."""
        async with self._line:  # also for the read, so that no other write of the gateway is undone
            words = b""
            if variable.is_part_of_word:
                words = await self._read(variable.at.device, variable.words(self.series))
            request = write_request(variable, self.series, data, words)
            self._check_open()
            sending()
            with kit.Attempt(self._timeout_s) as attempt:
                self._pump.start_attempt(attempt)
                await self._request(request, 0)
                attempt.mark_answered()

    async def _read(self, device: DeviceType, words: range) -> bytes:
        return await self._request(_read_request(device, words, self.series), 2 * len(words))

    async def _request(self, frame: bytes, response_bytes: int) -> bytes:
        self._check_open()
        self._counts["requests"] += 1
        self._frames.add(self._clock.monotonic_ns(), "sent", frame)
        loop = asyncio.get_running_loop()
        self._pending, timer = loop.create_future(), loop.call_later(self._timeout_s, self._on_timeout)
        self.session.send(frame, response_bytes)
        self._pump.flush()
        try:
            response = await self._pending
        except asyncio.CancelledError:
            self._close("a request was cancelled")
            raise
        finally:
            timer.cancel()
        if response is None:
            raise kit.LinkError(self._reason)
        if response.end_code:
            self._counts["errors"] += 1
            raise EndCodeError(response.end_code)
        return response.data

    def _check_open(self) -> None:
        if self._reason:
            raise kit.LinkError(self._reason)

    def _on_timeout(self) -> None:
        if self._pending is not None and not self._pending.done():
            self._counts["timeouts"] += 1
            self._close(f"timeout: no response within {self._timeout_s:g} s")

    def _close(self, reason: str) -> None:
        """End the connection, because a late response would be taken for that of the next request."""
        self._end(reason)
        self._pump.drop(self._reason)

    def _end(self, reason: str) -> None:
        self._reason = self._reason or reason
        if self._pending is not None and not self._pending.done():
            self._pending.set_result(None)

    def link_up(self) -> None:
        """Do nothing: SLMP has no handshake."""

    def link_events(self, events: list[wire.Response]) -> None:
        """Pass the response to its request."""
        (response,) = events
        self._frames.add(self._clock.monotonic_ns(), "received", response.frame)
        if self._pending is not None and not self._pending.done():
            self._pending.set_result(response)

    def link_down(self, reason: str) -> None:
        """Fail the request in progress, and all later ones."""
        self._end(reason)
