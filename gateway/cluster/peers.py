"""Outgoing connections to the other members: one to each for messages, and another for a snapshot."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

import msgspec

from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.pump import Pump, Traffic
from gateway.aio.transport.tcp import TcpOpener
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.incoming import Identity, member_dns_name
from gateway.cluster.membership.state_loss import StateLossCheck
from gateway.cluster.wire.frames import VERSION, Condition, Hello
from gateway.cluster.wire.sessions import (
    QUEUE_BYTES_MAX,
    Accepted,
    Delivered,
    Event,
    Rejected,
    Sender,
    SnapshotAcknowledged,
    SnapshotSender,
)
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.disk.written_formats import version_to_write

_log = logging.getLogger("gateway.cluster")

_FIRST_WAIT_S: Final = 0.05
_LIMIT_WAIT_S: Final = 2.0  # short, so that a member that comes back is reconnected soon
WAITING: Final = QueueLimit(
    noun="cluster_peer",
    unit="bytes",
    what="data queued for another member",
    beyond="messages are dropped, and the algorithm resends them",
    lost_unit="messages",
    labels=("member",),
)


class MemberAddress(msgspec.Struct, frozen=True):
    """A member's network address."""

    host: str
    port: int


class _Peer:
    """The outgoing connection to one member. Implements `Owner`."""

    def __init__(
        self,
        identity: Identity,
        node: NodeId,
        address: MemberAddress,
        *,
        memory: StateLossCheck,
        clock: Clock,
        lost: Callable[[NodeId], None],
        on_handshake: Callable[[], None],
        on_delivered: Callable[[], None],
    ) -> None:
        self.session: Final = Sender(_hello(identity, node))
        self.rejection = ""
        self._memory: Final = memory
        opener = TcpOpener(
            address.host,
            address.port,
            tls=identity.client,
            server_name=member_dns_name(identity.cluster, node),
        )
        self._lost: Final = lost
        self._on_handshake: Final = on_handshake
        self._on_delivered: Final = on_delivered
        self.address: Final = address
        self.node: Final = node
        self.endpoint: Final = Endpoint(
            f"member {node}",
            opener,
            clock=clock,
            backoff=Backoff(first_s=_FIRST_WAIT_S, limit_s=_LIMIT_WAIT_S),
            back=RestoredWhen.OWNER,
            is_device=False,
        )

    def link_up(self) -> None:
        """Send the handshake."""
        self.session.hello = self._memory.complete_hello(self.session.hello)
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """Handle the member's acceptance or rejection of the handshake, and the delivery of data."""
        for event in events:
            if isinstance(event, Delivered):
                self._on_delivered()
            elif isinstance(event, Accepted):
                self.rejection = ""
                releases = self._memory.releases
                releases.on_welcome(self.node, self.session.welcome)
                if releases.is_too_old(self.node):
                    _log.error(
                        "ignoring a member whose release is too old",
                        extra={"member": self.node, "reason": releases.describe_too_old(self.node)},
                    )
                self.endpoint.mark_established()
                self._on_handshake()
            elif isinstance(event, Rejected):
                if event.reason != self.rejection:
                    self.rejection = event.reason
                    _log.error(
                        "another member rejected this member",
                        extra={"member": self.node, "reason": event.reason},
                    )
                    self._on_handshake()
                self.endpoint.drop(event.reason)

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - the endpoint logs it
        """Report the member as unreachable, because messages in flight may be lost."""
        self._lost(self.node)


class _SnapshotConnection:
    """A connection that sends one snapshot. Implements `Owner`."""

    def __init__(self, session: SnapshotSender) -> None:
        self.session: Final = session
        self.is_taken = False
        self.pump: Pump | None = None

    def link_up(self) -> None:
        """Send the handshake, which announces the snapshot."""
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """Close the connection once the snapshot is accepted or rejected."""
        for event in events:
            if isinstance(event, SnapshotAcknowledged | Rejected):
                self.is_taken = isinstance(event, SnapshotAcknowledged)
                assert self.pump is not None
                self.pump.drop("done")

    def link_down(self, reason: str) -> None:
        """Do nothing, because the sending task waits for the connection to close."""


