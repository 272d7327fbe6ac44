"""Accepts and authenticates the connections that other members and clients open to this member."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.aio.server.listener import Connection, EvictionPolicy, Limits, Listener, Medium, Peer
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.aio.transport.pump import Pump
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.membership.duplicates import Duplicates
from gateway.cluster.membership.releases import local_release
from gateway.cluster.membership.state_loss import StateLossCheck
from gateway.cluster.wire.frames import ClientHello, ClientRequest, Condition, Hello, Reply
from gateway.cluster.wire.origins import LOST_STATE_REASON
from gateway.cluster.wire.sessions import Event, Received, Receiver, RequestsReceived, SnapshotReceived
from gateway.core.clock import Clock
from gateway.core.errors import RemoteProtocolError
from gateway.core.health.admission import Phase

_log = logging.getLogger("gateway.cluster")

CLIENTS_MAX: Final = 256
# for 7 members: one each for messages, one for a snapshot, and stale connections
MEMBERS_CONNECTIONS_MAX: Final = 32


class Identity(msgspec.Struct, frozen=True):
    """This member's identity and TLS contexts. Without TLS, anyone can impersonate a member."""

    cluster: str
    node: NodeId
    client: ssl.SSLContext | None = None
    server: ssl.SSLContext | None = None


def contexts(files: TlsFiles) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Return the (client, server) TLS contexts, which require TLS 1.3. Raises `TlsFileError`."""
    files.require_pem()
    pair = client_context(files), server_context(files)
    for context in pair:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    return pair


def member_dns_name(cluster: str, node: NodeId) -> str:
    """Return the DNS name that a member's certificate must contain."""
    return f"member-{node}.{cluster}"


def client_name_of(cluster: str) -> str:
    """Return the DNS name that a client's certificate must contain.

    A member's certificate is accepted too.
    """
    return f"client.{cluster}"


class MessageReceiver(Protocol):
    """The handler of everything that arrives on incoming connections."""

    def receive(self, sender: NodeId, messages: tuple[tuple[int, bytes], ...]) -> None:
        """Handle messages from a member."""
        ...

    def receive_condition(self, sender: NodeId, condition: Condition) -> None:
        """Handle a member's condition report."""
        ...

    def receive_snapshot(self, received: SnapshotReceived, on_stored: Callable[[], None]) -> None:
        """Handle a snapshot from a member, and call `on_stored` once it is durable."""
        ...

    def receive_requests(
        self, requests: tuple[ClientRequest, ...], reply: Callable[[Reply], None], *, is_local: bool
    ) -> None:
        """Handle client requests, and call `reply` once for each.

        `is_local` is true for a client of `admit`.
        """
        ...

    def leader(self) -> NodeId:
        """Return the current leader, as far as it is known."""
        ...

    def on_peer_lost_state(self, sender: NodeId) -> None:
        """Handle a member that our records show to have lost its state. It must be notified."""
        ...

    def report_lost_state(self, by: NodeId, reason: str) -> None:
        """Handle another member's report of state that this member has lost.

        `reason` is empty if there is none.
        """
        ...


def unknown_member(node: NodeId) -> str:
    """Return the rejection of a member that is not configured. Members of other releases compare the text."""
    return f"unknown member {node}"


