"""What every consensus algorithm here is from outside: messages and time in, a `Ready` out.

An algorithm never does anything. It says in a `Ready` what must become durable, what may be sent at once,
what only once that is durable, and what is decided. Whoever carries that out (`gateway.cluster`, or a
simulator) cannot get the order wrong: what promises something stands in `send_durable`, and what was
decided is handed out only once it is durable here.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

NodeId: TypeAlias = int
"""A member, above 0. One that lost what it had on disk comes back under a new one."""

NOBODY: Final = 0


class Kind(enum.IntEnum):
    """What a record is. Those below 16 are entries.

    An algorithm decides their order, a machine applies them.
    """

    COMMAND = 0  # data: the state machine's
    NOTHING = 1  # says that everything before it is decided
    MEMBERS = 2  # data: `Members`
    BATCH = 3  # data: commands of several clients, where members do not trust each other (`pbft.messages`)
    STATE = 16  # what a member promised: term, and in data what the algorithm needs with it
    TRUNCATE = 17  # entries from `index` on are void
    BASE = 18  # what follows begins behind entry `index`; data: the `Members` that hold there
    STAGE = 19  # an entry that is in the log already has come further; data: the algorithm's
    VIEW = 20  # how a view began, for members that missed it; data: the algorithm's


ENTRY_KIND_MAX: Final = 15


class Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One line of the durable log. The meaning of `term` is the algorithm's: term, ballot, epoch or view.

    Later records win over earlier ones with the same place, so that an algorithm whose slots are filled in
    any order (Paxos) or which keeps several stages of one slot (PBFT) writes the same log as one that
    appends.
    """

    kind: int
    index: int
    term: int
    data: bytes = b""


class Members(msgspec.Struct, frozen=True, array_like=True):
    """Who takes part. `outgoing`: the voters before, while a change is under way; both must agree then."""

    voters: tuple[NodeId, ...]
    outgoing: tuple[NodeId, ...] = ()
    learners: tuple[NodeId, ...] = ()  # get everything, decide nothing
    witnesses: tuple[NodeId, ...] = ()  # of the voters: vote and acknowledge, and keep no data
    places: tuple[tuple[NodeId, str], ...] = ()  # where each is reached; nothing here reads it


class Snapshot(msgspec.Struct, frozen=True, array_like=True):
    """What a state machine was after the entry `index`; its bytes are kept elsewhere, under this name."""

    index: int
    term: int
    members: Members
    data: bytes = b""  # the algorithm's own


class Envelope(msgspec.Struct, frozen=True):
    """A message for one member."""

    to: NodeId
    message: Any


class Load(msgspec.Struct, frozen=True):
    """Entries wanted back from the log.

    `entries_loaded(load, …)` answers, with as many as it likes from `first` on.
    """

    first: int
    upto: int
    reader: NodeId  # for whom; NOBODY: to be applied here


class Read(msgspec.Struct, frozen=True):
    """`read_index` is answered.

    A state that has applied `index` shows everything acknowledged before it was asked.
    """

    id: int
    index: int


class Event:
    """Something to tell people, or whoever asked."""


class Refused(msgspec.Struct, Event, frozen=True):
    """A proposal, read or change that was not taken: it did not and will not happen because of this call."""

    id: int
    reason: str
    leader: NodeId  # who to ask, where that is known


class Led(msgspec.Struct, Event, frozen=True):
    """Who leads, from now on, as far as is known here."""

    leader: NodeId
    term: int


class WantsSnapshot(msgspec.Struct, Event, frozen=True):
    """A member needs a snapshot: what it lacks is no longer in the log. `snapshot_sent` ends it."""

    to: NodeId
    after: int  # it has entries up to here: the snapshot must reach further


class Healed(msgspec.Struct, Event, frozen=True):
    """A member that had lost a part of its log has all that was ever decided again, and votes again."""


class Checkpointing(msgspec.Struct, Event, frozen=True):
    """The state after this `Ready` is to be saved: `ByzantineStrategy.checkpointed` answers."""

    index: int


class Disposable(msgspec.Struct, Event, frozen=True):
    """Entries up to here may be gone from the log: a quorum has saved the state behind them, and we have."""

    upto: int


class Replied(msgspec.Struct, Event, frozen=True):
    """A member's signed answer to a client that asked here."""

    reply: Any