class Peers:
    """The connections to all other members.

    `spawn` starts a long-running task, and `launch` a one-off task.
    """

    def __init__(
        self,
        identity: Identity,
        *,
        memory: StateLossCheck,
        lost: Callable[[NodeId], None],
        accepted: Callable[[], None],
        delivered: Callable[[], None],
        clock: Clock,
        spawn: Callable[[str, Callable[[], Coroutine[Any, Any, None]]], None],
        launch: Launch,
    ) -> None:
        """`accepted` is called when a member accepts this one, and when it rejects it for a new reason.

        `delivered` is called when the result of `sending` may change.
        """
        self.identity: Final = identity
        self._memory: Final = memory
        self._lost: Final = lost
        self._accepted: Final = accepted
        self._delivered: Final = delivered
        self._clock: Final = clock
        self._spawn: Final = spawn
        self._launch: Final = launch
        self._peers: dict[NodeId, _Peer] = {}

    def connect(self, node: NodeId, address: MemberAddress) -> None:
        """Maintain a connection to a member from now on."""
        if node != self.identity.node and node not in self._peers:
            peer = _Peer(
                self.identity,
                node,
                address,
                memory=self._memory,
                clock=self._clock,
                lost=self._lost,
                on_handshake=self._accepted,
                on_delivered=self._delivered,
            )
            self._peers[node] = peer
            self._spawn(peer.endpoint.name, lambda: peer.endpoint.keep_connected(peer))

    def disconnect(self, node: NodeId) -> str:
        """Remove a member, and return the name of its connection task for the caller to stop."""
        return self._peers.pop(node).endpoint.name if node in self._peers else ""

    def reconnect(self, node: NodeId) -> None:
        """Reconnect to a member, so that the new handshake tells it which state it has lost."""
        if node in self._peers:
            self._peers[node].endpoint.drop("the member has lost its state")

    def post(self, to: NodeId, group: int, message: bytes, *, is_urgent: bool = False) -> bool:
        """Queue a message for the next `flush`. Return False if it is dropped."""
        peer = self._peers.get(to)
        return peer is not None and peer.session.post(group, message, is_urgent=is_urgent)

    def sending(self, group: int) -> list[NodeId]:
        """Return the members for which data of a group is waiting. Call this after `flush`."""
        return [
            node
            for node, peer in self._peers.items()
            if peer.session.queue.size_bytes and peer.session.queue.has_data(group)
        ]

    def send_condition(self, to: NodeId, condition: Condition) -> None:
        """Queue this member's condition report for the next `flush`."""
        if to in self._peers:
            self._peers[to].session.send_condition(condition)

    def flush(self) -> bool:
        """Send the queued messages, as far as each line allows. Return whether data is left."""
        left_bytes = 0
        for peer in self._peers.values():
            if peer.session.is_waiting:
                peer.session.records = self._memory.records
                peer.endpoint.flush()
                left_bytes += peer.session.queue.size_bytes
        return left_bytes > 0

    def post_snapshot(
        self, to: NodeId, group: int, *, term: int, data: bytes, ended: Callable[[bool], None]
    ) -> None:
        """Send a snapshot on a separate connection, and call `ended` with whether it was accepted."""
        self._launch(f"snapshot for member {to}", self._send_snapshot(to, group, term, data, ended))

    async def _send_snapshot(
        self, to: NodeId, group: int, term: int, data: bytes, ended: Callable[[bool], None]
    ) -> None:
        identity, peer = self.identity, self._peers.get(to)
        if peer is None or self._memory.releases.is_too_old(to):
            ended(False)
            return
        hello = _hello(identity, to, group, term, len(data))
        connection = _SnapshotConnection(
            SnapshotSender(self._memory.complete_hello(hello), data, self._clock.monotonic_ns())
        )
        address, name = peer.address, member_dns_name(identity.cluster, to)
        opener = TcpOpener(address.host, address.port, tls=identity.client, server_name=name)

        def new_pump() -> Pump:
            connection.pump = Pump(
                connection, clock=self._clock, loop=asyncio.get_running_loop(), traffic=Traffic()
            )
            return connection.pump

        try:
            pump = await opener.open(new_pump)
            await pump.lost
        except OSError:
            pass  # the message connection reports the cause
        finally:
            ended(connection.is_taken)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth of each member's send queue."""
        waiting = (
            WAITING.at(peer.session.waiting_bytes, QUEUE_BYTES_MAX, peer.session.dropped, str(node))
            for node, peer in self._peers.items()
        )
        return tuple(waiting)

    def rejections(self) -> dict[NodeId, str]:
        """Return the rejection reason of each member that rejects this one."""
        return {node: peer.rejection for node, peer in self._peers.items() if peer.rejection}

    def connected(self) -> set[NodeId]:
        """Return the members that have accepted this member's connection."""
        return {node for node, peer in self._peers.items() if peer.session.is_accepted}

    def too_old(self) -> dict[NodeId, str]:
        """Return the sentence about each connected member whose release is too old."""
        releases = self._memory.releases
        return {
            node: releases.describe_too_old(node)
            for node in sorted(self.connected())
            if releases.is_too_old(node)
        }


def _hello(identity: Identity, to: NodeId, group: int = 0, term: int = 0, size: int = 0) -> Hello:
    newest = version_to_write("members")
    return Hello(VERSION, identity.cluster, identity.node, to, group, term, size, newest=newest)
