"""Sends requests over an association, one at a time: parallel requests confuse some relays."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from ssl import SSLContext
from typing import Any, Final, NamedTuple, TypeVar

from drivers.iec61850.config import Iec61850Link, OsiAddress
from drivers.iec61850.wire import data, mms
from drivers.iec61850.wire.association import ADVICE, Address, child
from drivers.iec61850.wire.mms import Name
from drivers.iec61850.wire.session import MmsSession
from gateway.kit import driver as kit
from gateway.kit.driver import LinkError, ber

T = TypeVar("T")

# Limit (Devices): Names in one logical device of an IEC 61850 relay that Find tags and `probe` list.
# Beyond: The listing fails with the reason.
NAMES_MAX: Final = 200_000
_NAME_BYTES_MAX: Final = 130
_PASSWORD_BYTES_MAX: Final = 128


class ServiceError(kit.GatewayError):
    """The relay has rejected a request."""


class MalformedError(ServiceError):
    """The relay's response cannot be parsed, so the request may have been executed."""


class UnsentError(LinkError):
    """A request was not sent."""


class _Request(NamedTuple):
    service: bytes
    parse: Callable[[bytes], Any]
    future: asyncio.Future[Any]
    is_withdrawn: Callable[[], bool] | None


def _address(model: OsiAddress, ap_title: str) -> Address:
    selectors = map(bytes.fromhex, (model.psel, model.ssel, model.tsel))
    return Address(model.ap_title or ap_title, model.ae_qualifier, *selectors)


def read_password(link: Iec61850Link) -> bytes | None:
    """Return the link's password, if it has one. Raises `LinkError`."""
    if link.password_file is None:
        return None
    try:
        content = kit.read_bounded(Path(link.password_file), _PASSWORD_BYTES_MAX)
    except OSError as error:
        raise LinkError(f"password_file: cannot read {link.password_file}: {error.strerror}") from None
    return content.removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n")