class Ready(msgspec.Struct, frozen=True):
    """What to do next. Make `snapshot`, then `records`, durable, in the order of `id`.

    Then say `persisted(id)`.
    """

    id: int  # rises by one
    records: tuple[Record, ...] = ()
    snapshot: Snapshot | None = None  # it arrived and replaces what was before
    send: tuple[Envelope, ...] = ()  # at once
    send_durable: tuple[Envelope, ...] = ()  # once this and all before is durable
    committed: tuple[Record, ...] = ()  # entries to apply, in order; each once
    reads: tuple[Read, ...] = ()
    loads: tuple[Load, ...] = ()
    events: tuple[Event, ...] = ()


class Audit(msgspec.Struct, frozen=True, kw_only=True):
    """What a member believes, for those who check it."""

    id: NodeId
    role: str
    term: int
    leader: NodeId
    voted_for: NodeId
    committed: int
    applied: int
    durable: int  # the last entry known to be on disk here
    last: int
    members: Members
    quarantined: bool = False


class Transfer(msgspec.Struct, frozen=True):
    """A change of who leads: to `to`, which is a voter that keeps data."""

    to: NodeId


class Strategy(Protocol):
    """One member's part in one group. No I/O, no clock, no randomness of its own.

    Times are monotonic nanoseconds. `id`s are the caller's, to tell answers apart.
    """

    def step(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """A message arrived. Never raises for what a peer says."""
        ...

    def tick(self, now_ns: int) -> None:
        """Time has passed; to be called at `deadline_ns`, harmless at any other."""
        ...

    def deadline_ns(self) -> int | None:
        """When `tick` has something to do; None for never."""
        ...

    def propose(self, data: bytes, id: int, now_ns: int) -> None:  # noqa: A002 - the field's word
        """Have a command decided.

        `Refused` tells where it was not taken; a commit shows it among `committed`.

        One that was taken and whose leader fails may be decided, or not: whoever proposes it again must be
        able to tell the second from the first (see client sessions in `gateway.cluster`).
        """
        ...

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002
        """Ask from which index on a state shows everything acknowledged until now."""
        ...

    def reconfigure(self, change: Members | Transfer, id: int, now_ns: int) -> None:  # noqa: A002
        """Change who takes part, or who leads."""
        ...

    def persisted(self, ready_id: int) -> None:
        """Everything of this `Ready`, and of all before it, is durable."""
        ...

    def applied(self, upto: int) -> None:
        """The state machine has applied entries up to here."""
        ...

    def compact(self, upto: int) -> None:
        """Entries up to here may be gone from the log: a durable snapshot has them."""
        ...

    def snapshot_received(self, sender: NodeId, snapshot: Snapshot, term: int, now_ns: int) -> None:
        """A whole, checked snapshot came from a leader of that term; a `Ready` says whether it is taken."""
        ...

    def entries_loaded(self, load: Load, entries: Sequence[Record], now_ns: int) -> None:
        """What a `Load` asked for, from `load.first` on; empty where the log no longer has it."""
        ...

    def carry(self) -> tuple[Record, ...]:
        """What the log must repeat at the start of a segment, so that those before it can be deleted."""
        ...

    def snapshot_at(self, index: int) -> Snapshot:
        """What names a snapshot of the state after `index`, which is applied and not compacted."""
        ...

    def snapshot_sent(self, peer: NodeId, *, is_taken: bool) -> None:
        """What `WantsSnapshot` asked for has ended; `is_taken`: the peer has it, durably."""
        ...

    def unreachable(self, peer: NodeId) -> None:
        """What was sent to it lately may be lost."""
        ...

    def ready(self, now_ns: int) -> Ready | None:
        """What to do now; None for nothing."""
        ...

    def audit(self) -> Audit:
        """What this member believes."""
        ...


@runtime_checkable
class ByzantineStrategy(Strategy, Protocol):
    """A strategy whose members do not trust each other.

    Each has its commands decided itself, nobody forwards them; states are saved at the same entries
    everywhere, and compared.
    """

    def want_checkpoint(self) -> None:
        """Have the state saved soon, on every member: `Checkpointing` tells when."""
        ...

    def checkpointed(self, index: int, digest: bytes) -> None:
        """The state after this entry is durable; `digest`: of the whole snapshot."""
        ...

    def is_vouched(self, index: int, digest: bytes) -> bool:
        """Whether an honest member must have this snapshot. One that is not must leave no trace."""
        ...

    def want_state(self) -> None:
        """Whoever gave us a state lied: ask another member for it."""
        ...

    def submit(self, request: bytes) -> str:
        """A request that a client signed, as it travels. Why it is not taken; empty where it is."""
        ...

    def reply(self, client: int, timestamp: int, result: bytes) -> None:
        """What became of such a request: its client hears it from every member."""
        ...
