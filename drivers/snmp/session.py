"""Exchanges messages with one agent over UDP: request IDs, timeouts, retries and version 3 discovery."""

from __future__ import annotations

import asyncio
import copy
import socket
from collections.abc import Mapping
from secrets import choice
from typing import TYPE_CHECKING, Final

from drivers.snmp.models import SnmpLink
from drivers.snmp.wire import pdu as wire
from drivers.snmp.wire.pdu import Bindings, Pdu
from drivers.snmp.wire.syntax import Cause, Failure
from gateway.aio.transport.dns_lookup import Lookup
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Traffic
from gateway.aio.transport.udp import DATAGRAM_BYTES_MAX
from gateway.core.clock import Clock
from gateway.core.encoding.ber import encode_oid
from gateway.core.errors import AccessRejectedError, LinkError

if TYPE_CHECKING:
    from drivers.snmp.usm import UserSecurity

_REPORTS: Final = {  # by their usmStats counter, RFC 3414 §5
    encode_oid(f"1.3.6.1.6.3.15.1.1.{number}.0"): advice
    for number, advice in {
        1: "the user has another security level: check `auth_file` and `privacy_file`",
        2: "it does not accept its own engine time: restart the agent",
        3: "unknown user: check `user`",
        4: "it does not accept its own engine ID: check that `host` is a single device",
        5: "wrong signature: check `auth` and its password",
        6: "it cannot decrypt the request: check `privacy` and its password",
    }.items()
}
_CHECK_LOGIN: Final = "check the login, its security level and the access list"


def _share_port(connected: socket.socket) -> socket.socket:
    """Return a socket that receives what other senders send to the port of a connected socket.

    The connected socket is still needed, because Linux reports ICMP errors to it.
    """
    sock = socket.socket(connected.family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        for each in (connected, sock):
            each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(connected.getsockname())
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    except OSError:
        sock.close()
        raise
    finally:
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)  # no other program may join them
    return sock


