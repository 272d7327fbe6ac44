"""The driver of one text link."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Final

import msgspec

from drivers.text.lines import Line, LineSession
from drivers.text.link_plan import LinkPlan
from drivers.text.models import TextLink
from gateway.aio.endpoint import Endpoint, Opener, Reopen, pause
from gateway.aio.link_report import link_report
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.serial import SerialOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import CompiledLink, LinkReport
from gateway.core.errors import LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.core.ports import Sink
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.link_keys import backoff_of
from gateway.kit.messages.decoders import Decoders
from gateway.kit.messages.models import NEVER_NS
from gateway.kit.messages.payloads import DecodedPayload, PayloadError, results_of
from gateway.kit.messages.pushing_device import PushingDevice
from gateway.kit.messages.reader import MessageReader
from gateway.kit.messages.selection import UNMATCHED, WITHOUT_FIELDS

# Limit (Text driver): Lines of one link that wait in memory while the storage is full.
# Beyond: Further lines are dropped, counted and reported.
HELD_MAX: Final = 10_000
_DROPPED: Final = "lines dropped"
_POLLED_WARNING_NS: Final = 60 * 10**9  # later responses replace a dropped one, so its warning ends early
_TICK_S: Final = 0.25
_DECODED_AT_ONCE: Final = 200
_REOPEN_CHECK_S: Final = 0.01
_RETRY_TIMEOUTS: Final = 5  # a silent device leaves the link to the others for this many timeouts


def make_opener(link: TextLink, clock: Clock) -> Opener:
    """Return the opener of the link's port or connection."""
    if link.host is not None:
        return TcpOpener(link.host.host, link.host.port)
    return SerialOpener(str(link.port), link.serial, clock=clock, marks_errors=True)


def _mark_uncertain(batches: list[Batch], reason: q.Quality) -> None:
    for batch in batches:
        batch.quality = tuple(q.worst(own, q.UNCERTAIN | reason) for own in batch.quality_column())


