"""PBFT members round a table: every message waits until a test lets it through, disks write at once.

What came of it can be told as a text that a reviewer reads.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gateway.cluster.consensus.pbft.keys import signed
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
    Disposable,
    Kind,
    Led,
    Members,
    NodeId,
    Ready,
    Record,
    Snapshot,
    WantsSnapshot,
)
from tests.cluster.consensus.laws import Watched
from tests.cluster.consensus.laws_of_pbft import PbftLaws
from tests.simulation.liars import ToyKeys

MS = 1_000_000
CLIENT = 99  # whose key all members know
NAMES: dict[Any, str] = {
    Request: "request",
    PrePrepare: "pre-prepare",
    Prepare: "prepare",
    Commit: "commit",
    Checkpoint: "checkpoint",
    ViewChange: "view-change",
    NewView: "new-view",
}


class Council:
    """`members` of them; one whose number is in `puppets` says only what the test makes it say."""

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
        self.parcels: list[tuple[NodeId, NodeId]] = []  # snapshots that are wanted: from whom, for whom
        self.done: dict[NodeId, dict[int, tuple[bytes, ...]]] = {node: {} for node in self.members.voters}
        self.reads: list[tuple[NodeId, int]] = []  # who may answer which
        self.disposable: dict[NodeId, int] = {}  # up to where the log may be gone
        self.story: list[str] = []
        self.is_saving = True  # else snapshots take for ever
        self.is_writing = True  # else disks do nothing, and the power goes before they would
        self.cores: dict[NodeId, Any] = {}
        self.laws = PbftLaws("council")
        self.laws.made, self.laws.liars = self.made, frozenset(puppets)
        for node in self.members.voters:
            if node not in puppets:
                self.start(node)

    def start(self, node: NodeId) -> None:
        """From what is on its disk."""
        fold = Saved(self.members, window=self.settings.window)
        for record in self.logs[node]:
            fold.add(record)
        if node in self.snapshots:
            fold.settle(self.snapshots[node])
        self.laws.began(node, self.snapshots.get(node))
        core = Pbft(
            node, fold, self.settings, self.keys[node],
            wall_ms=lambda: self.wall_ms.get(node, 0), now_ns=self.now_ns,
        )  # fmt: skip
        self.cores[node] = Watched(core, node, self.laws)
        if node in self.snapshots:
            index = self.snapshots[node].index
            core.checkpointed(index, b"state %d" % index)
        self.pump()

    def pump(self) -> None:
        """Everything that members want done; messages only queue."""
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
            core.persisted(ready.id)
        for envelope in (*ready.send, *(ready.send_durable if self.is_writing else ())):
            self.laws.sent(node, envelope.to, envelope.message)
            self.waiting.append((node, envelope.to, envelope.message))
        for entry in ready.committed:
            assert entry.kind == Kind.BATCH
            commands = tuple(
                command for request in decode_batch(entry.data).requests for command in request.commands
            )
            self.done[node][entry.index] = commands
            self.story.append(f"{node} carries out slot {entry.index}: {_words(commands)}")
        self.reads += [(node, read.id) for read in ready.reads]
        for event in ready.events:
            if isinstance(event, Checkpointing) and self.is_saving:
                self.snapshots[node] = core.snapshot_at(event.index)
                core.checkpointed(event.index, b"state %d" % event.index)
            elif isinstance(event, Disposable):
                self.disposable[node] = event.upto
            elif isinstance(event, WantsSnapshot):
                self.parcels.append((node, event.to))
            elif isinstance(event, Led):
                led = f"follows {event.leader}" if event.leader else "waits"
                self.story.append(f"{node} {led} in view {_view(event.term)}")

    # What happens

    def ask(self, node: NodeId, command: bytes) -> None:
        """A member wants something."""
        self.cores[node].propose(command, 0, self.now_ns)
        self.pump()

    def join(self, node: NodeId) -> None:
        """A new one runs, and knows who was there at first."""
        self.keys[node] = ToyKeys(node, self.made)
        self.logs[node], self.done[node] = [], {}
        self.start(node)

    def agree(self, wanted: tuple[NodeId, ...], *nodes: NodeId) -> None:
        """These say that those should take part."""
        for node in nodes:
            self.cores[node].reconfigure(Members(wanted), 0, self.now_ns)
        self.pump()

    def _bring_parcels(self) -> None:
        parcels, self.parcels = self.parcels, []
        for sender, to in parcels:
            snapshot = self.snapshots[sender]
            core = self.cores.get(to)
            if core is not None and core.is_vouched(snapshot.index, b"state %d" % snapshot.index):
                self.story.append(f"    {sender} → {to} state after slot {snapshot.index}")
                self.snapshots[to] = snapshot
                core.snapshot_received(sender, snapshot, 0, self.now_ns)
            self.cores[sender].snapshot_sent(to, is_taken=True)
        self.pump()

    def pass_time(self, ms: int) -> None:
        self._bring_parcels()
        self.now_ns += ms * MS
        for core in self.cores.values():
            core.tick(self.now_ns)
        self.pump()

    def deliver(self, is_wanted: Callable[[NodeId, NodeId, Message], bool] = lambda *_: True) -> int:
        """Those that wait now and are wanted, in order; how many. What comes of them waits again."""
        waiting, self.waiting = self.waiting, []
        count = 0
        for sender, to, message in waiting:
            if is_wanted(sender, to, DECODER.decode(message.body)):
                self._tell(f"{sender}", to, message, "→")
                count += 1
                if to in self.cores:
                    self.cores[to].step(sender, message, self.now_ns)
                    self.pump()
            else:
                self.waiting.append((sender, to, message))
        return count

    def settle(self, is_wanted: Callable[[NodeId, NodeId, Message], bool] = lambda *_: True) -> None:
        """Until nothing that is wanted is on its way."""
        while self.deliver(is_wanted):
            pass

    def lose(self) -> None:
        """Whatever is on its way."""
        self.waiting.clear()

    def say(self, sender: NodeId, to: NodeId, message: Message, *, by: NodeId = 0) -> None:
        """A puppet speaks, and `by` another one who passes for it; it arrives at once."""
        body = ENCODER.encode(message)
        code = self.keys[by].forge(sender, to, body) if by else self.keys[sender].code(to, body)
        self._tell(f"{by} as {sender}" if by else f"{sender}", to, Sealed(body, code), "says to")
        self.cores[to].step(sender, Sealed(body, code), self.now_ns)
        self.pump()

    # Things to say

    def request(self, command: bytes, *, client: int = CLIENT, timestamp: int = 1) -> Request:
        return signed(Request(client, timestamp, (command,)), self.keys[client])

    def batch(self, *requests: Request) -> bytes:
        return ENCODER.encode(Batch(0, requests))

    def view_change(
        self, node: NodeId, view: int, *prepared: Claim, seen: tuple[Claim, ...] = ()
    ) -> ViewChange:
        return signed(ViewChange(view, node, 0, (), prepared, seen or prepared), self.keys[node])

    def heard(self, sender: NodeId, kind: type[Any]) -> list[Any]:
        """What somebody has said of that kind, and is on its way."""
        plain = [DECODER.decode(message.body) for one, _, message in self.waiting if one == sender]
        return [message for message in plain if isinstance(message, kind)]

    def _tell(self, sender: str, to: NodeId, message: Sealed, how: str) -> None:
        """One line for all that hear the same at once."""
        plain = DECODER.decode(message.body)
        if isinstance(plain, Status | Proof | WantBatch | GotBatch | WantState | Done):
            return
        what = f" {NAMES[type(plain)]}"
        if isinstance(plain, PrePrepare | Prepare | Commit):
            what += f" view {_view(plain.view)} slot {plain.slot} {plain.digest.hex()[:6]}"
        elif isinstance(plain, ViewChange | NewView):
            what += f" {_view(plain.view)}"
        elif isinstance(plain, Checkpoint):
            what += f" slot {plain.slot}"
        start = f"    {sender} {how}"
        last = self.story[-1] if self.story else ""
        if last.startswith(start) and last.endswith(what):
            self.story[-1] = f"{last.removesuffix(what)} {to}{what}"
        else:
            self.story.append(f"{start} {to}{what}")


def _view(view: int) -> str:
    """Of the first era; or of a later one, and of which."""
    era = era_of(view)
    return f"{view - first_view(era)} of era {era}" if era else f"{view}"


def _words(commands: tuple[bytes, ...]) -> str:
    return " ".join(command.decode(errors="replace") or "-" for command in commands) or "nothing"
