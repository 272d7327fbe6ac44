"""A client's connection to the server: dispatches requests to services and sends responses (Part 4, 5.3)."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from drivers.opcua import structures
from drivers.opcua.channel import Closed, Event, Failed, Request, ServerChannel
from drivers.opcua.security.logins import Login, Password
from drivers.opcua.services import ServiceError
from drivers.opcua.sessions import PENDING_REQUESTS_MAX, Call, ServerSession
from drivers.opcua.structures import Structure
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.aio.server.listener import Connection
from gateway.aio.tasks.ordered_parsing import INLINE_BYTES_MAX
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.core.frames import FrameDirection
from gateway.core.health.admission import Phase

if TYPE_CHECKING:
    from drivers.opcua.server import OpcUaServer

_log = logging.getLogger("gateway.opcua")


def _try_decode(body: bytes) -> Structure | RemoteProtocolError:
    try:
        return structures.decode(body)
    except RemoteProtocolError as error:
        return error


class ClientConnection:
    """One client connection. Implements `Owner` for the pump and `Link` for OPC UA sessions."""

    def __init__(self, server: OpcUaServer, connection: Connection, channel: ServerChannel) -> None:
        # named as `Owner` requires: the sans-I/O protocol session, not an OPC UA session
        self.session: Final = channel
        self.name: Final = str(connection.peer)
        self.host: Final = connection.peer.host
        self._server: Final = server
        self._connection: Final = connection
        self._has_logged_in = False
        self._deferred: list[Event] | None = None  # events queued while a large request is being decoded
        self._logins = 0  # number of password checks in progress

    # Link

    @property
    def policy_uri(self) -> str:
        return self.session.policy_uri

    @property
    def mode(self) -> SecurityMode:
        return self.session.mode

    @property
    def certificate(self) -> bytes | None:
        return self.session.certificate

    @property
    def certificate_chain(self) -> bytes | None:
        return self.session.certificate_chain

    @property
    def response_size_max(self) -> int:
        return self.session.response_size_max

    def admit(self) -> None:
        """Record that a user has logged in, and raise the message size limit."""
        self.session.admit()
        self._has_logged_in = True

    def respond(self, call: Call, response: Structure | ServiceError) -> None:
        """Send a response, or a ServiceFault if `response` is an error."""
        if isinstance(response, ServiceError):
            response = self._service_fault(call, response)
        try:
            self.session.send(call.request_id, self._encode_response(call, response))
        except (ValueError, LocalProtocolError) as error:
            status = StatusCode.BadResponseTooLarge
            if isinstance(error, LocalProtocolError):
                status = StatusCode.BadEncodingError
                _log.exception("cannot encode a response", extra={"service": call.service})
            service_fault = self._service_fault(call, ServiceError(status, str(error)))
            self.session.send(call.request_id, self._encode_response(call, service_fault))
        if self.session.is_send_queue_full:
            self._connection.drop("the client sends requests but does not read responses")
        self._connection.wake()

    def reject(self, status: StatusCode, reason: str) -> None:
        """Send an error message to the client, and close the connection."""
        self.link_events([self.session.fail(status, reason)])

    def _encode_response(self, call: Call, response: Structure) -> bytes:
        header = response.response_header  # type: ignore[attr-defined] # every response has one
        header.request_handle = call.request_handle
        header.timestamp = self._server.clock.wall_ns()
        body = structures.encode(response)
        self._record_frame("sent", body)
        return body

    def _record_frame(self, direction: FrameDirection, body: bytes, detail: str = "") -> None:
        """Record a message for `gateway frames` if a capture is active."""
        frames = self._server.frames
        if frames.until_ns:
            frames.add(self._server.clock.monotonic_ns(), direction, body, self.name, detail)

    def _service_fault(self, call: Call, error: ServiceError) -> structures.ServiceFault:
        self._server.diagnostics.count_rejected(call.service, error.status)
        self._server.record_rejection(self.host, error.status, f"{call.service}: {error}")
        return structures.ServiceFault(response_header=structures.ResponseHeader(service_result=error.status))

    # Owner

    def link_up(self) -> None:
        """Do nothing: the client sends the first message."""

    def link_events(self, events: list[Event]) -> None:
        """Handle the channel's events in order."""
        for event in events:
            if self._deferred is not None:
                self._deferred.append(event)
            elif isinstance(event, Request) and len(event.body) > INLINE_BYTES_MAX:
                self._deferred = []
                self._connection.pause_reading()
                self._server.launch(f"{self._server.name}/large request", self._handle_large_request(event))
            elif isinstance(event, Request):
                self._handle_request(event, _try_decode(event.body))
            elif isinstance(event, Failed):
                self._record_frame("fault", b"", f"{event.status.name}: {event.reason}")
                self._server.record_rejection(self.host, event.status, event.reason)
                self._server.launch(f"{self._server.name}/closing", self._connection.close())
            elif isinstance(event, Closed):
                self._connection.drop("closed by the client")
        self._server.check_timers()

    def link_is_valid(self) -> bool:
        """Return whether a session was activated.

        Opening a channel does not count, because any client can do that.
        """
        return self._has_logged_in

    def link_phase(self) -> Phase:
        """Return the connection's request phase. A queued Publish request counts as a request in progress."""
        if self._deferred is not None:
            return Phase.ANSWERING
        if self._logins or any(session.link is self and session.waiting for session in self._server.sessions):
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.is_receiving else Phase.IDLE

    def link_closing(self) -> None:
        """Send BadShutdown to the client before the connection closes."""
        if not self.session.is_over:
            self.session.fail(StatusCode.BadShutdown, "the server is shutting down")

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - counted by the listener
        """Detach the connection's sessions. They stay open so that the client can reconnect."""
        self._server.sessions.lost(self)
        self._server.clients.discard(self)

    # Requests

    async def _handle_large_request(self, event: Request) -> None:
        """Decode a large request in a worker thread, because megabytes of small items would block the event
        loop.
        """
        try:
            request = await asyncio.to_thread(_try_decode, event.body)
        except BaseException:
            self._connection.drop("cannot decode the client's request")
            raise
        deferred, self._deferred = self._deferred or [], None
        if self in self._server.clients:
            self._connection.resume_reading()
            self._handle_request(event, request)
            self.link_events(deferred)
            self._connection.wake()

    def _handle_request(self, event: Request, request: Structure | RemoteProtocolError) -> None:
        server = self._server
        server.requests += 1
        self._record_frame("received", event.body)
        try:
            if isinstance(request, RemoteProtocolError):
                raise request
            header = request.request_header  # type: ignore[attr-defined] # missing if not a request
        except (RemoteProtocolError, AttributeError) as error:
            service, handle = structures.decode_start(event.body)
            status = StatusCode.BadDecodingError if service else StatusCode.BadServiceUnsupported
            self.respond(Call(event.id, handle, service or "unknown"), ServiceError(status, str(error)))
            return
        call = Call(event.id, header.request_handle, type(request).__name__)
        try:
            response = self._serve(call, request)
        except ServiceError as error:
            self.respond(call, error)
        except Exception:  # noqa: BLE001 - report the failure to this client and keep serving the others
            _log.exception("service request failed", extra={"service": call.service, "client": self.name})
            self.respond(call, ServiceError(StatusCode.BadInternalError))
        else:
            if response is not None:
                self.respond(call, response)

    def _serve(self, call: Call, request: Structure) -> Structure | None:
        """Dispatch a request. Return the response, or None if it is sent later."""
        if isinstance(request, structures.GetEndpointsRequest):
            return self._get_endpoints(request)
        if isinstance(request, structures.FindServersRequest):
            return self._find_servers(request)
        sessions, now_ns = self._server.sessions, self._server.clock.monotonic_ns()
        if isinstance(request, structures.CreateSessionRequest):
            return sessions.create(self, request, self._url(request.endpoint_url), now_ns)
        if isinstance(request, structures.ActivateSessionRequest):
            return self._activate(call, request)
        session = sessions.find(self, request.request_header, now_ns)  # type: ignore[attr-defined] # checked
        if isinstance(request, structures.CloseSessionRequest):
            sessions.close(session, delete_subscriptions=request.delete_subscriptions)
            return structures.CloseSessionResponse()
        if isinstance(request, structures.CancelRequest):
            return structures.CancelResponse(cancel_count=session.cancel(request.request_handle))
        session.requests[call.service] += 1
        try:
            return self._call_service(call, session, request)
        except ServiceError:
            session.failures[call.service] += 1
            raise

    def _call_service(self, call: Call, session: ServerSession, request: Structure) -> Structure | None:
        """Call the handler that a service set has registered for the request's type."""
        service = self._server.services.get(type(request))
        if service is None:
            raise ServiceError(StatusCode.BadServiceUnsupported)
        if session.waiting >= PENDING_REQUESTS_MAX:
            raise ServiceError(
                StatusCode.BadTooManyOperations,
                f"too many pending requests: the limit is {PENDING_REQUESTS_MAX}",
            )
        session.add_pending(request, self, call)
        response = None
        is_deferred = False
        try:
            response = service(session, request, self._server.clock.wall_ns())
            is_deferred = response is None
        finally:
            if not is_deferred:
                session.remove_pending(request)
        return response

    # Discovery

    def _url(self, requested_url: str | None) -> str:
        """Return the URL that the client connected to.

        Behind NAT or in a container, only the client knows it.
        """
        return requested_url or self.session.endpoint_url or f"opc.tcp://{self._server.listener.address}"

    def _get_endpoints(self, request: structures.GetEndpointsRequest) -> Structure:
        endpoints = self._server.endpoints.descriptions(self._url(request.endpoint_url))
        profiles = set(request.profile_uris)
        return structures.GetEndpointsResponse(
            endpoints=[
                endpoint
                for endpoint in endpoints
                if not profiles or endpoint.transport_profile_uri in profiles
            ]
        )

    def _find_servers(self, request: structures.FindServersRequest) -> Structure:
        application = self._server.endpoints.describe(self._url(request.endpoint_url))
        is_requested = not request.server_uris or application.application_uri in request.server_uris
        return structures.FindServersResponse(servers=[application] if is_requested else [])

    # Logging in

    def _activate(self, call: Call, request: structures.ActivateSessionRequest) -> Structure | None:
        server = self._server
        session, identity = server.sessions.start_activation(self, request)
        if isinstance(identity, Login):
            return server.sessions.activate(self, session, identity, request, server.clock.monotonic_ns())
        self._logins += 1
        server.launch(f"{server.name}/login", self._check_password(call, request, session, identity))
        return None

    async def _check_password(
        self,
        call: Call,
        request: structures.ActivateSessionRequest,
        session: ServerSession,
        credentials: Password,
    ) -> None:
        """Check the password, activate the session and respond.

        The deliberately slow check runs in a worker thread.
        """
        server = self._server
        try:
            login = await server.authenticate(credentials, self.host, session)
            now_ns = server.clock.monotonic_ns()
            response = server.sessions.activate(self, session, login, request, now_ns)
        except ServiceError as error:
            self.respond(call, error)
        else:
            self.respond(call, response)
        finally:
            self._logins -= 1
