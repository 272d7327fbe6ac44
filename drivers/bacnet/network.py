"""The asyncio BACnet/IP client that the driver and the tools share."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Self, TypeAlias, TypedDict, TypeVar, Unpack

from drivers.bacnet.sockets import ANY_HOST, Sockets
from drivers.bacnet.wire.apdu import Apdu, Pdu, decode_apdu
from drivers.bacnet.wire.describe import format_frame
from drivers.bacnet.wire.errors import NoResponse
from drivers.bacnet.wire.frames import (
    ALL_NETWORKS,
    Address,
    Bvlc,
    BvlcMessage,
    NetworkMessage,
    Npdu,
    decode_frame,
    encode_frame,
)
from drivers.bacnet.wire.names import AbortReason, ErrorClass, ErrorCode, RejectReason, Service, Unconfirmed
from drivers.bacnet.wire.read_plan import ReadPlan
from drivers.bacnet.wire.registration import Registration
from drivers.bacnet.wire.services import (
    IAm,
    Notification,
    PropertyError,
    Reference,
    Result,
    SubscribeCov,
    WhoIs,
    WriteProperty,
    decode_read_ack,
)
from drivers.bacnet.wire.transactions import Outcome, Transaction, Transactions
from drivers.bacnet.wire.values import INSTANCE_MAX, Value
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, LinkError, RemoteProtocolError
from gateway.core.frames import FrameLog
from gateway.core.session import Address as SocketAddress
from gateway.kit.parse_error_log import ParseErrorLog

log = logging.getLogger(__name__)
T = TypeVar("T")
Binding: TypeAlias = tuple[Address, IAm]
AcknowledgeLater: TypeAlias = Callable[[Callable[[], None]], None]  # takes the function that acknowledges
# Limit (BACnet): Devices that one Who-Is request collects.
# Beyond: The discovery fails, and asks for a narrower range of instances.
DISCOVERED_MAX: Final = 65_536
CLAIMANTS_KEPT: Final = 8  # addresses per instance; two are enough to prove a duplicate
DUPLICATE_WAIT_S: Final = 0.25  # for a second response to Who-Is


class RequestOptions(TypedDict, total=False):
    """The options of a confirmed request. `on_sent` is called once the request has been sent."""

    timeout_ns: int | None
    retries: int | None
    on_sent: Callable[[], object] | None


class Network:
    """One BACnet/IP port. Any number of tasks may make requests concurrently.

    With `bbmd`, it registers as a foreign device and broadcasts through the BBMD. Hosts are IPv4
    addresses. A request raises `LinkError` if it was not sent, `ServiceError` if it failed, and
    `RemoteProtocolError` if its response is malformed.
    """

    def __init__(
        self,
        *,
        address: SocketAddress,
        clock: Clock,
        broadcast: SocketAddress | None = None,
        bbmd: SocketAddress | None = None,
        ttl_s: int = 60,
        timeout_ns: int = 3_000_000_000,
        retries: int = 2,
    ) -> None:
        self.address = address  # once open, with the port that was bound
        self.uses_default_route: Final = address[0] == ANY_HOST and not (broadcast or bbmd)  # for Who-Is
        self.frames: Final = FrameLog(format_frame)
        self.counters: Final[Counter[str]] = Counter()
        self.on_i_am: Callable[[Address, IAm], object] = lambda *_: None
        # returns False for an unknown subscription, so that the device drops it; the int is the invoke ID
        self.on_notification: Callable[
            [Address, Notification, int | None], AcknowledgeLater | bool | None
        ] = lambda *_: False
        self._listen_address, self._broadcast, self._clock = address, broadcast, clock
        self._timeout_ns, self._retries = timeout_ns, retries
        self._registration: Final = None if bbmd is None else Registration(Address(*bbmd), ttl_s)
        self._transactions: Final = Transactions(first_id=secrets.randbelow(256), counters=self.counters)
        self._futures: Final[dict[Transaction, asyncio.Future[bytes | GatewayError]]] = {}
        self._device_watchers: Final[dict[int | None, list[Callable[[Binding], None]]]] = {}
        self._malformed: Final = ParseErrorLog(log, clock=clock, listen=f"{address[0]}:{address[1]}")
        self._sockets: Sockets | None = None
        self._timer: DeadlineTimer
        self._next_ns: int | None = None  # when the timer fires

    def open(self) -> None:
        """Bind the sockets and start the registration. Raises `LinkError`. It may follow `close`."""
        self._sockets = Sockets(self._listen_address, self._broadcast, self._receive)
        self.address = self._sockets.address
        self._timer = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=self._clock, fire=self._on_deadline
        )
        if self._registration is not None:
            self._registration.deadline_ns = 0
        self._on_deadline(self._clock.monotonic_ns())

    def close(self) -> None:
        """Free the port at once. Pending requests raise `NoResponse`."""
        if self._sockets is None:
            return
        self._sockets.close()
        self._sockets = None
        self._timer.cancel()
        self._finish(
            (t, NoResponse(f"the port was closed before {t.address} responded")) for t in self._futures
        )

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def registration_problem(self) -> str:
        """Why the registration with the BBMD fails; empty if it does not."""
        return self._registration.problem if self._registration else ""

    async def request(
        self, address: Address, service: int, data: bytes, **options: Unpack[RequestOptions]
    ) -> bytes:
        """Make a confirmed request, and return the response's data. Writes are never retried."""
        retries = options.get("retries")
        transaction = self._transactions.start(
            address,
            service,
            data,
            self._clock.monotonic_ns(),
            timeout_ns=options.get("timeout_ns") or self._timeout_ns,
            retries=self._retries if retries is None else retries,
        )
        future = self._futures[transaction] = asyncio.get_running_loop().create_future()
        is_sent = False
        try:
            self._send(transaction.datagram, (address.host, address.port))
            is_sent = True
            self._schedule(transaction.deadline_ns)
            if on_sent := options.get("on_sent"):
                on_sent()
            result: bytes | GatewayError = await future
        finally:
            del self._futures[transaction]
            self._transactions.cancel(transaction, self._clock.monotonic_ns(), is_sent=is_sent)
        if isinstance(result, GatewayError):
            raise result
        return result

    async def read_property(
        self, address: Address, reference: Reference, **options: Unpack[RequestOptions]
    ) -> Value:
        """Read one property."""
        data = await self.request(address, Service.READ_PROPERTY, reference.encode(), **options)
        found, value = decode_read_ack(data)
        if not reference.is_answered_by(found):
            raise RemoteProtocolError(f"found a result for {found}, expected {reference}")
        return value

    async def read_multiple(
        self, address: Address, plan: ReadPlan, **options: Unpack[RequestOptions]
    ) -> list[Result]:
        """Read the properties of a plan with one request."""
        return plan.decode(
            await self.request(address, Service.READ_PROPERTY_MULTIPLE, plan.request, **options)
        )

    async def write_property(
        self,
        address: Address,
        reference: Reference,
        value: Value,
        priority: int | None = None,
        **options: Unpack[RequestOptions],
    ) -> None:
        """Write one property; None releases the priority. The request is sent only once."""
        data = WriteProperty(reference, value, priority).encode()
        await self.request(address, Service.WRITE_PROPERTY, data, **options)

    async def subscribe_cov(
        self, address: Address, request: SubscribeCov, **options: Unpack[RequestOptions]
    ) -> None:
        """Create, renew or cancel a subscription."""
        await self.request(address, Service.SUBSCRIBE_COV, request.encode(), **options)

    def who_is(self, low: int | None = None, high: int | None = None, to: Address | None = None) -> None:
        """Send Who-Is to one address, or else to all networks. Raises `LinkError`."""
        limits = WhoIs() if low is high is None else WhoIs(low or 0, INSTANCE_MAX if high is None else high)
        apdu = Apdu(Pdu.UNCONFIRMED, Unconfirmed.WHO_IS, data=limits.encode()).encode()
        if to is None:
            function, target = self._broadcast_route()
            self._send(encode_frame(apdu, function=function, destination=(ALL_NETWORKS, b"")), target)
        else:
            self._send(encode_frame(apdu, destination=to.station), (to.host, to.port))

    async def discover(
        self, low: int | None = None, high: int | None = None, *, wait_ns: int, to: Address | None = None
    ) -> list[Binding]:
        """Return the devices that respond to Who-Is within `wait_ns`, sorted by instance and address."""
        limits = WhoIs(low or 0, INSTANCE_MAX if high is None else high)
        found: dict[tuple[int, Address], Binding] = {}

        def collect(binding: Binding) -> None:
            if limits.includes(binding[1].instance) and len(found) <= DISCOVERED_MAX:
                found[binding[1].instance, binding[0]] = binding

        with _watching(self._device_watchers, None, collect):
            for _ in range(2):  # a datagram may be lost, or arrive before the registration with the BBMD
                self.who_is(low, high, to)
                await asyncio.sleep(wait_ns / 2e9)
        if len(found) > DISCOVERED_MAX:
            raise LinkError(
                f"more than {DISCOVERED_MAX:,} devices responded: use a narrower range of instances"
            )
        return [found[key] for key in sorted(found)]

    async def find(self, instance: int, to: Address | None = None) -> Binding:
        """Return the first device that announces this instance. Raises `NoResponse` or `LinkError`."""
        found: asyncio.Future[Binding] = asyncio.get_running_loop().create_future()
        with _watching(
            self._device_watchers,
            instance,
            lambda binding: None if found.done() else found.set_result(binding),
        ):
            for _ in range(self._retries + 1):
                self.who_is(instance, instance, to)
                await asyncio.wait([found], timeout=self._timeout_ns / 1e9)
                if found.done():
                    return found.result()
        failure = f"device {instance} does not respond to Who-Is{f' at {to}' if to else ''}"
        cause = self.registration_problem or (self._sockets and self._sockets.broadcast_problem)
        raise NoResponse(f"{failure}; {cause}" if cause else failure)

    async def claimants(self, instance: int, *, may_be_empty: bool = False) -> dict[Address, IAm]:
        """Like `find`, but wait briefly for duplicates. With `may_be_empty`, send Who-Is only once."""
        found: dict[Address, IAm] = {}

        def collect(binding: Binding) -> None:
            if len(found) < CLAIMANTS_KEPT:
                found[binding[0]] = binding[1]

        with _watching(self._device_watchers, instance, collect):
            if may_be_empty:
                self.who_is(instance, instance)
            else:
                await self.find(instance)
            await asyncio.sleep(DUPLICATE_WAIT_S)
        return found

    def _open_sockets(self) -> Sockets:
        if self._sockets is None:
            raise LinkError(f"port {self.address[0]}:{self.address[1]} is not open")
        return self._sockets

    def _broadcast_route(self) -> tuple[Bvlc, SocketAddress]:
        if self._registration is not None:
            return Bvlc.DISTRIBUTE, (self._registration.bbmd.host, self._registration.bbmd.port)
        return Bvlc.BROADCAST, self._open_sockets().broadcast

    def _send(self, datagram: bytes, target: SocketAddress) -> None:
        try:
            self._open_sockets().send(datagram, target)
        except OSError as error:
            self.counters["send_errors"] += 1
            raise LinkError(f"cannot send to {target[0]}:{target[1]}: {error.strerror}") from None
        self.frames.add(self._clock.monotonic_ns(), "sent", datagram, target)

    def _send_or_drop(self, datagram: bytes, address: Address) -> None:
        with contextlib.suppress(LinkError):  # it is counted, and the protocol recovers from lost datagrams
            self._send(datagram, (address.host, address.port))

    def _schedule(self, deadline_ns: int) -> None:
        """Wake up no later than this. Searching all transactions is left to the timer's callback."""
        if self._next_ns is None or deadline_ns < self._next_ns:
            self._next_ns = deadline_ns
            self._timer.set(deadline_ns)

    def _on_deadline(self, now_ns: int) -> None:
        self._next_ns = None
        self._finish(self._transactions.on_deadline(now_ns))
        if (registration := self._registration) is not None:
            if registration.deadline_ns <= now_ns:
                self._send_or_drop(registration.on_deadline(now_ns), registration.bbmd)
            self._schedule(registration.deadline_ns)
        if (deadline_ns := self._transactions.deadline_ns()) is not None:
            self._schedule(deadline_ns)

    def _finish(self, outcomes: Iterable[Outcome]) -> None:
        for datagram, address in self._transactions.to_send():
            self._send_or_drop(datagram, address)
        for transaction, result in outcomes:
            if not (future := self._futures[transaction]).done():
                future.set_result(result)

    def _receive(self, datagram: bytes, sender: SocketAddress) -> None:
        now_ns = self._clock.monotonic_ns()
        self.frames.add(now_ns, "received", datagram, sender)
        try:
            frame = decode_frame(datagram, sender)
            if isinstance(frame, BvlcMessage):
                if self._registration is not None and Address(*sender) == self._registration.bbmd:
                    self._registration.receive(frame, now_ns)
                    self._schedule(self._registration.deadline_ns)
            elif frame.destination is not None and frame.destination[0] != ALL_NETWORKS:
                return  # meant for a router (6.5.2.1)
            elif frame.message_type is not None:
                self._network_message(frame, now_ns)
            else:
                self._apdu(frame.source, decode_apdu(frame.data), now_ns)
        except RemoteProtocolError as error:
            self.counters["malformed"] += 1
            self._malformed.record(str(error), datagram, {"peer": f"{sender[0]}:{sender[1]}"})

    def _network_message(self, frame: Npdu, now_ns: int) -> None:
        data, router = frame.data, frame.source
        if frame.message_type == NetworkMessage.REJECT_MESSAGE_TO_NETWORK and len(data) >= 3:
            network = int.from_bytes(data[1:3])
            self._finish(self._transactions.rejected_by_router(router, network, data[0], now_ns))

    def _apdu(self, source: Address, apdu: Apdu, now_ns: int) -> None:
        if apdu.type is Pdu.CONFIRMED:
            self._respond(source, apdu)
        elif apdu.type is not Pdu.UNCONFIRMED:
            outcome = self._transactions.receive(source, apdu, now_ns)
            self._finish([outcome] if outcome else [])
        elif apdu.service == Unconfirmed.COV_NOTIFICATION:
            self._notify(source, apdu)
        elif apdu.service == Unconfirmed.I_AM:
            i_am = IAm.decode(apdu.data)
            for key in (i_am.instance, None):
                for watcher in self._device_watchers.get(key, ()):
                    watcher((source, i_am))
            self.on_i_am(source, i_am)

    def _notify(self, source: Address, apdu: Apdu) -> AcknowledgeLater | bool | None:
        notification = Notification.decode(apdu.data)
        self.counters["notifications"] += 1
        invoke_id = apdu.invoke_id if apdu.type is Pdu.CONFIRMED else None
        return self.on_notification(source, notification, invoke_id)

    def _respond(self, source: Address, request: Apdu) -> None:
        def send(response: Apdu) -> None:
            self._send_or_drop(encode_frame(response.encode(), destination=source.station), source)

        accepted = Apdu(Pdu.SIMPLE_ACK, request.service, request.invoke_id)
        if request.is_segmented:
            send(Apdu(Pdu.ABORT, AbortReason.SEGMENTATION_NOT_SUPPORTED, request.invoke_id, is_server=True))
        elif request.service != Service.CONFIRMED_COV_NOTIFICATION:
            send(Apdu(Pdu.REJECT, RejectReason.UNRECOGNIZED_SERVICE, request.invoke_id))
        elif (result := self._notify(source, request)) is False:
            error = PropertyError(ErrorClass.SERVICES, ErrorCode.UNKNOWN_SUBSCRIPTION)
            send(Apdu(Pdu.ERROR, request.service, request.invoke_id, error.encode()))
        elif callable(result):
            result(lambda: send(accepted))
        else:
            send(accepted)


def describe_duplicate(instance: int, addresses: Iterable[Address]) -> str:
    """Return the message for an instance that several devices claim."""
    places = " and ".join(sorted(map(str, addresses)))
    return (
        f"instance {instance} is claimed by {places}; give each device its own instance, or set its address"
    )


@contextlib.contextmanager
def _watching(watchers: dict[int | None, list[T]], key: int | None, watcher: T) -> Iterator[None]:
    watchers.setdefault(key, []).append(watcher)
    try:
        yield
    finally:
        watchers[key].remove(watcher)
        if not watchers[key]:
            del watchers[key]
