"""The session lifecycle: creation, activation, transfer to another channel, closing and expiry
(Part 4, 5.7).
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Container, Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from drivers.opcua import structures
from drivers.opcua.security.endpoints import Endpoints
from drivers.opcua.security.logins import Login, Password, TokenContext, Users, check_client, read_token
from drivers.opcua.security.security_policies import NONCE_SIZE, POLICIES, sign, verify
from drivers.opcua.services import ServiceError
from drivers.opcua.session_eviction import choose_evicted
from drivers.opcua.structures import Structure
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.core.health.peer_log import PeerLog
from gateway.core.role import Role

_log = logging.getLogger("gateway.opcua")
# Limit (OPC UA): Sessions on the server.
# Beyond: The longest idle session of the peer with the most sessions is closed; sessions with a subscription
# go last. `BadTooManySessions` if each session is its peer's only one and has a subscription.
SESSIONS_MAX: Final = 100
# Limit (OPC UA): Additional sessions waiting for activation while the session table is full.
# Beyond: The oldest session of the peer with the most sessions is closed.
RESERVE_MAX: Final = 8
# Limit (OPC UA): Time between creating and activating a session.
# Beyond: The session is closed.
ACTIVATION_TIMEOUT_NS: Final = 10_000_000_000
TIMEOUT_MIN_MS: Final = 10_000.0
# Limit (OPC UA): Timeout of an idle session.
# Beyond: The requested timeout is revised.
TIMEOUT_MAX_MS: Final = 3_600_000.0
# Limit (OPC UA): Pending requests of one session.
# Beyond: `BadTooManyOperations`.
PENDING_REQUESTS_MAX: Final = 200


class Call(NamedTuple):
    """Identifies the request that a response belongs to."""

    request_id: int
    request_handle: int
    service: str  # the name of the request type


class Link(Protocol):
    """The connection that a session currently uses."""

    @property
    def name(self) -> str:
        """The client's host and port."""

    @property
    def policy_uri(self) -> str:
        """The URI of the channel's security policy."""

    @property
    def mode(self) -> SecurityMode:
        """The channel's security mode."""

    @property
    def certificate_chain(self) -> bytes | None:
        """The client's certificate, followed by the issuers that it sent to open the channel."""

    @property
    def certificate(self) -> bytes | None:
        """The client's certificate, or None on a channel without security."""

    @property
    def response_size_max(self) -> int:
        """The size in bytes of the largest response that the client accepts."""

    def admit(self) -> None:
        """Record that a session was activated on this connection."""

    def respond(self, call: Call, response: Structure | ServiceError) -> None:
        """Send a response, or a ServiceFault if `response` is an error."""


class _PendingRequest(NamedTuple):
    request: Structure  # kept alive so that its id() is not reused
    link: Link
    call: Call


