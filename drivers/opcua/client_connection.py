"""One client's connection: its channel, and the way of each request to a service and back (Part 4, 5.3)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Final, Protocol

from drivers.opcua import structures
from drivers.opcua.channel import Closed, Event, Failed, Request, ServerChannel
from drivers.opcua.diagnostics import Diagnostics
from drivers.opcua.endpoints import Endpoints
from drivers.opcua.logins import Login, Password
from drivers.opcua.services import Service, ServiceError
from drivers.opcua.sessions import WAITING_MAX, Call, ServerSession, Sessions
from drivers.opcua.structures import Structure
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.aio.listener import Connection, Listener
from gateway.aio.ordered_parsing import INLINE_BYTES_MAX
from gateway.core.admission import Phase
from gateway.core.clock import Clock
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.core.frames import FrameLog, Way
from gateway.core.role import Role
from gateway.core.tasks import Launch

_log = logging.getLogger("gateway.opcua")


def _decoded(body: bytes) -> Structure | RemoteProtocolError:
    try:
        return structures.decode(body)
    except RemoteProtocolError as error:
        return error


class Server(Protocol):
    """The part of `OpcUaServer` that its connections share."""

    requests: int
    endpoints: Endpoints
    sessions: Sessions

    @property
    def name(self) -> str: ...

    @property
    def launch(self) -> Launch: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def frames(self) -> FrameLog: ...

    @property
    def listener(self) -> Listener: ...

    @property
    def diagnostics(self) -> Diagnostics: ...

    @property
    def services(self) -> Mapping[type[Structure], Service]: ...

    @property
    def clients(self) -> set[ClientConnection]: ...

    def refused(self, host: str, status: int, reason: str) -> None: ...

    def look_at_timers(self) -> None: ...

    async def role_of(self, who: Password, host: str) -> Role: ...


class ClientConnection:
    """An `Owner` for the pump, and the `Link` of sessions."""

    def __init__(self, server: Server, connection: Connection, channel: ServerChannel) -> None:
        self.session: Final = channel  # as `Owner` calls it: the protocol's session, not that of a user
        self.name: Final = str(connection.peer)
        self.host: Final = connection.peer.host
        self._server: Final = server
        self._connection: Final = connection
        self._has_logged_in = False
        self._deferred: list[Event] | None = None  # events behind a large request that is being decoded
        self._logins = 0  # passwords that are being checked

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
    def response_size_max(self) -> int:
        return self.session.response_size_max

    def admit(self) -> None:
        """As `Link`."""
        self.session.admit()
        self._has_logged_in = True

    def respond(self, call: Call, response: Structure | ServiceError) -> None:
        """Send an answer, or the fault in its place."""
        if isinstance(response, ServiceError):
            response = self._fault(call, response)
        try:
            self.session.send(call.request_id, self._encoded(call, response))
        except (ValueError, LocalProtocolError) as error:
            status = StatusCode.BadResponseTooLarge
            if isinstance(error, LocalProtocolError):
                status = StatusCode.BadEncodingError
                _log.exception("an answer cannot be encoded", extra={"service": call.service})
            fault = self._fault(call, ServiceError(status, str(error)))
            self.session.send(call.request_id, self._encoded(call, fault))
        if self.session.is_clogged:
            self._connection.drop("it asks on and takes no answers")
        self._connection.wake()

    def _encoded(self, call: Call, response: Structure) -> bytes:
        header = response.response_header  # type: ignore[attr-defined] # every response has one
        header.request_handle = call.request_handle
        header.timestamp = self._server.clock.wall_ns()
        body = structures.encode(response)
        self._keep("sent", body)
        return body

    def _keep(self, way: Way, body: bytes, note: str = "") -> None:
        """For `gateway frames`, while somebody looks."""
        frames = self._server.frames
        if frames.until_ns:
            frames.add(self._server.clock.monotonic_ns(), way, body, self.name, note)

    def _fault(self, call: Call, error: ServiceError) -> structures.ServiceFault:
        self._server.diagnostics.rejected(call.service, error.status)
        self._server.refused(self.host, error.status, f"{call.service}: {error}")
        return structures.ServiceFault(response_header=structures.ResponseHeader(service_result=error.status))

    # Owner

    def link_up(self) -> None:
        """The client speaks first."""

    def link_events(self, events: list[Event]) -> None:
        """What came in, in order."""
        for event in events:
            if self._deferred is not None:
                self._deferred.append(event)
            elif isinstance(event, Request) and len(event.body) > INLINE_BYTES_MAX:
                self._deferred = []
                self._connection.pause_reading()
                self._server.launch(f"{self._server.name}/large request", self._take_large(event))
            elif isinstance(event, Request):
                self._take(event, _decoded(event.body))
            elif isinstance(event, Failed):
                self._keep("fault", b"", f"{event.status.name}: {event.reason}")
                self._server.refused(self.host, event.status, event.reason)
                self._server.launch(f"{self._server.name}/closing", self._connection.close())
            elif isinstance(event, Closed):
                self._connection.drop("closed by the client")
        self._server.look_at_timers()

    def link_is_valid(self) -> bool:
        """Return whether a session was activated. Anybody can open a channel, so that does not count."""
        return self._has_logged_in

    def link_phase(self) -> Phase:
        """Return whether a request is in progress. A waiting Publish request is one."""
        if self._deferred is not None:
            return Phase.ANSWERING
        if self._logins or any(one.link is self and one.waiting for one in self._server.sessions):
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.is_receiving else Phase.IDLE

    def link_closing(self) -> None:
        """A client notices that the connection ends."""
        if not self.session.is_over:
            self.session.fail(StatusCode.BadShutdown, "the server stops")

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - counted by the listener
        """Its sessions wait for it to come back."""
        self._server.sessions.lost(self)
        self._server.clients.discard(self)

    # Requests

    async def _take_large(self, event: Request) -> None:
        """Decode a request on a thread: megabytes of small items would hold the event loop."""
        try:
            request = await asyncio.to_thread(_decoded, event.body)
        except BaseException:
            self._connection.drop("its request was not decoded")
            raise
        deferred, self._deferred = self._deferred or [], None
        if self in self._server.clients:
            self._connection.resume_reading()
            self._take(event, request)
            self.link_events(deferred)
            self._connection.wake()

    def _take(self, event: Request, request: Structure | RemoteProtocolError) -> None:
        server = self._server
        server.requests += 1
        self._keep("received", event.body)
        try:
            if isinstance(request, RemoteProtocolError):
                raise request
            header = request.request_header  # type: ignore[attr-defined] # or it is none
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
        except Exception:  # noqa: BLE001 - a fault of one service: the client is told, others are served
            _log.exception("a service failed", extra={"service": call.service, "client": self.name})
            self.respond(call, ServiceError(StatusCode.BadInternalError))
        else:
            if response is not None:
                self.respond(call, response)

    def _serve(self, call: Call, request: Structure) -> Structure | None:
        """The response; None where it comes later."""
        if isinstance(request, structures.GetEndpointsRequest):
            return self._get_endpoints(request)
        if isinstance(request, structures.FindServersRequest):
            return self._find_servers(request)
        sessions, now_ns = self._server.sessions, self._server.clock.monotonic_ns()
        if isinstance(request, structures.CreateSessionRequest):
            return sessions.create(self, request, self._url(request.endpoint_url), now_ns)
        if isinstance(request, structures.ActivateSessionRequest):
            return self._activate(call, request)
        session = sessions.find(self, request.request_header, now_ns)  # type: ignore[attr-defined] # looked for before
        if isinstance(request, structures.CloseSessionRequest):
            sessions.close(session, delete_subscriptions=request.delete_subscriptions)
            return structures.CloseSessionResponse()
        if isinstance(request, structures.CancelRequest):
            return structures.CancelResponse(cancel_count=session.cancel(request.request_handle))
        session.requests[call.service] += 1
        try:
            return self._ask(call, session, request)
        except ServiceError:
            session.failures[call.service] += 1
            raise

    def _ask(self, call: Call, session: ServerSession, request: Structure) -> Structure | None:
        """One of the services that others bring."""
        service = self._server.services.get(type(request))
        if service is None:
            raise ServiceError(StatusCode.BadServiceUnsupported)
        if session.waiting >= WAITING_MAX:
            raise ServiceError(StatusCode.BadTooManyOperations, f"{WAITING_MAX} requests wait for an answer")
        session.wait(request, self, call)
        response = None
        is_late = False
        try:
            response = service(session, request, self._server.clock.wall_ns())
            is_late = response is None
        finally:
            if not is_late:
                session.forget(request)
        return response

    # Discovery

    def _url(self, asked: str | None) -> str:
        """Where the client reached us: behind NAT or in a container only it knows that."""
        return asked or self.session.endpoint_url or f"opc.tcp://{self._server.listener.address}"

    def _get_endpoints(self, request: structures.GetEndpointsRequest) -> Structure:
        endpoints = self._server.endpoints.descriptions(self._url(request.endpoint_url))
        profiles = set(request.profile_uris)
        return structures.GetEndpointsResponse(
            endpoints=[one for one in endpoints if not profiles or one.transport_profile_uri in profiles]
        )

    def _find_servers(self, request: structures.FindServersRequest) -> Structure:
        found = self._server.endpoints.describe(self._url(request.endpoint_url))
        is_meant = not request.server_uris or found.application_uri in request.server_uris
        return structures.FindServersResponse(servers=[found] if is_meant else [])

    # Logging in

    def _activate(self, call: Call, request: structures.ActivateSessionRequest) -> Structure | None:
        server = self._server
        session, who = server.sessions.begin_activation(self, request)
        if isinstance(who, Login):
            return server.sessions.activate(self, session, who, request, server.clock.monotonic_ns())
        self._logins += 1
        server.launch(f"{server.name}/login", self._check_password(call, request, session, who))
        return None

    async def _check_password(
        self, call: Call, request: structures.ActivateSessionRequest, session: ServerSession, who: Password
    ) -> None:
        """On a thread: comparing takes long, on purpose."""
        server = self._server
        try:
            login = Login(who.user, await server.role_of(who, self.host))
            now_ns = server.clock.monotonic_ns()
            response = server.sessions.activate(self, session, login, request, now_ns)
        except ServiceError as error:
            self.respond(call, error)
        else:
            self.respond(call, response)
        finally:
            self._logins -= 1