class Client:
    """The owner of a session. Requests raise `ServiceError`, or `LinkError` if the connection is lost."""

    def __init__(self, link: Iec61850Link, clock: kit.Clock) -> None:
        self.frames: Final = kit.FrameLog(mms.describe)
        self.session: Final = MmsSession(
            local=_address(link.local, "1.1.1.999"),
            remote=_address(link.remote, "1.1.1.999.1"),
            frames=self.frames,
        )
        self.connection: kit.Endpoint | kit.Pump | None = None
        self.on_information: Callable[[bytes], None] = lambda _pdu: None
        self.settled: Final = asyncio.Event()  # set once a connection is associated or lost
        self.reason = "the link is not open yet"
        self.requests = self.timeouts = self.mismatched = 0
        self.refusals: Final = Counter[str]()
        self._link: Final = link
        self._clock: Final = clock
        self._waiting: Final = deque[_Request]()
        self._current: _Request | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._attempt: Final = ExitStack()  # holds that of the command in flight

    def link_up(self) -> None:
        """Start to associate."""
        self.settled.clear()
        try:
            self.session.open(read_password(self._link))
        except LinkError as error:
            asyncio.get_running_loop().call_soon(self.drop, str(error))
        self._start_timer("the association request")

    def link_events(self, events: list[bytes]) -> None:
        """Handle received PDUs in order."""
        for pdu in events:
            if not pdu:
                self._stop_timer()
                self.settled.set()
            elif pdu[0] == mms.UNCONFIRMED:
                self.on_information(pdu)
            else:
                self._on_reply(pdu)

    def link_down(self, reason: str) -> None:
        """Fail all requests."""
        is_closed = self.connection is not None and self.connection.close_cause is kit.CloseCause.PEER_CLOSED
        if is_closed and self.session.is_confirmed and not self.session.is_associated:
            reason = f"the relay closed the connection instead of associating: {ADVICE}"
        self.reason, self.session.is_associated = reason, False
        self._stop_timer()
        current, self._current = self._current, None
        if current is not None and not current.future.done():
            current.future.set_exception(LinkError(reason))
        while self._waiting:
            if not (future := self._waiting.popleft().future).done():
                future.set_exception(UnsentError(reason))
        self.settled.set()

    def drop(self, reason: str) -> None:
        """Close the connection."""
        if self.connection is not None:
            self.connection.drop(reason)

    @property
    def in_flight(self) -> int:
        """The number of requests that await their response."""
        return int(self._current is not None)

    async def request(
        self, service: bytes, parse: Callable[[bytes], T], is_withdrawn: Callable[[], bool] | None = None
    ) -> T:
        """Send a request, and return what `parse` makes of the response.

        `parse` is called on arrival, in order with the reports. A command passes `is_withdrawn`, which is
        checked just before sending.
        """
        if not self.session.is_associated:
            raise UnsentError(self.reason)
        if len(service) + 12 > self.session.pdu_bytes:
            raise ServiceError(f"the request exceeds the relay's limit of {self.session.pdu_bytes} bytes")
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting.append(_Request(service, parse, future, is_withdrawn))
        self._send_next()
        try:
            return await future
        except asyncio.CancelledError:
            if self._current is not None and self._current.future is future:
                self._attempt.close()
            raise

    async def read(self, names: Sequence[Name]) -> list[tuple[int, bytes]]:
        """Return the tag and content of each variable's value. The tag of an error is `data.FAILURE`."""

        def parse(content: bytes) -> list[tuple[int, bytes]]:
            results = ber.split(child(content, 0xA1))
            if len(results) != len(names):
                raise ValueError(f"found {len(results)} values, expected {len(names)}")
            return results

        return await self.request(mms.read(names), parse)

    async def write(self, name: Name, value: bytes, is_withdrawn: Callable[[], bool] | None = None) -> None:
        """Write one variable."""
        if failure := await self.request(mms.write(name, value), mms.parse_write, is_withdrawn):
            self.refusals[failure.rstrip(" 0123456789")] += 1
            raise ServiceError(failure)

    async def type_of(self, name: Name) -> data.DataType | None:
        """Return a variable's type, or None if the relay has no such variable."""
        try:
            return await self.request(mms.get_type(name), lambda c: data.parse_type(child(c, 0xA2)))
        except ServiceError as error:
            if str(error) in {mms.NO_SUCH_OBJECT, mms.UNSUPPORTED}:  # OpenIEC61850 uses the latter
                return None
            raise

    async def members_of(self, data_set: Name) -> list[Name | None]:
        """Return the members of a data set."""
        return await self.request(mms.get_list(data_set), lambda c: mms.parse_variables(child(c, 0xA1)))

    async def names(self, domain: str | None) -> list[str]:
        """Return the names of a domain's variables, or of the domains."""
        names: dict[str, None] = {}
        while True:
            after, count = next(reversed(names), ""), len(names)
            part, has_more = await self.request(mms.name_list(domain, after), mms.parse_name_list)
            names |= dict.fromkeys(name for name in part if len(name) <= _NAME_BYTES_MAX)
            if len(names) > NAMES_MAX:
                raise ServiceError(f"the relay lists more than {NAMES_MAX:,} names")
            if not has_more or len(names) == count:
                return list(names)

    def _send_next(self) -> None:
        while self._current is None and self._waiting and self.connection is not None:
            request = self._waiting.popleft()
            if request.future.done():
                continue
            if request.is_withdrawn is not None and request.is_withdrawn():
                request.future.set_exception(UnsentError("the command was withdrawn before it was sent"))
                continue
            self._current = request
            self.requests += 1
            pdu = mms.confirmed(mms.REQUEST, self._invoke_id, request.service)
            self.session.send(pdu, self._clock.monotonic_ns())
            self._start_timer("a request")
            if request.is_withdrawn is not None and isinstance(self.connection, kit.Endpoint):
                self._attempt.enter_context(self.connection.attempt(self._link.timeout_ns / 1e9))
            self.connection.flush()

    @property
    def _invoke_id(self) -> int:
        return self.requests % 0x7FFF + 1

    def _on_reply(self, pdu: bytes) -> None:
        try:
            invoke_id, service, content = mms.parse_reply(pdu)
        except ValueError as error:
            raise kit.RemoteProtocolError(f"malformed response: {error}") from None
        request = self._current
        if request is None or invoke_id not in {None, self._invoke_id}:
            self.mismatched += 1
            return
        self._current = None
        self._stop_timer()
        if request.future.done():
            pass  # its caller was cancelled
        elif isinstance(content, str):
            self.refusals[content.rstrip(" -0123456789")] += 1
            request.future.set_exception(ServiceError(content))
        elif service & 0x1F != request.service[0] & 0x1F:
            request.future.set_exception(MalformedError("found the response of another service"))
        else:
            try:
                request.future.set_result(request.parse(content))
            except ServiceError as error:
                request.future.set_exception(error)
            except ValueError as error:
                request.future.set_exception(MalformedError(f"malformed response: {error}"))
        self._send_next()

    def _start_timer(self, awaited: str) -> None:
        timeout_s = self._link.timeout_ns / 1e9
        reason = f"timeout: no response to {awaited} within {timeout_s:g} s"
        self._timer = asyncio.get_running_loop().call_later(timeout_s, self._on_timeout, reason)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._attempt.close()

    def _on_timeout(self, reason: str) -> None:
        self.timeouts += 1
        self.drop(reason)


def opener_of(link: Iec61850Link, tls: SSLContext | None) -> kit.TcpOpener:
    """Return the opener of a link's connections."""
    return kit.TcpOpener(link.host.host, link.host.port, tls=tls, server_name=link.server_name)


@asynccontextmanager
async def associate(link: Iec61850Link, tls: SSLContext | None, clock: kit.Clock) -> AsyncIterator[Client]:
    """Open one association, for a tool. Raises `LinkError`."""
    client, opener = Client(link, clock), opener_of(link, tls)
    pump = None
    try:
        pump = client.connection = await kit.open_once(
            opener, client, clock=clock, within_s=link.timeout_ns / 1e9
        )
        await client.settled.wait()
        if not client.session.is_associated:
            raise LinkError(f"{opener.address}: {client.reason}")
        yield client
    finally:
        await kit.close_once(opener, pump)
