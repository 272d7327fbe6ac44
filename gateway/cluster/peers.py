"""What goes out to other members: one connection to each, and one more for a snapshot."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

import msgspec

from gateway.aio.backoff import Backoff
from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.aio.pump import Pump, Traffic
from gateway.aio.tcp import TcpOpener
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.incoming import Identity, name_of
from gateway.cluster.memory_check import MemoryCheck
from gateway.cluster.wire.frames import VERSION, Condition, Hello
from gateway.cluster.wire.sessions import (
    QUEUE_BYTES_MAX,
    Accepted,
    Event,
    Rejected,
    Sender,
    SnapshotSender,
    SnapshotTaken,
)
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.disk.written_formats import version_to_write

_log = logging.getLogger("gateway.cluster")

_FIRST_WAIT_S: Final = 0.05
_LIMIT_WAIT_S: Final = 2.0  # a member that comes back must be heard soon
WAITING: Final = Bound(
    noun="cluster_peer",
    unit="bytes",
    what="data for another member that are not sent yet",
    beyond="messages are dropped, and sent again by the algorithm",
    lost_unit="messages",
    labels=("member",),
)


class MemberAddress(msgspec.Struct, frozen=True):
    """Where a member is reached."""

    host: str
    port: int


class _Peer:
    """Our connection to one member. An `Owner`."""

    def __init__(
        self,
        identity: Identity,
        node: NodeId,
        place: MemberAddress,
        *,
        memory: MemoryCheck,
        clock: Clock,
        lost: Callable[[NodeId], None],
        answered: Callable[[], None],
    ) -> None:
        self.session: Final = Sender(_hello(identity, node))
        self.refusal = ""
        self._memory: Final = memory
        opener = TcpOpener(
            place.host, place.port, tls=identity.client, server_name=name_of(identity.cluster, node)
        )
        self._lost: Final = lost
        self._answered: Final = answered
        self.place: Final = place
        self.node: Final = node
        self.endpoint: Final = Endpoint(
            f"member {node}",
            opener,
            clock=clock,
            backoff=Backoff(first_s=_FIRST_WAIT_S, limit_s=_LIMIT_WAIT_S),
            back=RestoredWhen.OWNER,
        )

    def link_up(self) -> None:
        """Say who we are."""
        self.session.hello = self._memory.greet(self.session.hello)
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """Welcome, or not."""
        for event in events:
            if isinstance(event, Accepted):
                self.refusal = ""
                self.endpoint.settled()
                self._answered()
            elif isinstance(event, Rejected):
                if event.reason != self.refusal:
                    self.refusal = event.reason
                    _log.error("a member refuses us", extra={"member": self.node, "reason": event.reason})
                    self._answered()
                self.endpoint.drop(event.reason)

    def link_closing(self) -> None:
        """Nothing to say."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - the endpoint says it
        """What was on its way may be lost."""
        self._lost(self.node)


class _Courier:
    """Brings one snapshot. An `Owner`."""

    def __init__(self, session: SnapshotSender) -> None:
        self.session: Final = session
        self.is_taken = False
        self.pump: Pump | None = None

    def link_up(self) -> None:
        """Say what comes."""
        self.session.connect()

    def link_events(self, events: list[Event]) -> None:
        """Taken, or not: both end it."""
        for event in events:
            if isinstance(event, SnapshotTaken | Rejected):
                self.is_taken = isinstance(event, SnapshotTaken)
                assert self.pump is not None
                self.pump.drop("done")

    def link_closing(self) -> None:
        """Nothing to say."""

    def link_down(self, reason: str) -> None:
        """It is over, either way."""


Place = MemberAddress
"""The name under which programs know it."""