class IncomingConnections:
    """The listener for members and clients. `known` holds the members that may connect."""

    def __init__(
        self,
        identity: Identity,
        host: str,
        port: int,
        *,
        receiver: MessageReceiver,
        memory: StateLossCheck,
        clock: Clock,
    ) -> None:
        """Create the listener for `host` and `port`."""
        self.identity: Final = identity
        self.receiver: Final = receiver
        self.memory: Final = memory
        self.lost_state: Final[dict[NodeId, str]] = {}  # members rejected for lost state, and what they lack
        self.duplicates: Final = Duplicates()
        self.known: set[NodeId] = set()
        self.clients = 0
        self.receiving: Final[dict[Connection, NodeId]] = {}  # senders of large messages that are incomplete
        self.unflushed: Final[set[Connection]] = set()  # connections with responses to send
        self.clock: Final = clock
        self.listener: Final = Listener(
            "cluster",
            host,
            port,
            accept=lambda connection: _IncomingConnection(self, connection),
            clock=clock,
            over=Medium.TLS if identity.server is not None else Medium.TCP,
            tls=identity.server,
            limits=Limits(
                connections_max=CLIENTS_MAX + MEMBERS_CONNECTIONS_MAX, full=EvictionPolicy.DROP_IDLE
            ),
        )

    def admit(self) -> Pump:
        """Create a connection for a local client, which is authenticated by its system user instead of a
        certificate.
        """
        peer = Peer("local", 0, names=(client_name_of(self.identity.cluster),))
        connection = Connection(peer, self.clock.monotonic_ns())
        loop, incoming = asyncio.get_running_loop(), _IncomingConnection(self, connection, is_local=True)
        pump = Pump(incoming, clock=self.clock, loop=loop, traffic=connection.traffic)
        connection.adopt(pump)
        return pump

    def disconnect(self, node: NodeId) -> None:
        """Close the connections that were accepted with a member's certificate."""
        name = member_dns_name(self.identity.cluster, node)
        for connection in list(self.listener.connections):
            if name in connection.peer.names:
                connection.drop(f"member {node} is no longer in `members`")

    def flush(self) -> None:
        """Send the pending responses, in one frame per client."""
        for connection in self.unflushed:
            connection.flush()
        self.unflushed.clear()

    def check_peer(self, hello: Hello | ClientHello, names: Sequence[str], host: str = "") -> str:
        """Return why a peer is rejected, or an empty string if it is accepted.

        `names` are from its certificate, and `host` is where it connects from.
        """
        identity = self.identity
        if hello.cluster != identity.cluster:
            return f"found cluster {hello.cluster!r}, expected {identity.cluster!r}"
        if isinstance(hello, ClientHello):
            if self.clients >= CLIENTS_MAX:
                return f"too many clients: the limit is {CLIENTS_MAX}"
            name = client_name_of(identity.cluster)
            is_member = any(member_dns_name(identity.cluster, node) in names for node in self.known)
            return "" if identity.server is None or is_member else _certificate_error(name, names)
        if hello.to != identity.node:
            return f"found a connection for member {hello.to}, but this is member {identity.node}"
        certificate_error = (
            ""
            if identity.server is None
            else _certificate_error(member_dns_name(hello.cluster, hello.sender), names)
        )
        if not certificate_error and (reason := self.memory.check_origin(hello)):
            return reason  # also sent to an old member that the restored cluster's configuration omits
        if hello.sender == identity.node or hello.sender not in self.known:
            return unknown_member(hello.sender)
        if certificate_error:
            return certificate_error
        if self.memory.is_premature(hello):
            return f"member {identity.node} is joining, and member {hello.sender} is not participating yet"
        self.memory.learn_origin(hello, self.known - {identity.node})
        return self._check_state(hello, host)

    def _check_state(self, hello: Hello, host: str) -> str:
        """Return a rejection reason if the peer or this member has lost acknowledged state, or an empty
        string.
        """
        sender, local_node = hello.sender, self.identity.node
        reason = self.memory.local_state_loss(hello)
        self.receiver.report_lost_state(sender, reason)
        if reason:
            return (
                f"member {local_node} does not have the state that member {sender} recorded for it: {reason}"
            )
        now_ns = self.clock.monotonic_ns()
        has_rival = bool(hello.runs) and self.duplicates.has_rival(hello, now_ns)
        reason = self.memory.check_peer(hello, may_record=not has_rival)
        if not reason and not has_rival:
            self.lost_state.pop(sender, None)
            return ""
        self.duplicates.on_rejected(sender, hello.runs[-1].id, host, now_ns)
        if not reason:
            return f"another gateway is still connected as member {sender}"
        # A reconnection would reach the original instead of the duplicate, and interrupt its work.
        if self.lost_state.get(sender) != reason and not self.duplicates.host_of(sender, now_ns):
            self.lost_state[sender] = reason
            self.receiver.on_peer_lost_state(sender)
            _log.error(
                "rejected a member that has lost its state: remove it, and rejoin it under a new number",
                extra={"member": sender, "reason": reason},
            )
        return f"member {sender} {LOST_STATE_REASON}: {reason}"


class _IncomingConnection:
    """One incoming connection. Implements `Owner`."""

    def __init__(
        self, incoming: IncomingConnections, connection: Connection, *, is_local: bool = False
    ) -> None:
        self._incoming: Final = incoming
        self._is_local: Final = is_local
        self._connection: Final = connection
        self._is_client = False
        self._hello: Hello | None = None
        self.session: Final = Receiver(
            self._check_peer,
            incoming.clock.monotonic_ns(),
            leader=incoming.receiver.leader,
            release=local_release(),
        )

    def _check_peer(self, hello: Hello | ClientHello) -> str:
        reason = self._incoming.check_peer(hello, self._connection.peer.names, self._connection.peer.host)
        if isinstance(hello, ClientHello) and not reason:
            self._is_client = True
            self._incoming.clients += 1
        elif isinstance(hello, Hello):
            self._hello = hello
        return reason

    def link_up(self) -> None:
        """Do nothing, because the peer sends first."""

    def link_events(self, events: list[Event]) -> None:
        """Dispatch the events from a member or a client."""
        receiver = self._incoming.receiver
        for event in events:
            if isinstance(event, Received):
                if self._hello is None or not self._incoming.memory.record_log_length(
                    self._hello, event.records
                ):
                    raise RemoteProtocolError(f"member {event.sender} was restarted or is running twice")
                if self.session.is_within_message:
                    self._incoming.receiving[self._connection] = event.sender
                else:
                    self._incoming.receiving.pop(self._connection, None)
                if event.condition is not None:
                    # the rejected peer was only a copy of this member
                    self._incoming.lost_state.pop(event.sender, None)
                    self._incoming.duplicates.on_report(self._hello, self._incoming.clock.monotonic_ns())
                    receiver.receive_condition(event.sender, event.condition)
                receiver.receive(event.sender, event.messages)
            elif isinstance(event, RequestsReceived):
                receiver.receive_requests(event.asks, self._reply, is_local=self._is_local)
            elif isinstance(event, SnapshotReceived):
                receiver.receive_snapshot(event, self._on_snapshot_stored)

    def _reply(self, reply: Reply) -> None:
        self.session.reply(reply)
        self._incoming.unflushed.add(self._connection)

    def _on_snapshot_stored(self) -> None:
        self.session.acknowledge_snapshot()
        self._connection.wake()

    def link_is_valid(self) -> bool:
        """Return whether a member or a client has been accepted."""
        return self.session.is_accepted

    def link_phase(self) -> Phase:
        """Return whether the connection is in use."""
        return Phase.ANSWERING if self.session.is_busy else Phase.IDLE

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - peers reconnect
        """Release the client's slot, and forget an incomplete message."""
        self._incoming.receiving.pop(self._connection, None)
        self._incoming.clients -= self._is_client
        self._incoming.duplicates.on_closed(self._hello)


def _certificate_error(name: str, names: Sequence[str]) -> str:
    """Return an error message if `name` is not among a certificate's `names`, or an empty string."""
    if name in names:
        return ""
    return f"found a certificate for {', '.join(names) or 'no name'}, expected {name}"
