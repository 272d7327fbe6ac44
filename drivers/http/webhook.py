"""The driver of a link with `listen`: receives webhooks, and responds once their values are on disk."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hmac
import logging
from collections import Counter
from collections.abc import Iterator
from functools import partial
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import unquote

import msgspec

from drivers.http.link_plan import LinkPlan
from drivers.http.models import webhook_path
from drivers.http.read_only import ReadOnlyDriver
from drivers.http.records import Splitter, TooLargeError, decompress
from drivers.http.server_connection import Response, ServerConnection
from gateway.aio.http.server_session import RequestHead
from gateway.aio.link_report import link_report
from gateway.aio.listener import EvictionPolicy, Limits, Listener, Medium
from gateway.aio.pump import Traffic
from gateway.client.browsing import raise_first
from gateway.client.commit_acknowledger import CommitAcknowledger
from gateway.client.messages.paths import format_path
from gateway.client.messages.payloads import PayloadError
from gateway.client.messages.reader import MessageReader, expire_all
from gateway.config.scalars import clip
from gateway.core.bounded import Level
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.driver import CompiledLink, DeviceState, LinkReport, LinkState
from gateway.core.ports import Receipt, Sink
from gateway.core.token_bucket import TokenBucket
from gateway.core.wire_counts import WireCounts

# Limit (HTTP driver): Time that a webhook request waits for its values to reach the disk.
# Beyond: Status 503, with Retry-After. The values may be stored twice.
COMMIT_TIMEOUT_S: Final = 20.0
_IDLE_NS: Final = 300 * NS_PER_S
_WARNING_NS: Final = 300 * NS_PER_S  # how long the status shows a rejected request
_RECORDS_PER_SLICE: Final = 200  # records between two iterations of the event loop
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


class _Device:
    """The readers of one device, and its status as a `ReportedDevice`."""

    failure_count: Final = 0

    def __init__(self, name: str, readers: list[MessageReader]) -> None:
        self.name: Final = name
        self.readers: Final = readers
        self.identity: Final[dict[str, str]] = {}
        self.scan_count = 0
        self.has_expired = False
        self.records_problem = ""  # set while bodies arrive, but none has had the `records` path

    @property
    def reason(self) -> str:
        """Why the state is not `ok`. Waiting for the first request is no fault until `stale_after`."""
        if self.records_problem:
            return self.records_problem
        problems = [problem for reader in self.readers for problem in reader.problems]
        if not problems and all(reader.is_silent for reader in self.readers):
            if self.has_expired:
                return "no values within `stale_after`"
            if not self.scan_count:
                return "waiting for a request"
        return "; ".join(problems[:3])

    @property
    def state(self) -> DeviceState:
        """The state in the status."""
        if not self.records_problem and all(reader.is_silent for reader in self.readers):
            if self.has_expired:
                return "demoted"
            if not self.scan_count:
                return "unknown"
        return "degraded" if self.reason else "ok"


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
        self._devices: dict[str, _Device] = {}
        self._paths: set[str] = set()
        # By path: the devices whose `records` no body has had so far.
        self._awaiting_records: dict[str, dict[Splitter, list[_Device]]] = {}
        self._bucket: Final = TokenBucket(per_s=model.max_rate, capacity=model.max_rate)
        self._counts: Final = Counter[str]()
        self._receipts: dict[int, Receipt] = {}  # those of all requests that may be uncommitted, by identity
        self._rejections: Final = Counter[str]()
        self._warning = "", 0  # the text, and the monotonic time until which it is shown
        self._tasks = asyncio.TaskGroup()
        self._listener: Final = Listener(
            parts.link.name, model.listen.host, model.listen.port, clock=clock,
            accept=lambda connection: ServerConnection(connection, self, tasks=self._tasks, clock=clock),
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
        self._devices = {
            name: kept.get(name)
            or _Device(name, [parts.create_reader(layout, now_ns) for layout in plan.layouts])
            for name, plan in parts.devices.items()
        }
        self._parts, self._paths = parts, {plan.target for plan in parts.devices.values()}
        self._awaiting_records = {}
        for name, plan in parts.devices.items():
            if plan.selector.splitter.steps and plan.spec.tags and not self._devices[name].scan_count:
                by_splitter = self._awaiting_records.setdefault(plan.target, {})
                by_splitter.setdefault(plan.selector.splitter, []).append(self._devices[name])
        for path in self.bodies.keys() - self._paths:
            del self.bodies[path]

    async def run(self) -> None:
        """Serve, and mark stale tags, until cancelled."""
        self._tasks = asyncio.TaskGroup()
        async with self._tasks:
            self._tasks.create_task(self._listener.serve())
            while True:
                await asyncio.sleep(1)
                if not self._sink.is_blocked():
                    readers = (reader for device in self._devices.values() for reader in device.readers)
                    batches = expire_all(
                        readers, self._clock.monotonic_ns(), received_ns=self._clock.wall_ns()
                    )
                    for batch in batches:
                        self._devices[batch.layout.device].has_expired = True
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
        return msgspec.structs.replace(
            link_report(self, wire, self._devices.values(), points_read=counts["values"]),
            warning=self._warning[0] if now_ns < self._warning[1] else "",
            counters={"records stored": counts["stored"], "records ignored": counts["ignored"]},
            listener=self._listener.load(),
            is_passive=True,
        )

    def levels(self) -> tuple[Level, ...]:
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
            return self.reject(404, f"found the path {clip(path)!r}, expected the `path` of a device", peer)
        if self._bucket.refill(self._clock.monotonic_ns()) < 1:
            expected = f"at most {self._parts.model.max_rate} per second (`max_rate`)"
            return self.reject(429, f"found too many requests, expected {expected}", peer)
        self._bucket.spend(1)
        return None

    def reject(self, status: int, reason: str, peer: str) -> Response:
        """Count and log a rejection, and return its response."""
        self._rejections[f"{status} {HTTPStatus(status).phrase}"] += 1
        self._warning = f"rejected a request from {peer}: {reason}", self._clock.monotonic_ns() + _WARNING_NS
        if self._listener.is_log_due(peer, status):
            facts = {"link": self._parts.link.name, "peer": peer, "status": status, "reason": reason}
            _log.warning("webhook request rejected (logged once per peer)", extra=facts)
        return Response(status, {"error": reason}, _EXTRA_FIELDS.get(status, ()))

    async def handle(self, head: RequestHead, body: bytes, peer: str) -> Response:
        """Store the values of a request. Status 200 means that they are on disk."""
        if (
            self._counts["in progress"] >= self._parts.model.connections_max
        ):  # their senders have disconnected
            return self.reject(503, "too many requests are waiting for the disk", peer)
        path = webhook_path(head.target)
        if path not in self._paths:  # it was removed while the body arrived
            return self.reject(503, _RELOADED, peer)
        self.traffic.bytes_received += len(body)
        self._counts["in progress"] += 1
        try:
            body = decompress(body, head.headers, self.body_bytes_max)
            self.bodies[path] = body, self._clock.monotonic_ns()
            router = self._parts.routers.get(path)  # None if the path's devices have no tags yet
            if router is None:
                return await self._store(iter([(None, [])]), peer)
            return await self._store(router.route(body, partial(self._check_records, path)), peer)
        except PayloadError as error:
            return self.reject(413 if isinstance(error, TooLargeError) else 400, f"{path}: {error}", peer)
        finally:
            self._counts["in progress"] -= 1

    def _check_records(self, path: str, found: set[Splitter]) -> None:
        """Report the devices at a path whose `records` no body has had. Other events may come first."""
        awaiting = self._awaiting_records.get(path, {})
        for splitter, devices in [*awaiting.items()]:
            problem = ""
            if splitter in found:
                del awaiting[splitter]
            else:
                problem = f"no request so far has the field {format_path(splitter.steps)}; check `records`"
            for device in devices:
                if device.records_problem != problem:
                    device.records_problem = problem
                    for reader in device.readers:
                        reader.record_empty_message()

    async def _store(self, records: Iterator[tuple[Any, list[str]]], peer: str) -> Response:
        counts = {"stored": 0, "ignored": 0}
        devices = self._devices  # a reload can replace them between two slices
        for number, (record, names) in enumerate(records, 1):
            taken = self._counts["values"]
            for name in names:
                if self._devices.get(name) is not devices[name]:
                    return self.reject(503, _RELOADED, peer)
                if not self._put(devices[name], record):
                    return self.reject(503, _BLOCKED, peer)
            counts["stored" if self._counts["values"] > taken else "ignored"] += 1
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
        self._counts.update(counts, accepted=1)
        return Response(200, counts)

    def _put(self, device: _Device, record: Any) -> bool:
        """Put a record's values into the sink. Return False if storage is blocked."""
        if self._sink.is_blocked():
            return False
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        device.scan_count += 1
        for reader in device.readers:
            taken = reader.values_taken
            for batch in reader.read_decoded(record, received_ns=wall_ns, monotonic_ns=now_ns):
                receipt = self._sink.put(batch)
                self._receipts[id(receipt)] = receipt
            self._counts["values"] += reader.values_taken - taken
        return True