class Peers:
    """All other members. `spawn` keeps tasks running, `launch` one that ends."""

    def __init__(
        self,
        identity: Identity,
        *,
        memory: MemoryCheck,
        lost: Callable[[NodeId], None],
        accepted: Callable[[], None],
        clock: Clock,
        spawn: Callable[[str, Callable[[], Coroutine[Any, Any, None]]], None],
        launch: Launch,
    ) -> None:
        """`accepted` is called when a member accepts this one, and when it refuses it for a new reason."""
        self.identity: Final = identity
        self._memory: Final = memory
        self._lost: Final = lost
        self._accepted: Final = accepted
        self._clock: Final = clock
        self._spawn: Final = spawn
        self._launch: Final = launch
        self._peers: dict[NodeId, _Peer] = {}

    def connect(self, node: NodeId, place: MemberAddress) -> None:
        """Keep a connection to a member from now on."""
        if node != self.identity.node and node not in self._peers:
            peer = _Peer(
                self.identity,
                node,
                place,
                memory=self._memory,
                clock=self._clock,
                lost=self._lost,
                answered=self._accepted,
            )
            self._peers[node] = peer
            self._spawn(peer.endpoint.name, lambda: peer.endpoint.keep(peer))

    def disconnect(self, node: NodeId) -> str:
        """Forget a member; the name of the task to stop."""
        return self._peers.pop(node).endpoint.name if node in self._peers else ""

    def greet_again(self, node: NodeId) -> None:
        """Have a member hear what we remember of it."""
        if node in self._peers:
            self._peers[node].endpoint.drop("it has forgotten what it promised")

    def post(self, to: NodeId, group: int, message: bytes) -> bool:
        """Send with the next `flush`. False where it is dropped."""
        peer = self._peers.get(to)
        return peer is not None and peer.session.post(group, message)

    def tell(self, to: NodeId, condition: Condition) -> None:
        """Say how we are, with the next `flush`."""
        if to in self._peers:
            self._peers[to].session.tell(condition)

    def flush(self) -> None:
        """Send what was posted: one frame for each member."""
        for peer in self._peers.values():
            if peer.session.is_waiting:
                peer.session.records = self._memory.records
                peer.endpoint.flush()

    def post_snapshot(
        self, to: NodeId, group: int, *, term: int, data: bytes, ended: Callable[[bool], None]
    ) -> None:
        """On a connection of its own."""
        self._launch(f"snapshot for member {to}", self._bring(to, group, term, data, ended))

    async def _bring(
        self, to: NodeId, group: int, term: int, data: bytes, ended: Callable[[bool], None]
    ) -> None:
        identity, peer = self.identity, self._peers.get(to)
        if peer is None:
            ended(False)
            return
        hello = _hello(identity, to, group, term, len(data))
        courier = _Courier(SnapshotSender(self._memory.greet(hello), data, self._clock.monotonic_ns()))
        place, name = peer.place, name_of(identity.cluster, to)
        opener = TcpOpener(place.host, place.port, tls=identity.client, server_name=name)

        def new_pump() -> Pump:
            courier.pump = Pump(
                courier, clock=self._clock, loop=asyncio.get_running_loop(), traffic=Traffic()
            )
            return courier.pump

        try:
            pump = await opener.open(new_pump)
            await pump.lost
        except OSError:
            pass  # the connection for messages tells why
        finally:
            ended(courier.is_taken)

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        waiting = (
            WAITING.at(peer.session.waiting_bytes, QUEUE_BYTES_MAX, peer.session.dropped, str(node))
            for node, peer in self._peers.items()
        )
        return tuple(waiting)

    def refusals(self) -> dict[NodeId, str]:
        """Why members do not listen to us, where they say so."""
        return {node: peer.refusal for node, peer in self._peers.items() if peer.refusal}

    def connected(self) -> set[NodeId]:
        """Members that hear us."""
        return {node for node, peer in self._peers.items() if peer.session.is_accepted}


def _hello(identity: Identity, to: NodeId, group: int = 0, term: int = 0, size: int = 0) -> Hello:
    newest = version_to_write("members")
    return Hello(VERSION, identity.cluster, identity.node, to, group, term, size, newest=newest)