class TextDriver:
    """Passes lines to the message model, and sends the devices' requests. It is an `AdaptingDriver`."""

    frames: Final = None

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        link, name = parts.model, parts.link.name
        self.last_lines: Final[dict[str, bytes]] = {}  # by device, for `gateway explain`
        self._parts = parts
        self._sink: Final = sink
        self._clock: Final = clock
        self._session: Final = LineSession(link, self._on_lines, self._on_closed)
        self._endpoint: Final = Endpoint(
            name, make_opener(link, clock), clock=clock, backoff=backoff_of(link.reconnect)
        )
        self._ignored: Final = IgnoredInput(name, clock)
        self._devices: dict[str, PushingDevice] = {}
        self._due_ns: dict[str, int] = {}  # by device: when its next request is due
        self._adapted: Final = asyncio.Event()
        self._request_ended: Final = asyncio.Event()  # by a response, or because it must be repeated
        self._is_repeat = self._must_repeat = False  # both describe the last request
        self._has_response = False  # a line has followed a request on this connection
        self._was_close_expected = False  # of the last connection
        self._asked, self._request = "", b""  # the device whose response is awaited, and its request
        self._doubted: Final[set[str]] = set()  # devices that may misread the response to a replaced request
        self._echo: list[bytes] = []  # the lines of the last request that have not come back
        self._invalid_at_ns: Final[dict[str, int]] = {}  # by device; set after an unreadable line
        # Lines and disconnections, with their times. They wait undecoded, because a reload replaces layouts.
        self._held: Final[deque[tuple[Line | str, dict[str, int]]]] = deque()
        self._decoders: Final = Decoders()
        self._has_undecoded: Final = asyncio.Event()
        self._lost_reason = ""
        self._requests = self._timeouts = self._points_read = self._dropped_ns = 0
        self.adapt(parts)

    def adapt(self, parts: CompiledLink | LinkPlan) -> None:
        """Switch to the devices of `parts` on the same connection. Unchanged devices keep their state."""
        assert isinstance(parts, LinkPlan)
        before, now_ns = self._parts, self._clock.monotonic_ns()
        kept = {layout.device for layout in {*before.layouts} & {*parts.layouts}} & self._devices.keys()
        for name in self._devices.keys() - kept:
            self._invalid_at_ns.pop(name, None)
            self.last_lines.pop(name, None)
        known, self._devices, self._parts = self._devices, {}, parts
        for layout in parts.layouts:
            if (name := layout.device) not in kept:
                reader = MessageReader(
                    parts.devices[name], layout, now_ns=now_ns, timestamps=parts.model.timestamps,
                    payload_format=parts.selectors[name].format,
                )  # fmt: skip
                device = PushingDevice(name, [reader], noun="line")
                if name in known and (tags := parts.kept_tags.get(name)):
                    device.adopt(known[name], tags)
                known[name] = device
            self._devices[name] = known[name]
            known[name].set_default_stale_after(parts.stale_after_ns(name))
        self._due_ns = {
            name: self._due_ns[name] if name in kept and before.requests[name] == request else now_ns
            for name, request in parts.requests.items()
        }
        if self._asked and all(request != self._request for request, _ in parts.requests.values()):
            self._doubted.update(self._devices.keys() - kept)
        if self._lost_reason and not self._session.is_ready:
            self._on_lost(self._lost_reason)
        self._session.is_polled = parts.is_polled
        self._adapted.set()

    async def run(self) -> None:
        """Read lines until cancelled."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._endpoint.keep_connected(self._session, unreachable=self._on_lost))
                tasks.create_task(self._poll())
                tasks.create_task(self._decode_held())
                while True:
                    await asyncio.sleep(_TICK_S)
                    self._tick()
        finally:
            self._decoders.close()
            self._release(is_stopping=True)
            if count := sum(isinstance(event, Line) for event, _ in self._held):
                self._ignored.add("lines not stored", "the link stopped before a decoder had them", count)
                for device in self._devices.values():
                    self._store(device.mark_bad(q.BAD | q.INVALID, **self._held[0][1]))
            self._held.clear()

    def _tick(self) -> None:
        if self._parts.is_polled and self._clock.monotonic_ns() - self._dropped_ns > _POLLED_WARNING_NS:
            self._ignored.clear_warning(_DROPPED)
        for name, device in self._devices.items():
            if self._session.is_ready and name not in self._parts.requests:
                device.note_connected()
        if self._release():
            now, batches = self._now(), list[Batch]()
            for name, device in self._devices.items():
                if self._invalid_at_ns.get(name, NEVER_NS) <= now["now_ns"]:
                    del self._invalid_at_ns[name]
                    batches += device.mark_bad(q.BAD | q.INVALID, **now)
                batches += device.expire(**now)
            self._store(batches)

    async def _poll(self) -> None:
        while True:
            name = min(self._due_ns, key=self._due_ns.__getitem__, default=None)
            if self._was_close_expected and not self._session.is_ready:
                await asyncio.sleep(_REOPEN_CHECK_S)
            elif name is None or not (self._session.is_ready and self._release()):
                await asyncio.sleep(_TICK_S)
            elif (wait_ns := self._wait_ns(name)) > 0:
                await pause(wait_ns / 1e9, unless=self._adapted)
            else:
                await self._ask(name)

    def _wait_ns(self, name: str) -> int:
        return max(self._due_ns[name], self._session.next_request_ns) - self._clock.monotonic_ns()

    async def _ask(self, name: str) -> None:
        """Send a device's request, and wait for the response, also across a reload."""
        device, timeout_ns = self._devices[name], self._parts.model.timeout_ns
        self._asked, (self._request, every_ns) = name, self._parts.requests[name]
        due_ns, self._due_ns[name] = self._due_ns[name], self._clock.monotonic_ns() + every_ns
        self._is_repeat, self._must_repeat = self._must_repeat, False
        self._requests += 1
        self._echo = self._session.echo_of(self._request)
        self._session.send_request(self._request)
        self._endpoint.flush()
        await pause(timeout_ns / 1e9, unless=self._request_ended)
        while not self._release():  # noqa: ASYNC110 - no event; the response may be among the held lines
            await asyncio.sleep(_TICK_S)
        self._asked, rest_ns = "", 0
        self._doubted.clear()
        if self._devices.get(name) is not device:
            return
        if self._must_repeat:
            self._due_ns[name] = due_ns
            return
        if not self._request_ended.is_set():
            rest_ns = _RETRY_TIMEOUTS * timeout_ns if len(self._parts.requests) > 1 else 0
            if self._session.is_ready or self._was_close_expected:
                self._timeouts += 1
                reason = f"no readable response to `request` within {timeout_ns / 1e9:g} s"
                self._store(device.lose(reason, **self._now()))
        elif not every_ns:
            rest_ns = self._sink.pause_ns()
        self._due_ns[name] = max(self._due_ns[name], self._clock.monotonic_ns() + rest_ns)

    def _on_lines(self, lines: list[Line]) -> None:
        for line in lines:
            if line.data in self._echo:
                self._echo.remove(line.data)
                self._ignored.add_expected("echoes of requests")
            elif line.fault or len(self._held) >= HELD_MAX:
                self._drop(line, line.fault or self._obstacle())
            else:
                self._has_response |= bool(self._asked)
                self._held.append((line, self._now()))
                self._release()

    def _on_closed(self, reason: str) -> None:
        if self._endpoint.close_cause is not CloseCause.STOPPING and not self._reopen():
            self._on_lost(reason)
        self._has_response = False

    def _reopen(self) -> bool:
        """Reconnect at once if a responding device has closed the connection. Return False for a loss.

        Only polled devices miss nothing meanwhile. A request that crossed the close is repeated once.
        """
        if not (self._parts.is_polled and self._parts.model.host and self._endpoint.close_cause.is_by_peer):
            return False
        is_unanswered = bool(self._asked) and not self._request_ended.is_set() and not self._held
        has_failed_twice = is_unanswered and self._is_repeat
        if not self._has_response and (has_failed_twice or not self._was_close_expected):
            return False
        if not self._endpoint.reopen(Reopen.AT_ONCE, made_progress=self._has_response):
            return False
        self._lost_reason, self._was_close_expected = "", True
        if is_unanswered and not self._is_repeat:
            self._must_repeat = True
            self._request_ended.set()
        return True

    def _on_lost(self, reason: str) -> None:
        self._lost_reason, self._was_close_expected = reason, False
        for device in self._devices.values():
            device.lost_reason = reason
        if not self._held or isinstance(self._held[-1][0], Line):
            self._held.append((reason, self._now()))
        self._release()

    def _release(self, *, is_stopping: bool = False) -> bool:
        """Store the held lines and disconnections. Return whether more can be stored at once."""
        while is_stopping or not self._sink.is_blocked():
            if not self._held:
                return True
            if self._parts.decoders and self._missing_decoder(self._held[0][0]):
                self._has_undecoded.set()
                break
            event, now = self._held.popleft()
            if isinstance(event, str):
                self._invalid_at_ns.clear()
                self._store(
                    [batch for device in self._devices.values() for batch in device.lose(event, **now)]
                )
            elif fault := self._read(event, now):
                self._drop(event, fault)
        return False

    def _obstacle(self) -> str:
        return "the storage was full" if self._sink.is_blocked() else "lines were waiting for a decoder"

    def _missing_decoder(self, event: Line | str) -> str | None:
        if isinstance(event, str):
            return None
        return next((name for name in self._parts.decoders if name not in results_of(event.data)), None)

    async def _decode_held(self) -> None:
        """Add the results of decoders to the first held lines, which stay in place meanwhile."""
        while True:
            await self._has_undecoded.wait()
            self._has_undecoded.clear()
            if not self._held or (name := self._missing_decoder(self._held[0][0])) is None:
                continue
            first = enumerate(islice(self._held, _DECODED_AT_ONCE))
            entries = [(row, line, now) for row, (line, now) in first if isinstance(line, Line)]
            try:
                results = await self._decoders.decode_first(name, [line.data for _, line, _ in entries])
            except LinkError as error:  # no sender keeps the lines, and the tags must become bad
                results = [DecodedPayload.of(line.data, name, str(error)) for _, line, _ in entries]
            for (row, line, now), data in zip(entries, results, strict=False):
                if row < len(self._held) and self._held[row][0] is line:  # a reload may have released it
                    self._held[row] = line._replace(data=data), now
            self._release()

    def _drop(self, line: Line, fault: str) -> None:
        self._dropped_ns = self._clock.monotonic_ns()
        self._ignored.add(_DROPPED, f"dropped the line {repr(line.data[:40])[1:]}: {fault}")

    def _read(self, line: Line, now: dict[str, int]) -> str:
        """Store the values of a line. Return the reason if no device can decode it."""
        errors, batches, is_selected = [], list[Batch](), False
        for router in self._parts.routers.values():
            try:
                records = router.route(line.data, lambda name: self._devices[name].note_missing_records())
            except PayloadError as error:
                errors.append(str(error))
                continue
            for record, names, is_listed in records:
                for name in names:
                    is_selected, self.last_lines[name] = True, line.data
                    if name == self._asked:
                        self._request_ended.set()
                    self._invalid_at_ns.pop(name, None)
                    batches += self._devices[name].read(record, is_listed=is_listed, **now)
        if errors and len(errors) == len(self._parts.routers):
            due_ns = now["now_ns"] + self._parts.model.timeout_ns
            for name in self._devices.keys() - self._parts.requests:  # it may have replaced their values
                self._invalid_at_ns.setdefault(name, due_ns)
            return errors[0]
        is_json = list(self._parts.routers) == ["json"] and line.data.startswith((b"{", b"["))
        if line.may_be_cut and not is_json:  # the end of a JSON object is not valid by itself
            self._ignored.add_expected("lines whose start may be missing")
            _mark_uncertain(batches, q.PARTIAL)
        elif not batches:
            self._ignored.add_expected(WITHOUT_FIELDS if is_selected else UNMATCHED)
        _mark_uncertain([batch for batch in batches if batch.layout.device in self._doubted], q.CONFIG_FAULT)
        self._points_read += sum(len(batch.values) for batch in batches)
        self._store(batches)
        return ""

    def _store(self, batches: list[Batch]) -> None:
        if batches:
            self._sink.put_all(batches)

    def _now(self) -> dict[str, int]:
        return {"wall_ns": self._clock.wall_ns(), "now_ns": self._clock.monotonic_ns()}

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's status."""
        self._ignored.follow("bytes between lines", "", total=self._session.skipped_bytes)
        wire = WireCounts(requests=self._requests, timeouts=self._timeouts)
        report = link_report(self._endpoint, wire, self._devices.values(), points_read=self._points_read)
        return self._ignored.apply_to(msgspec.structs.replace(report, is_passive=not self._parts.requests))

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of the send buffer."""
        return self._endpoint.levels()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        return self._devices[device].lost_reason if device in self._devices else ""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        """Reject a command. The configuration allows no writable tag."""
        return command.result(Outcome.REJECTED, "the text driver only reads")
