"""A PBFT group under test control: messages are queued until the test delivers them, and writes are instant.

Events are recorded in a human-readable transcript.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import (
    DECODER,
    ENCODER,
    Batch,
    Checkpoint,
    Claim,
    Commit,
    Done,
    GotBatch,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Proof,
    Request,
    Sealed,
    Status,
    ViewChange,
    WantBatch,
    WantState,
    decode_batch,
)
from gateway.cluster.consensus.pbft.pbft import Pbft
from gateway.cluster.consensus.pbft.saved import Saved
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.views import era_of, first_view
from gateway.cluster.consensus.strategy import (
    Checkpointing,
    Compactable,
    Kind,
    LeaderChanged,
    Members,
    NodeId,
    Ready,
    Record,
    Snapshot,
    WantsSnapshot,
)
from tests.cluster.consensus.invariants import CheckedStrategy
from tests.cluster.consensus.pbft.pbft_invariants import PbftInvariants
from tests.simulation.liars import ToyKeys

MS = 1_000_000
CLIENT = 99  # a client whose key all members know
NAMES: dict[Any, str] = {
    Request: "request",
    PrePrepare: "pre-prepare",
    Prepare: "prepare",
    Commit: "commit",
    Checkpoint: "checkpoint",
    ViewChange: "view-change",
    NewView: "new-view",
}


class PbftGroup:
    """A group of `members` PBFT members. Those in `puppets` send only the messages that the test scripts."""

    def __init__(self, members: int = 4, *, puppets: tuple[NodeId, ...] = (), interval: int = 4) -> None:
        self.members = Members(tuple(range(1, members + 1)))
        self.settings = Settings(heartbeat_ns=100 * MS, election_ns=1000 * MS, interval=interval,
                                 window=2 * interval)  # fmt: skip
        self.now_ns = 0
        self.wall_ms: dict[NodeId, int] = {}
        self.made: dict[int, set[bytes]] = {}
        self.keys = {node: ToyKeys(node, self.made) for node in (*self.members.voters, CLIENT)}
        self.logs: dict[NodeId, list[Record]] = {node: [] for node in self.members.voters}
        self.snapshots: dict[NodeId, Snapshot] = {}
        self.waiting: list[tuple[NodeId, NodeId, Sealed]] = []
        self.snapshot_requests: list[tuple[NodeId, NodeId]] = []  # requested snapshots: (sender, recipient)
        self.done: dict[NodeId, dict[int, tuple[bytes, ...]]] = {node: {} for node in self.members.voters}
        self.reads: list[tuple[NodeId, int]] = []  # reads that may be served: (member, read ID)
        self.disposable: dict[NodeId, int] = {}  # index up to which each member may discard its log
        self.transcript: list[str] = []
        self.is_saving = True  # if false, snapshots never complete
        self.is_writing = True  # if false, writes never become durable, as before a power cut
        self.cores: dict[NodeId, Any] = {}
        self.laws = PbftInvariants("council")
        self.laws.made, self.laws.liars = self.made, frozenset(puppets)
        for node in self.members.voters:
            if node not in puppets:
                self.start(node)

    def start(self, node: NodeId) -> None:
        """Start a member from its stored log and snapshot."""
        fold = Saved(self.members, window=self.settings.window)
        for record in self.logs[node]:
            fold.add(record)
        if node in self.snapshots:
            fold.apply_snapshot(self.snapshots[node])
        self.laws.on_started(node, self.snapshots.get(node))
        core = Pbft(
            node, fold, self.settings, self.keys[node],
            wall_ms=lambda: self.wall_ms.get(node, 0), now_ns=self.now_ns,
        )  # fmt: skip
        self.cores[node] = CheckedStrategy(core, node, self.laws)
        if node in self.snapshots:
            index = self.snapshots[node].index
            core.on_checkpointed(index, b"state %d" % index)
        self.pump()

    def pump(self) -> None:
        """Process the pending output of all members. Messages are only queued."""
        is_busy = True
        while is_busy:
            is_busy = False
            for node, core in self.cores.items():
                while (ready := core.ready(self.now_ns)) is not None:
                    is_busy = True
                    self._execute(node, core, ready)

    def _execute(self, node: NodeId, core: Any, ready: Ready) -> None:
        if self.is_writing:
            self.logs[node] += ready.records
            core.on_persisted(ready.id)
        for envelope in (*ready.send, *(ready.send_durable if self.is_writing else ())):
            self.laws.sent(node, envelope.to, envelope.message)
            self.waiting.append((node, envelope.to, envelope.message))
        for entry in ready.committed:
            assert entry.kind == Kind.BATCH
            commands = tuple(
                command for request in decode_batch(entry.data).requests for command in request.commands
            )
            self.done[node][entry.index] = commands
            self.transcript.append(f"{node} carries out slot {entry.index}: {_format_commands(commands)}")
        self.reads += [(node, read.id) for read in ready.reads]
        for event in ready.events:
            if isinstance(event, Checkpointing) and self.is_saving:
                self.snapshots[node] = core.snapshot_at(event.index)
                core.on_checkpointed(event.index, b"state %d" % event.index)
            elif isinstance(event, Compactable):
                self.disposable[node] = event.upto
            elif isinstance(event, WantsSnapshot):
                self.snapshot_requests.append((node, event.to))
            elif isinstance(event, LeaderChanged):
                led = f"follows {event.leader}" if event.leader else "waits"
                self.transcript.append(f"{node} {led} in view {_view(event.term)}")

    # Events

    def ask(self, node: NodeId, command: bytes) -> None:
        """Propose `command` at a member."""
        self.cores[node].propose(command, 0, self.now_ns)
        self.pump()

    def join(self, node: NodeId) -> None:
        """Start a new member that knows the initial membership."""
        self.keys[node] = ToyKeys(node, self.made)
        self.logs[node], self.done[node] = [], {}
        self.start(node)

    def request_membership(self, voters: tuple[NodeId, ...], *nodes: NodeId) -> None:
        """Make each of `nodes` request `voters` as the new membership."""
        for node in nodes:
            self.cores[node].reconfigure(Members(voters), 0, self.now_ns)
        self.pump()

    def _deliver_snapshots(self) -> None:
        parcels, self.snapshot_requests = self.snapshot_requests, []
        for sender, to in parcels:
            snapshot = self.snapshots[sender]
            core = self.cores.get(to)
            if core is not None and core.is_vouched(snapshot.index, b"state %d" % snapshot.index):
                self.transcript.append(f"    {sender} → {to} state after slot {snapshot.index}")
                self.snapshots[to] = snapshot
                core.snapshot_received(sender, snapshot, 0, self.now_ns)
            self.cores[sender].snapshot_sent(to, is_taken=True)
        self.pump()

    def pass_time(self, ms: int) -> None:
        self._deliver_snapshots()
        self.now_ns += ms * MS
        for core in self.cores.values():
            core.tick(self.now_ns)
        self.pump()

    def deliver(self, is_selected: Callable[[NodeId, NodeId, Message], bool] = lambda *_: True) -> int:
        """Deliver the queued messages that match the filter, in order, and return their count.

        Messages sent in response are queued.
        """
        waiting, self.waiting = self.waiting, []
        count = 0
        for sender, to, message in waiting:
            if is_selected(sender, to, DECODER.decode(message.body)):
                self._record_delivery(f"{sender}", to, message, "→")
                count += 1
                if to in self.cores:
                    self.cores[to].step(sender, message, self.now_ns)
                    self.pump()
            else:
                self.waiting.append((sender, to, message))
        return count

    def deliver_all(self, is_selected: Callable[[NodeId, NodeId, Message], bool] = lambda *_: True) -> None:
        """Deliver messages until none that matches the filter is left."""
        while self.deliver(is_selected):
            pass

    def drop_messages(self) -> None:
        """Drop all queued messages."""
        self.waiting.clear()

    def inject(self, sender: NodeId, to: NodeId, message: Message, *, by: NodeId = 0) -> None:
        """Deliver a scripted message from `sender` immediately. If `by` is given, that member forges it."""
        body = ENCODER.encode(message)
        code = self.keys[by].forge(sender, to, body) if by else self.keys[sender].code(to, body)
        self._record_delivery(f"{by} as {sender}" if by else f"{sender}", to, Sealed(body, code), "says to")
        self.cores[to].step(sender, Sealed(body, code), self.now_ns)
        self.pump()

    # Message builders

    def request(self, command: bytes, *, client: int = CLIENT, timestamp: int = 1) -> Request:
        return sign_message(Request(client, timestamp, (command,)), self.keys[client])

    def batch(self, *requests: Request) -> bytes:
        return ENCODER.encode(Batch(0, requests))

    def view_change(
        self, node: NodeId, view: int, *prepared: Claim, seen: tuple[Claim, ...] = ()
    ) -> ViewChange:
        return sign_message(ViewChange(view, node, 0, (), prepared, seen or prepared), self.keys[node])

    def queued_from(self, sender: NodeId, kind: type[Any]) -> list[Any]:
        """Return the queued messages of type `kind` from `sender`."""
        decoded = [DECODER.decode(message.body) for source, _, message in self.waiting if source == sender]
        return [message for message in decoded if isinstance(message, kind)]

    def _record_delivery(self, sender: str, to: NodeId, message: Sealed, arrow: str) -> None:
        """Add a delivery to the transcript, merging consecutive recipients of a message into one line."""
        decoded = DECODER.decode(message.body)
        if isinstance(decoded, Status | Proof | WantBatch | GotBatch | WantState | Done):
            return
        description = f" {NAMES[type(decoded)]}"
        if isinstance(decoded, PrePrepare | Prepare | Commit):
            description += f" view {_view(decoded.view)} slot {decoded.slot} {decoded.digest.hex()[:6]}"
        elif isinstance(decoded, ViewChange | NewView):
            description += f" {_view(decoded.view)}"
        elif isinstance(decoded, Checkpoint):
            description += f" slot {decoded.slot}"
        start = f"    {sender} {arrow}"
        last = self.transcript[-1] if self.transcript else ""
        if last.startswith(start) and last.endswith(description):
            self.transcript[-1] = f"{last.removesuffix(description)} {to}{description}"
        else:
            self.transcript.append(f"{start} {to}{description}")


def _view(view: int) -> str:
    """Format a view number, with its era unless that is the first one."""
    era = era_of(view)
    return f"{view - first_view(era)} of era {era}" if era else f"{view}"


def _format_commands(commands: tuple[bytes, ...]) -> str:
    return " ".join(command.decode(errors="replace") or "-" for command in commands) or "nothing"