class Session:
    """The socket and the security state for one agent. The caller sends one request at a time."""

    def __init__(self, model: SnmpLink, secrets: Mapping[str, str], clock: Clock) -> None:
        self.traffic: Final = Traffic()
        self.requests = self.timeouts = self.errors = 0
        self._model: Final = model
        self._timeout_s: Final = model.timeout_ns / 1e9
        self._lookup: Final = Lookup(model.host.host, model.host.port)
        self._user: UserSecurity | None = None
        if model.user is not None:
            from drivers.snmp import usm  # loads cryptography

            self._user = usm.UserSecurity(
                model.user, clock, auth=(model.auth, secrets.get("auth_file", "")),
                privacy=(model.privacy, secrets.get("privacy_file", "")),
            )  # fmt: skip
        community = secrets.get("community_file", "public").encode()
        self._security: Final = self._user or wire.Community(community, is_version_1=model.version == 1)
        self._socket: socket.socket | None = None
        self._needs_any_sender = False  # from a timeout until the configured address and port respond
        self._any_sender: socket.socket | None = None
        self._other_host = ""  # another address that responded to this request
        self._loop: asyncio.AbstractEventLoop
        self._address_number = 0
        self._has_responded = False  # on this socket
        self._request_id = choice(wire.REQUEST_IDS)
        self._response: asyncio.Future[Pdu] | None = None
        self._discarded = ""  # the defect of the last invalid message during this request

    def close(self) -> None:
        """Close the socket. The next request opens another, and resolves the host name again."""
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
        self._socket, self._has_responded = None, False
        self._close_any_sender()

    def _close_any_sender(self) -> None:
        if self._any_sender is not None:
            self._loop.remove_reader(self._any_sender.fileno())
            self._any_sender.close()
            self._any_sender = None

    async def request(self, kind: int, body: bytes, *, retries: int) -> Bindings | Failure:
        """Return the result of a request. Raises `LinkError` for a network error or a rejected login."""
        self._discarded = self._other_host = ""
        while True:
            try:
                if self._user is None:
                    pdu = await self._exchange(kind, body)
                else:
                    pdu = await self._exchange_as(self._user, kind, body)
                break
            except OSError as error:
                self._on_error(error)
                if (retries := retries - 1) >= 0:
                    continue
                if isinstance(error, TimeoutError):
                    return Failure(Cause.TIMEOUT, self._describe_timeout())
                if isinstance(error, ConnectionRefusedError):
                    raise LinkError(
                        "no agent listens on this UDP port: check `host`, and enable SNMP"
                    ) from None
                raise LinkError(explain(error)) from None
        result = wire.result_of(pdu)
        if pdu.kind == wire.REPORT:
            self.errors += 1
            name = result.names[0] if isinstance(result, Bindings) and result.names else b""
            raise AccessRejectedError(f"the agent rejected the request: {_REPORTS.get(name, _CHECK_LOGIN)}")
        if isinstance(result, Failure):
            self.errors += 1
            if pdu.status == wire.AUTHORIZATION_ERROR:
                return Failure(Cause.ERROR, f"{result.message}: {_CHECK_LOGIN}")
        return result

    def _on_error(self, error: OSError) -> None:
        self.timeouts += isinstance(error, TimeoutError)
        self._needs_any_sender |= isinstance(error, TimeoutError)
        if self._user is not None:
            self._user.is_discovered = False  # a replaced device may ignore the old engine ID
        if not self._has_responded:
            self._address_number += 1
            self.close()

    def _describe_timeout(self) -> str:
        if self._other_host:
            return (
                f"found a response from {self._other_host}, expected one from {self._model.host.host}: "
                "if that is the same device, use its responding address as `host`"
            )
        if self._discarded:
            return f"found a response that is not valid SNMP ({self._discarded}): check `host` and `version`"
        keys = "`privacy` and its password" if self._user else "the community, `version`"
        return f"no response within {self._timeout_s:g} s: check `host`, {keys} and the access list"

    async def _exchange_as(self, user: UserSecurity, kind: int, body: bytes) -> Pdu:
        if user.is_discovered:
            if (pdu := await self._exchange(kind, body)).kind != wire.REPORT:
                return pdu
            user.is_discovered = False  # the agent may have restarted
        await self._exchange(wire.GET, wire.encode_body([]))
        time = user.engine_time
        pdu = await self._exchange(kind, body)
        if pdu.kind == wire.REPORT and user.engine_time != time:  # some reveal it only in a signed Report
            pdu = await self._exchange(kind, body)
        user.is_discovered = pdu.kind != wire.REPORT
        return pdu

    async def _exchange(self, kind: int, body: bytes) -> Pdu:
        """Send one message and wait for its response. Each has a new ID, so a late response is ignored."""
        sock = self._socket or await self._open()
        if self._needs_any_sender and self._any_sender is None:
            self._any_sender = _share_port(sock)
            self._loop.add_reader(self._any_sender.fileno(), self._on_other_sender)
        self._request_id += 1
        if self._request_id == wire.REQUEST_IDS.stop:
            self._request_id = wire.REQUEST_IDS.start
        message = self._security.wrap(wire.encode_pdu(kind, self._request_id, body), self._request_id)
        self.requests += 1
        self.traffic.bytes_sent += sock.send(message)
        self._response = self._loop.create_future()
        timer = self._loop.call_later(self._timeout_s, self._on_timeout)
        try:
            return await self._response
        finally:
            timer.cancel()

    async def _open(self) -> socket.socket:
        try:
            async with asyncio.timeout(self._timeout_s):
                addresses = await self._lookup.addresses()
        except TimeoutError:
            raise OSError(f"cannot resolve the host name within {self._timeout_s:g} s") from None
        address = addresses[self._address_number % len(addresses)]
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self._loop = asyncio.get_running_loop()
        sock = self._socket = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        sock.connect((address, self._model.host.port))
        self._loop.add_reader(sock.fileno(), self._on_readable)
        self.traffic.connects += 1
        return sock

    def _on_timeout(self) -> None:
        self._on_readable()  # after a stall of this process, the response may be waiting
        self._on_other_sender()
        self._fail(TimeoutError())

    def _fail(self, error: OSError) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_exception(error)

    def _on_readable(self) -> None:
        if self._socket is None:
            return
        try:
            data = self._socket.recv(DATAGRAM_BYTES_MAX)
        except BlockingIOError:
            return
        except OSError as error:
            self._fail(error)
            return
        self._needs_any_sender = False
        self._close_any_sender()
        self._receive(data)

    def _on_other_sender(self) -> None:
        """Accept a response from another port of the agent. Only record one from another address."""
        if self._socket is None or self._any_sender is None:
            return
        try:
            data, sender = self._any_sender.recvfrom(DATAGRAM_BYTES_MAX)
        except BlockingIOError:
            return
        if not self._is_response(data):
            return
        if sender[0] == self._socket.getpeername()[0]:
            self._receive(data)
        else:
            self._other_host = sender[0]

    def _is_response(self, data: bytes) -> bool:
        """Return whether a message has the request's ID and credentials."""
        security = copy.copy(self._security)  # unwrapping would store the sender's engine ID and time
        try:
            if isinstance(security, wire.Community) and not security.is_in(data):
                return False
            return security.unwrap(data, self._request_id) is not None
        except ValueError:
            return False

    def _receive(self, data: bytes) -> None:
        self.traffic.bytes_received += len(data)
        if self._response is None or self._response.done():
            return
        try:
            pdu = self._security.unwrap(data, self._request_id)
        except ValueError as error:
            self.traffic.protocol_errors += 1
            self._discarded = str(error)
            return
        if pdu is not None:
            self._has_responded = True
            self._response.set_result(pdu)
