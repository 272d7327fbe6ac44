"""Whoever connects to this member: other members and clients, and who of them may."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.aio.listener import Connection, EvictionPolicy, Limits, Listener, Medium, Peer
from gateway.aio.pump import Pump
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.cluster.admission import FORGOTTEN
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.memory_check import MemoryCheck
from gateway.cluster.wire.frames import Ask, Condition, Greeting, Hello, Reply
from gateway.cluster.wire.sessions import Asked, Event, Received, Receiver, SnapshotReceived
from gateway.core.admission import Phase
from gateway.core.clock import Clock
from gateway.core.errors import RemoteProtocolError

_log = logging.getLogger("gateway.cluster")

CLIENTS_MAX: Final = 256
MEMBERS_CONNECTIONS_MAX: Final = 32  # of 7: one for messages, one for a snapshot each, and old ones


class Identity(msgspec.Struct, frozen=True):
    """Who we are, and what proves it. Without TLS contexts anybody can pass for a member."""

    cluster: str
    node: NodeId
    client: ssl.SSLContext | None = None
    server: ssl.SSLContext | None = None


def contexts(files: TlsFiles) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """(to connect with, to listen with). Raises `TlsFault`. Nobody here is older than TLS 1.3."""
    made = client_context(files), server_context(files)
    for context in made:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    return made


def name_of(cluster: str, node: NodeId) -> str:
    """The DNS name that the certificate of a member must bear."""
    return f"member-{node}.{cluster}"


def client_name_of(cluster: str) -> str:
    """The DNS name that the certificate of a client must bear; a member's will do as well."""
    return f"client.{cluster}"


class MessageReceiver(Protocol):
    """Who gets what members say."""

    def receive(self, sender: NodeId, messages: tuple[tuple[int, bytes], ...]) -> None:
        """Messages of a member."""
        ...

    def hear(self, sender: NodeId, condition: Condition) -> None:
        """How a member is."""
        ...

    def receive_snapshot(self, received: SnapshotReceived, taken: Callable[[], None]) -> None:
        """A snapshot of a member; `taken` once it is durable."""
        ...

    def receive_asks(self, asks: tuple[Ask, ...], reply: Callable[[Reply], None]) -> None:
        """What a client wants; `reply` is called once for each."""
        ...

    def leader(self) -> NodeId:
        """Who leads, as far as is known."""
        ...

    def forgot(self, sender: NodeId) -> None:
        """A member has forgotten what it promised, as we remember: it is to hear so."""
        ...

    def reminded(self, by: NodeId, reason: str) -> None:
        """What we have forgotten, as another member remembers; empty for nothing."""
        ...