class ServerSession:
    """One client's session. Implements `services.Session`."""

    def __init__(self, number: int, token: NodeId, name: str, link: Link, nonce: bytes) -> None:
        self.id: Final = NodeId(1, number)
        self.token: Final = token
        self.name: Final = name
        self.link: Link | None = link
        self.client = link.name
        self.certificate: Final = link.certificate
        self.certificate_chain = link.certificate_chain
        self.login: Login | None = None
        self.nonce = nonce
        self.timeout_ns = 0
        self.size_max = 0  # maximum response size that the client requested; 0 for no limit
        self.last_request_ns = 0  # monotonic time of the last request
        self.user = ""
        self.role = Role.VIEWER
        self.locale_ids: Sequence[str] = ()
        self.is_activated = False
        self.waiting_logins = 0  # password checks that have not ended
        # request count per service; `failures` counts the failed ones
        self.requests: Final[Counter[str]] = Counter()
        self.failures: Final[Counter[str]] = Counter()
        self.created_ns = 0  # monotonic creation time
        self.description = structures.ApplicationDescription()  # as sent by the client
        self.endpoint_url = ""
        self._waiting: dict[int, _PendingRequest] = {}  # by id() of the request, at most WAITING_MAX

    @property
    def host(self) -> str:
        """The client's address, without the port."""
        return self.client.rpartition(":")[0]

    @property
    def is_connected(self) -> bool:
        return self.link is not None

    @property
    def response_size_max(self) -> int:
        """The maximum response size in bytes: the lower of the connection's limit and the session's limit."""
        size = self.link.response_size_max if self.link is not None else 0
        return min(size, self.size_max) if self.size_max else size

    @property
    def ends_ns(self) -> int:
        """The monotonic time at which the session expires."""
        if self.waiting_logins:  # the server is late, not the client
            return self.last_request_ns + int(TIMEOUT_MAX_MS * 1e6)
        return self.last_request_ns + (self.timeout_ns if self.is_activated else ACTIVATION_TIMEOUT_NS)

    def add_pending(self, request: Structure, link: Link, call: Call) -> None:
        """Register a pending request, so that `respond` can respond to it later."""
        self._waiting[id(request)] = _PendingRequest(request, link, call)

    def remove_pending(self, request: Structure) -> None:
        """Remove a pending request that was handled immediately."""
        self._waiting.pop(id(request), None)

    @property
    def waiting(self) -> int:
        """The number of pending requests."""
        return len(self._waiting)

    def respond(self, request: Structure, response: Structure | ServiceError) -> bool:
        pending = self._waiting.pop(id(request), None)
        if pending is None or pending.link is not self.link:
            return False
        if isinstance(response, ServiceError):
            self.failures[pending.call.service] += 1
        pending.link.respond(pending.call, response)
        return True

    def cancel(self, request_handle: int) -> int:
        """Cancel the pending requests with this handle and return how many there were."""
        matching = [
            pending for pending in self._waiting.values() if pending.call.request_handle == request_handle
        ]
        for pending in matching:
            self.respond(pending.request, ServiceError(StatusCode.BadRequestCancelledByClient))
        return len(matching)

    def detach(self) -> None:
        """Detach the session from its connection and discard its pending requests."""
        self.link = None
        self._waiting.clear()


