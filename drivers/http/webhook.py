"""The driver of a link with `listen`: receives webhooks, and responds once their values are on disk."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hmac
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

import msgspec

from drivers.http.compression import decompress
from drivers.http.link_plan import LinkPlan
from drivers.http.lost_responses import LostResponses
from drivers.http.models import webhook_path
from drivers.http.read_only import ReadOnlyDriver
from drivers.http.retries import Attempt, Retries
from drivers.http.server_connection import Response, ServerConnection
from drivers.http.unsaved_requests import UnsavedRequests
from gateway.aio.http.server_session import RequestHead
from gateway.aio.link_report import link_report
from gateway.aio.server.listener import EvictionPolicy, Limits, Listener, Medium
from gateway.aio.transport.pump import Traffic
from gateway.config.parsing.scalars import clip
from gateway.core.bounded import QueueLevel
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.contracts.resume import RequestPositions, ResumePositions
from gateway.core.driver import CompiledLink, LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.core.ports import Receipt, Sink
from gateway.core.timing.token_bucket import TokenBucket
from gateway.kit.browsing import raise_first
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.messages.decoders import Decoders
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.messages.pushing_device import PushingDevice
from gateway.kit.messages.redeliveries import mark_possible_repeats
from gateway.kit.messages.selection import TooLargeError

# Limit (HTTP driver): Time that a webhook request waits for its values to reach the disk.
# Beyond: Status 503, with Retry-After. The values may be stored twice, the second time with a mark.
COMMIT_TIMEOUT_S: Final = 20.0
_IDLE_NS: Final = 300 * NS_PER_S
_WARNING_NS: Final = 300 * NS_PER_S  # how long the status shows a rejected request
_LATE_NS: Final = NS_PER_S // 2  # a sender that closes sooner has not waited for a response
_STALL_NS: Final = NS_PER_S // 5
_RECORDS_PER_SLICE: Final = 200  # records between two iterations of the event loop
_LOSING_STATUSES: Final = frozenset({400, 404, 405, 413})  # a retry cannot deliver these values
_BLOCKED: Final = "the gateway's storage is full or not writable"
_RELOADED: Final = "a reload changed or removed the device during the request"
_EXTRA_FIELDS: Final = {
    401: [("WWW-Authenticate", 'Basic realm="webhook", Bearer')],
    405: [("Allow", "POST, PUT")],
    429: [("Retry-After", "1")],
    503: [("Retry-After", "5")],
}
_log = logging.getLogger("gateway.link")


def presented_tokens(head: RequestHead) -> Iterator[str]:
    """Yield what a request presents as a bearer token, Basic password, X-Api-Key or `token` parameter."""
    headers = head.headers
    scheme, _, value = headers.get("authorization", "").partition(" ")
    if scheme.lower() == "basic":
        with contextlib.suppress(ValueError):  # not Base64, so not the token
            yield base64.b64decode(value).decode("latin-1").partition(":")[2]
    else:
        yield (value or scheme).strip()
    yield headers.get("x-api-key", "")
    for parameter in head.target.partition("?")[2].split("&"):
        if parameter.startswith("token="):
            yield unquote(parameter.removeprefix("token="))


class Webhook(ReadOnlyDriver):
    """The `LinkDriver` for webhooks, and the `Handler` of its connections."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        super().__init__()
        model, tls = parts.model, parts.credentials.tls
        assert model.listen is not None
        raise_first(parts.credentials.problems)  # never listen without the token or TLS
        self.body_bytes_max: Final = model.message_bytes_max
        self.traffic: Final = Traffic()  # counts bodies, without headers
        self._parts = parts
        self._sink: Final = sink
        self._clock: Final = clock
        self._token: Final = parts.credentials.secrets.get("token_file", "").strip().encode()
        self._devices: dict[str, PushingDevice] = {}
        self._paths: dict[str, str | None] = {}  # each with its decoder
        self._decoders: Final = Decoders()
        self._bucket: Final = TokenBucket(per_s=model.max_rate, capacity=model.max_rate)
        self._counts: Final = Counter[str]()
        self._receipts: dict[int, Receipt] = {}  # those of all requests that may be uncommitted, by identity
        self._retries: Final = Retries(clock.wall_ns())
        self._positions: RequestPositions | None = None
        self._unsaved: UnsavedRequests | None = None
        self._knows_earlier_requests: Final = asyncio.Event()
        self._ignored: Final = IgnoredInput(parts.link.name, clock)
        self._rejections: Final = Counter[str]()
        self._warning = "", 0  # the text, and the monotonic time until which it is shown
        self._stalled_ns = -NS_PER_S  # the end of the last stall, during which requests waited unread
        self._tasks = asyncio.TaskGroup()
        self._lost: Final = LostResponses(model.connections_max)
        self._listener: Final = Listener(
            parts.link.name, model.listen.host, model.listen.port, clock=clock,
            accept=lambda connection: ServerConnection(
                connection, self, tasks=self._tasks, clock=clock, lost=self._lost
            ),
            over=Medium.TCP if tls is None else Medium.TLS, tls=tls,
            limits=Limits(
                connections_max=model.connections_max, full=EvictionPolicy.DROP_IDLE, idle_ns=_IDLE_NS,
                allow=tuple(model.allow),
            ),
        )  # fmt: skip
        self.adapt(parts)

    def adapt(self, parts: CompiledLink | LinkPlan) -> None:
        """Switch to the devices of `parts`. Devices with an unchanged plan keep their state."""
        assert isinstance(parts, LinkPlan)
        plans, now_ns = self._parts.devices, self._clock.monotonic_ns()
        kept = {
            name: device for name, device in self._devices.items() if parts.devices.get(name) is plans[name]
        }
        if not kept.keys() == self._devices.keys() == parts.devices.keys():
            self._retries.forget_progress()
        known = self._devices
        self._devices = {
            name: kept.get(name)
            or PushingDevice(
                name, [parts.create_reader(layout, now_ns) for layout in plan.layouts], noun="request"
            )
            for name, plan in parts.devices.items()
        }
        for name, tags in parts.kept_tags.items():
            if tags and name in known:
                self._devices[name].adopt(known[name], tags)
        self._parts = parts
        self._paths = {plan.target: plan.selector.decoder for plan in parts.devices.values()}
        self._paths |= {plan.target: plan.selector.decoder for plan in parts.devices.values() if plan.layouts}
        for path in self.bodies.keys() - self._paths:
            del self.bodies[path]

    def use_positions(self, positions: ResumePositions) -> None:
        """Set the link's resume positions. Implements `ResumingDriver`."""
        assert isinstance(positions, RequestPositions)
        self._positions = positions
        positions.withhold_while(lambda: self._unsaved is not None and self._unsaved.lacks_marks())
        self._retries.restore(positions)

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory."""
        self._unsaved = UnsavedRequests(self._parts.link.name, state)

    async def run(self) -> None:
        """Serve, and mark stale tags, until cancelled."""
        self._tasks = asyncio.TaskGroup()
        try:
            async with self._tasks:
                self._tasks.create_task(self._listener.serve())
                self._tasks.create_task(self._lost.run())
                if self._unsaved is not None:
                    self._retries.doubt(await self._unsaved.load())
                    self._tasks.create_task(self._unsaved.run(self._sink.is_blocked))
                self._knows_earlier_requests.set()
                await self._mark_stale_tags()
        finally:
            self._decoders.close()
            self._retries.save()

    async def _mark_stale_tags(self) -> None:
        while True:
            due_ns = self._clock.monotonic_ns() + NS_PER_S
            await asyncio.sleep(1)
            if (now_ns := self._clock.monotonic_ns()) > due_ns + _STALL_NS:
                self._stalled_ns = now_ns
            if not self._sink.is_blocked():
                wall_ns = self._clock.wall_ns()
                for device in self._devices.values():
                    for batch in device.expire(wall_ns=wall_ns, now_ns=now_ns):
                        self._sink.put(batch)

    # Status

    @property
    def state(self) -> LinkState:
        """Up while the gateway listens."""
        if self._listener.bound is not None:
            return LinkState.UP
        return LinkState.DOWN if self._listener.last_error else LinkState.CONNECTING

    @property
    def address(self) -> str:
        """The listening address."""
        return self._listener.address

    @property
    def reason_down(self) -> str:
        """Why the gateway does not listen."""
        return self._listener.last_error or "not listening yet"

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - a silent sender only becomes stale
        """Return why no sender can reach the gateway, or an empty string."""
        return self.reason_down if self.state is LinkState.DOWN else ""

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's current status."""
        counts, rejections = self._counts, self._rejections
        wire = WireCounts(
            requests=counts["accepted"] + rejections.total(), errors=rejections.total(),
            refusals=dict(rejections),
        )  # fmt: skip
        self.traffic.connects = self._listener.accepted
        report = msgspec.structs.replace(
            link_report(self, wire, self._devices.values(), points_read=counts["values"]),
            warning=self._warning[0] if now_ns < self._warning[1] else "",
            counters={"records stored": counts["stored"], "records ignored": counts["ignored"]},
            listener=self._listener.load(),
            is_passive=True,
        )
        return self._ignored.apply_to(report)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of connections and its limit."""
        return self._listener.levels()

    # Handler

    def check(self, head: RequestHead, peer: str) -> Response | None:
        """Return the response that rejects a request before its body is read, or None."""
        tokens = (token.encode() for token in presented_tokens(head))
        if self._token and not any(hmac.compare_digest(token, self._token) for token in tokens):
            return self.reject(401, "found no valid token, expected `Authorization: Bearer TOKEN`", peer)
        if head.method not in {"POST", "PUT"}:
            return self.reject(405, f"found the method {clip(head.method)}, expected POST or PUT", peer)
        if (path := webhook_path(head.target)) not in self._paths:
            if path in self._parts.disabled_targets:
                return self.reject(403, f"the device at {clip(path)!r} is disabled", peer)
            return self.reject(404, f"found the path {clip(path)!r}, expected the `path` of a device", peer)
        if self._bucket.refill(self._clock.monotonic_ns()) < 1:
            expected = f"at most {self._parts.model.max_rate} per second (`max_rate`)"
            return self.reject(429, f"found too many requests, expected {expected}", peer)
        self._bucket.spend(1)
        return None

    def reject(self, status: int, reason: str, peer: str) -> Response:
        """Count and log a rejection, and return its response."""
        self._rejections[f"{status} {HTTPStatus(status).phrase}"] += 1
        warning = f"rejected a request from {peer}: {reason}"
        if status in _LOSING_STATUSES:
            self._ignored.add("requests rejected", warning)
        else:
            self._warning = warning, self._clock.monotonic_ns() + _WARNING_NS
        if self._listener.is_log_due(peer, status):
            facts = {"link": self._parts.link.name, "peer": peer, "status": status, "reason": reason}
            _log.warning("webhook request rejected (logged once per peer)", extra=facts)
        return Response(status, {"error": reason}, _EXTRA_FIELDS.get(status, ()))

    async def handle(
        self, head: RequestHead, body: bytes, peer: str, has_closed: Callable[[], bool]
    ) -> Response:
        """Store the values of a request. Status 200 means that they are on disk."""
        began_ns = self._clock.monotonic_ns()
        await self._knows_earlier_requests.wait()
        if self._counts["in progress"] >= self._parts.model.connections_max:
            # their senders have disconnected
            return self.reject(503, "too many requests are waiting for the disk", peer)
        path = webhook_path(head.target)
        if path not in self._paths:  # it was removed while the body arrived
            return self.reject(503, _RELOADED, peer)
        self.traffic.bytes_received += len(body)
        self._counts["in progress"] += 1
        try:
            decoder = self._paths[path]
            body = decompress(body, head.headers, self.body_bytes_max)
            body = await self._decoders.decode(decoder, body, path)
            if self._paths.get(path, "") != decoder:
                return self.reject(503, _RELOADED, peer)
            self.bodies[path] = body, self._clock.monotonic_ns()
            router = self._parts.routers.get(path)  # None if the path's devices have no tags yet
            key = head.headers.get("idempotency-key", "")
            attempt = self._retries.attempt(path, key, body)
            records = (
                [(None, (), False)] if router is None else router.route(body, self._note_missing_records)
            )
            response = await self._store(records, attempt, peer)
            has_timed_out = not key and has_closed() and self._is_late(began_ns)
            self._retries.end(attempt, is_answered=response.status == HTTPStatus.OK and not has_timed_out)
            on_lost = None if key else partial(self._retries.end, attempt, is_answered=False)
            return response._replace(on_lost=on_lost)
        except PayloadError as error:
            return self.reject(413 if isinstance(error, TooLargeError) else 400, f"{path}: {error}", peer)
        except LinkError as error:  # the decoder cannot be called
            return self.reject(503, str(error), peer)
        finally:
            self._counts["in progress"] -= 1

    def _is_late(self, began_ns: int) -> bool:
        """Return whether a request may have waited for so long that its sender has given up."""
        return began_ns < max(self._stalled_ns + NS_PER_S, self._clock.monotonic_ns() - _LATE_NS)

    def _note_missing_records(self, name: str) -> None:
        self._devices[name].note_missing_records()

    async def _store(
        self, records: Iterable[tuple[Any, Sequence[str], bool]], attempt: Attempt, peer: str
    ) -> Response:
        progress, readings, number = attempt.progress, 0, 0
        devices = self._devices  # a reload can replace them between two slices
        for number, (record, names, is_listed) in enumerate(records, 1):
            taken = self._counts["values"]
            for name in names:
                if self._devices.get(name) is not devices[name]:
                    return self.reject(503, _RELOADED, peer)
                if (readings := readings + 1) > progress.readings:
                    if not self._put(devices[name], record, attempt, is_listed=is_listed):
                        return self.reject(503, _BLOCKED, peer)
                    progress.readings = readings
            progress.stored_records += self._counts["values"] > taken
            if number % _RECORDS_PER_SLICE == 0:
                await asyncio.sleep(0)
        # Wait for earlier requests too: a retry may be within the deadband of its uncommitted first attempt.
        self._receipts = {key: item for key, item in self._receipts.items() if not item.is_committed()}
        committed = asyncio.Event()
        CommitAcknowledger[None](lambda _: committed.set()).enter(None, self._receipts.values())
        if not committed.is_set():
            self._sink.commit_soon()
            try:
                async with asyncio.timeout(COMMIT_TIMEOUT_S):
                    await committed.wait()
            except TimeoutError:
                return self.reject(503, f"the values did not reach the disk in {COMMIT_TIMEOUT_S:g} s", peer)
        counts = {"stored": progress.stored_records, "ignored": number - progress.stored_records}
        self._counts.update(counts, accepted=1)
        return Response(200, counts)

    def _put(self, device: PushingDevice, record: Any, attempt: Attempt, *, is_listed: bool) -> bool:
        """Put a record's values into the sink. Return False if storage is blocked."""
        if self._sink.is_blocked():
            return False
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        batches = device.read(record, is_listed=is_listed, wall_ns=wall_ns, now_ns=now_ns)
        attempt.mark(batches)
        if self._positions and self._positions.has_disk_failed():
            mark_possible_repeats(batches)  # the retry may reach a later run, which has no trace of this copy
        self._retries.begin(attempt)
        for batch in batches:
            # With positions, it is not sent before it is on disk, so a retry of an unknown request is new.
            receipt = self._positions.put_all([batch], {}) if self._positions else self._sink.put(batch)
            self._receipts[id(receipt)] = receipt
            if self._unsaved is not None:
                self._unsaved.add(attempt.identity, receipt)
            self._counts["values"] += len(batch.values)
        return True