class IncomingConnections:
    """Listens for them. `known`: members that may come."""

    def __init__(
        self,
        identity: Identity,
        host: str,
        port: int,
        *,
        household: MessageReceiver,
        memory: MemoryCheck,
        clock: Clock,
    ) -> None:
        """`host`, `port`: where to listen."""
        self.identity: Final = identity
        self.household: Final = household
        self.memory: Final = memory
        self.forgetful: Final[dict[NodeId, str]] = {}  # members that may not take part, and what they lack
        self.known: set[NodeId] = set()
        self.clients = 0
        self.answered: Final[set[Connection]] = set()  # with something to send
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
        """For a client on this machine, whom its user proves instead of a certificate."""
        peer = Peer("local", 0, names=(client_name_of(self.identity.cluster),))
        connection = Connection(peer, self.clock.monotonic_ns())
        loop, incoming = asyncio.get_running_loop(), _IncomingConnection(self, connection)
        pump = Pump(incoming, clock=self.clock, loop=loop, traffic=connection.traffic)
        connection.adopt(pump)
        return pump

    def flush(self) -> None:
        """Send the answers that came up: one frame for each client."""
        for connection in self.answered:
            connection.flush()
        self.answered.clear()

    def judge(self, hello: Hello | Greeting, names: Sequence[str]) -> str:
        """Why somebody is refused; empty where he is welcome. `names`: those in his certificate."""
        identity = self.identity
        if hello.cluster != identity.cluster:
            return f"found cluster {hello.cluster!r}, expected {identity.cluster!r}"
        if isinstance(hello, Greeting):
            if self.clients >= CLIENTS_MAX:
                return f"{CLIENTS_MAX} clients are here already"
            name = client_name_of(identity.cluster)
            is_member = any(name_of(identity.cluster, node) in names for node in self.known)
            return "" if identity.server is None or is_member else _not_for(name, names)
        if hello.to != identity.node:
            return f"found a call for member {hello.to}, this is member {identity.node}"
        unproven = "" if identity.server is None else _not_for(name_of(hello.cluster, hello.sender), names)
        if not unproven and (reason := self.memory.judge_origin(hello)):
            return reason  # also to an old member that the restored cluster's configuration omits
        if hello.sender == identity.node or hello.sender not in self.known:
            return f"member {hello.sender} is not known here"
        if unproven:
            return unproven
        if self.memory.is_premature(hello):
            return f"member {identity.node} is joining, and member {hello.sender} takes no part now"
        self.memory.learn_origin(hello, self.known - {identity.node})
        return self._judge_memory(hello)

    def _judge_memory(self, hello: Hello) -> str:
        """Whoever has forgotten what he promised takes no part: he, or this member."""
        sender, own = hello.sender, self.identity.node
        reason = self.memory.own_loss(hello)
        self.household.reminded(sender, reason)
        if reason:
            return f"member {own} is not the one that member {sender} remembers: {reason}"
        reason = self.memory.judge(hello)
        if not reason:
            self.forgetful.pop(sender, None)
            return ""
        if self.forgetful.get(sender) != reason:
            self.forgetful[sender] = reason
            self.household.forgot(sender)
            _log.error(
                "a member has forgotten what it promised, and is refused: remove it, and join it under a new"
                " number",
                extra={"member": sender, "reason": reason},
            )
        return f"member {sender} {FORGOTTEN}: {reason}"


class _IncomingConnection:
    """A connection to us. An `Owner`."""

    def __init__(self, incoming: IncomingConnections, connection: Connection) -> None:
        self._incoming: Final = incoming
        self._connection: Final = connection
        self._is_client = False
        self._hello: Hello | None = None
        self.session: Final = Receiver(
            self._judge, incoming.clock.monotonic_ns(), leader=incoming.household.leader
        )

    def _judge(self, hello: Hello | Greeting) -> str:
        reason = self._incoming.judge(hello, self._connection.peer.names)
        if isinstance(hello, Greeting) and not reason:
            self._is_client = True
            self._incoming.clients += 1
        elif isinstance(hello, Hello):
            self._hello = hello
        return reason

    def link_up(self) -> None:
        """They speak first."""

    def link_events(self, events: list[Event]) -> None:
        """What a member or a client says."""
        household = self._incoming.household
        for event in events:
            if isinstance(event, Received):
                if self._hello is None or not self._incoming.memory.hear(self._hello, event.records):
                    raise RemoteProtocolError(f"member {event.sender} was started again, or runs twice")
                if event.condition is not None:
                    self._incoming.forgetful.pop(event.sender, None)  # only a copy of it was refused
                    household.hear(event.sender, event.condition)
                household.receive(event.sender, event.messages)
            elif isinstance(event, Asked):
                household.receive_asks(event.asks, self._reply)
            elif isinstance(event, SnapshotReceived):
                household.receive_snapshot(event, self._taken)

    def _reply(self, reply: Reply) -> None:
        self.session.reply(reply)
        self._incoming.answered.add(self._connection)

    def _taken(self) -> None:
        self.session.taken()
        self._connection.wake()

    def link_is_valid(self) -> bool:
        """Return whether a member or a client has been accepted."""
        return self.session.is_accepted

    def link_phase(self) -> Phase:
        """Return whether the connection is in use."""
        return Phase.ANSWERING if self.session.is_busy else Phase.IDLE

    def link_closing(self) -> None:
        """Nothing to say."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - they come again
        """Room for another client."""
        self._incoming.clients -= self._is_client


def _not_for(name: str, names: Sequence[str]) -> str:
    """What is wrong with a certificate for `names`; empty where nothing is."""
    if name in names:
        return ""
    return f"found a certificate for {', '.join(names) or 'nobody'}, expected {name}"