class Sessions:
    """The session table of a server."""

    def __init__(
        self,
        endpoints: Endpoints,
        users: Users,
        *,
        random: Callable[[int], bytes],
        closed: Callable[[ServerSession, bool], None],
        subscribers: Callable[[], Container[object]],
        sessions_max: int = SESSIONS_MAX,
        message_size_max: int = 0,
    ) -> None:
        """Create an empty session table.

        `closed(session, delete_subscriptions)` is called for each session that ends. `subscribers()` returns
        the sessions that have a subscription. `message_size_max` is the maximum request size in bytes that is
        announced to clients.
        """
        self._message_size_max: Final = message_size_max
        self.sessions_max: Final = sessions_max
        self.refused = 0
        self.evicted = 0
        self._subscribers: Final = subscribers
        self._peer_log: Final = PeerLog()
        self._login_log: Final = PeerLog()  # separate, so that logins cannot suppress warnings
        self._endpoints: Final = endpoints
        self._users: Final = users
        self._random: Final = random
        self._closed: Final = closed
        self._by_token: dict[NodeId, ServerSession] = {}
        self._count = 0
        self.timed_out = 0
        self.aborted = 0  # sessions that were evicted, or disconnected before activation

    @property
    def created_total(self) -> int:
        """The total number of sessions created."""
        return self._count

    def __len__(self) -> int:
        return len(self._by_token)

    def __iter__(self) -> Iterator[ServerSession]:
        return iter(list(self._by_token.values()))

    # Services

    def create(
        self, link: Link, request: structures.CreateSessionRequest, url: str, now_ns: int
    ) -> structures.CreateSessionResponse:
        """Handle CreateSession. `url` is the address that the client connected to."""
        endpoints, nonce = self._endpoints, request.client_nonce or b""
        if not endpoints.allows_sessions(link.mode):
            raise ServiceError(
                StatusCode.BadSecurityPolicyRejected, "sessions without security are not allowed"
            )
        if link.certificate is not None:
            if len(nonce) < NONCE_SIZE:
                raise ServiceError(
                    StatusCode.BadNonceInvalid, f"the client nonce is too short: {len(nonce)} bytes"
                )
            sent = request.client_certificate or b""  # may be followed by its issuers
            if not sent.startswith(link.certificate):
                raise ServiceError(
                    StatusCode.BadCertificateInvalid,
                    "the client certificate differs from that of the channel",
                )
            check_client(link.certificate_chain, request.client_description.application_uri, endpoints)
        self._free_slot(now_ns)
        self._count += 1
        token = NodeId(0, self._random(NONCE_SIZE))
        session = ServerSession(
            self._count, token, (request.session_name or "")[:256], link, self._random(NONCE_SIZE)
        )
        low, high = TIMEOUT_MIN_MS, TIMEOUT_MAX_MS
        timeout_ms = request.requested_session_timeout
        timeout_ms = min(max(timeout_ms, low), high) if timeout_ms > 0 else high  # NaN also gets the maximum
        session.timeout_ns = int(timeout_ms * 1e6)
        session.last_request_ns = session.created_ns = now_ns
        session.size_max = request.max_response_message_size
        session.description, session.endpoint_url = request.client_description, url
        self._by_token[token] = session
        return structures.CreateSessionResponse(
            session_id=session.id,
            authentication_token=token,
            revised_session_timeout=timeout_ms,
            server_nonce=session.nonce,
            server_certificate=endpoints.identity.certificate,
            server_endpoints=endpoints.descriptions(url),
            server_signature=self._signature(link, nonce),
            max_request_message_size=self._message_size_max,
        )

    def _signature(self, link: Link, nonce: bytes) -> structures.SignatureData:
        """Return the signature that proves that the server holds the private key of its certificate."""
        policy = POLICIES.get(link.policy_uri)
        if policy is None or link.certificate is None:
            return structures.SignatureData()
        return structures.SignatureData(
            algorithm=policy.signature_algorithm,
            signature=sign(policy, self._endpoints.identity.key, link.certificate + nonce),
        )

    def start_activation(
        self, link: Link, request: structures.ActivateSessionRequest
    ) -> tuple[ServerSession, Login | Password]:
        """Validate an ActivateSession request and return the session and the user's identity.

        If the identity is a `Password`, the caller must still check it.
        """
        session = self._by_token.get(request.request_header.authentication_token)
        if session is None:
            raise ServiceError(StatusCode.BadSessionIdInvalid, "the session is unknown or has timed out")
        if session.certificate != link.certificate or (not session.is_activated and session.link is not link):
            raise ServiceError(StatusCode.BadSecurityChecksFailed, "the session belongs to another client")
        self._check_signature(link, session, request.client_signature)
        proof = TokenContext(link.policy_uri, link.mode, session.nonce)
        return session, read_token(request, proof, self._endpoints, self._users)

    def _check_signature(
        self, link: Link, session: ServerSession, signature: structures.SignatureData
    ) -> None:
        policy = POLICIES.get(link.policy_uri)
        if policy is None or link.certificate is None:
            return
        key = x509.load_der_x509_certificate(link.certificate).public_key()
        assert isinstance(key, rsa.RSAPublicKey)  # already validated when the channel was opened
        data = self._endpoints.identity.certificate + session.nonce
        if not verify(policy, key, data, signature.signature or b""):
            raise ServiceError(
                StatusCode.BadApplicationSignatureInvalid,
                "the signature does not match the client's certificate",
            )

    def require_open(self, session: ServerSession) -> None:
        """Raise ServiceError if a session was closed during its login."""
        if session.token not in self._by_token:
            raise ServiceError(StatusCode.BadSessionClosed, "the session was closed during the login")

    def activate(
        self,
        link: Link,
        session: ServerSession,
        login: Login,
        request: structures.ActivateSessionRequest,
        now_ns: int,
    ) -> structures.ActivateSessionResponse:
        """Activate a session for an authenticated user and attach it to `link`."""
        self.require_open(session)
        if session.is_activated and session.link is not link and session.user != login.user:
            raise ServiceError(StatusCode.BadIdentityTokenRejected, "the session belongs to another user")
        if not session.is_activated:
            self._free_activation_slot(session, now_ns)
        if session.link is not link:
            session.detach()
            session.link = link
            session.client, session.certificate_chain = link.name, link.certificate_chain
        is_login = not session.is_activated or session.user != login.user
        if is_login and self._login_log.is_due(session.host, (login, link.mode), now_ns):
            facts = {"client": link.name, "user": login.user or "anonymous", "role": login.role.name.lower()}
            _log.info("OPC UA client logged in", extra=facts | {"security": link.mode.name.lower()})
        session.login, session.user, session.role = login, login.user, login.role
        link.admit()
        session.locale_ids = tuple(locale for locale in request.locale_ids if locale)
        session.is_activated = True
        session.last_request_ns = now_ns
        session.nonce = self._random(NONCE_SIZE)
        return structures.ActivateSessionResponse(server_nonce=session.nonce)

    def find(self, link: Link, header: structures.RequestHeader, now_ns: int) -> ServerSession:
        """Return the activated session that a request belongs to. Raises ServiceError."""
        session = self._by_token.get(header.authentication_token)
        if session is None or session.link is not link:
            raise ServiceError(StatusCode.BadSessionIdInvalid, "the session is unknown or has timed out")
        if not session.is_activated:
            self.close(session, delete_subscriptions=True)
            raise ServiceError(StatusCode.BadSessionNotActivated, "the session has not been activated")
        session.last_request_ns = now_ns
        return session

    def close(self, session: ServerSession, *, delete_subscriptions: bool) -> None:
        """Close a session and remove it from the table."""
        if self._by_token.pop(session.token, None) is not None:
            self._closed(session, delete_subscriptions)
            session.detach()

    def refresh_users(self) -> None:
        """Apply role changes, and close the sessions whose user, password or user certificate is gone.

        Raises UsersError.
        """
        accounts = self._users.accounts()
        for session in self:
            if session.login is None or not session.user:
                continue
            account = accounts.get(session.user)
            if account is not None and session.login.is_still_valid(account, self._users):
                session.role = account.role
            else:
                facts = {"client": session.client, "user": session.user}
                _log.info("OPC UA session closed: its login is no longer valid", extra=facts)
                self.close(session, delete_subscriptions=True)

    # Disconnection and expiry

    def lost(self, link: Link) -> None:
        """Handle a lost connection. Activated sessions stay open for a reconnect; the others are closed."""
        for session in self:
            if session.link is link:
                session.detach()
                if not session.is_activated:
                    self.aborted += 1
                    self.close(session, delete_subscriptions=True)

    def next_expiry_ns(self) -> int | None:
        """Return the monotonic time at which the next session expires, or None if there are no sessions."""
        return min((session.ends_ns for session in self._by_token.values()), default=None)

    def expire(self, now_ns: int) -> None:
        """Close the sessions that have timed out."""
        for session in self:
            if session.ends_ns <= now_ns:
                self.timed_out += 1
                self.close(session, delete_subscriptions=False)

    def _free_slot(self, now_ns: int) -> None:
        """Free a slot for a new session.

        It is not activated yet, so it must not displace a connected user.
        """
        self.expire(now_ns)
        if len(self) < self.sessions_max:
            return
        unactivated = [session for session in self if not session.is_activated]
        if len(self) > self.sessions_max and len(unactivated) < RESERVE_MAX:
            return
        if (chosen := choose_evicted(unactivated) or self._longest_disconnected()) is not None:
            self._evict(chosen)
        elif choose_evicted(list(self), self._subscribers()) is None:
            raise self._reject_session()

    def _free_activation_slot(self, new: ServerSession, now_ns: int) -> None:
        activated = [session for session in self if session.is_activated]
        if len(activated) < self.sessions_max:
            return
        chosen = self._longest_disconnected() or choose_evicted(activated, self._subscribers())
        if chosen is None:
            self.close(new, delete_subscriptions=True)
            raise self._reject_session()
        if self._peer_log.is_due(chosen.host, "evicted", now_ns):
            facts = {"client": chosen.client, "limit": self.sessions_max}
            _log.warning(
                "OPC UA session closed because the session table is full; logged once an hour per peer",
                extra=facts,
            )
        self._evict(chosen)

    def _longest_disconnected(self) -> ServerSession | None:
        disconnected = (session for session in self if not session.is_connected)
        return min(disconnected, key=lambda session: session.last_request_ns, default=None)

    def _evict(self, session: ServerSession) -> None:
        """Close a session. Its subscriptions remain for a transfer."""
        self.aborted += 1
        self.evicted += 1
        self.close(session, delete_subscriptions=not session.is_activated)

    def _reject_session(self) -> ServiceError:
        self.refused += 1
        return ServiceError(StatusCode.BadTooManySessions, f"all {self.sessions_max} sessions are in use")
