"""PBFT state machine for one member of a group with up to f Byzantine members.

Implements `ByzantineStrategy`.

Follows Castro and Liskov, "Practical Byzantine Fault Tolerance" (OSDI 1999), to which the section numbers
refer. It uses the view change of the 2002 paper, because normal messages carry MACs rather than signatures.
There are two extensions: votes are sent only once they are durable, so they remain binding after a restart;
and the membership can change from one `Era` to the next.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.clients import Clients, Reached
from gateway.cluster.consensus.pbft.era import Era
from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.pbft.messages import ENCODER, Claim, decode_batch, decode_request
from gateway.cluster.consensus.pbft.replies import Replies
from gateway.cluster.consensus.pbft.requests import Requests
from gateway.cluster.consensus.pbft.saved import Saved
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.strategy import (
    NOBODY,
    Audit,
    Checkpointing,
    Kind,
    Led,
    Load,
    Members,
    NodeId,
    Read,
    Ready,
    Record,
    Refused,
    Snapshot,
    Transfer,
)
from gateway.core.errors import LocalProtocolError


class Pbft:
    """PBFT client, backup and, in its own views, primary.

    See `Strategy` and `ByzantineStrategy` for the methods.
    """

    def __init__(
        self,
        id: NodeId,  # noqa: A002 - the field name
        saved: Saved,
        settings: Settings,
        keys: Keys,
        *,
        wall_ms: Callable[[], int],
        now_ns: int,
    ) -> None:
        """Initialise the member. `wall_ms` returns the local wall-clock time."""
        is_new = saved.promise is None
        promise = saved.promise or saved.first_promise()
        if problem := sizes.problem_of(len(promise.voters)):
            raise LocalProtocolError(f"pbft: {problem}")
        saved.promise = promise
        self._id: Final = id
        self._settings: Final = settings
        self._keys: Final = keys
        self._wall_ms: Final = wall_ms
        self._agenda: Final = Agenda[tuple[tuple[Claim, ...], int]]()
        # the state machine applies entries at once
        self._reached: Final = Reached(saved.executed, saved.clients)
        self._requests: Final = Requests(id, promise.reserved, settings, keys)
        self._replies: Final = Replies(id, self._agenda, keys)
        self._unsaved_bytes = 0  # bytes executed since the last checkpoint, from which a restart replays
        self._next: Members | None = None  # the next era's membership, once this era has ended locally
        self._era = self._begin(saved, now_ns)
        if is_new:
            self._era.save()
        self._follow(saved.found, now_ns)

    # Eras

    def _begin(self, saved: Saved, now_ns: int) -> Era:
        return Era(
            self._id,
            saved,
            self._settings,
            self._keys,
            requests=self._requests,
            reached=self._reached,
            agenda=self._agenda,
            wall_ms=self._wall_ms,
            now_ns=now_ns,
        )

    def _follow(self, members: Members, now_ns: int) -> None:
        """Move to a later era if the state just loaded from a snapshot belongs to one.

        If it is exactly the final state of the current era, other members may still need this member's votes,
        so wait with them for the era to end.
        """
        roll, era = self._reached.clients.roll, self._era
        if roll.era > era.number:
            is_end = roll.era == era.number + 1 and roll.origin == self._reached.executed
            if is_end and era.is_voter:
                self._end(members)
            else:
                self._turn(members, now_ns)

    def _end(self, members: Members) -> None:
        self._next, self._era.is_ending = members, True

    def _turn(self, members: Members, now_ns: int) -> None:
        """Start the next era from the final state of the previous one."""
        before, clients = self._era, self._reached.clients
        saved = Saved(members, window=self._settings.window)
        ended = before.checkpoints.proof(clients.roll.origin)
        saved.begin(self._reached.executed, clients, reserved=self._requests.reserved, ended=ended)
        self._next = None
        self._era = self._begin(saved, now_ns)
        self._era.save()
        self._era.relay(*self._requests.pending.values())
        self._agenda.events.append(Led(self._era.views.primary(), self._era.views.view))

    # Messages

    def step(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """As `Strategy.step`."""
        opened = self._era.authenticator.open(sender, message)
        if opened is not None:
            self._era.step(sender, opened, now_ns)

    # Entries

    def _execute(self) -> tuple[Record, ...]:
        """Execute the decided slots in order, each request once.

        Stop at a checkpoint so that its state can be captured.

        A checkpoint is due after a number of slots or of bytes. A primary whose memory is full waits for it.
        """
        entries: list[Record] = []
        reached, era = self._reached, self._era
        while self._next is None and (data := era.agreement.decided(reached.executed + 1)) is not None:
            reached.executed += 1
            proposed = decode_batch(data)
            batch = reached.clients.execute(proposed)
            entries.append(Record(Kind.BATCH, reached.executed, 0, ENCODER.encode(batch)))
            for request in proposed.requests:
                reads = self._requests.executed(request.client, request.timestamp)
                self._agenda.reads += [Read(number, reached.executed) for number in reads]
                era.proposed(request)
            voters = reached.clients.roll.agree(batch.requests, era.voters, reached.executed)
            if voters != era.voters:
                self._end(Members(voters))
            is_requested = any(not request.commands for request in batch.requests)
            self._unsaved_bytes += len(data)
            is_due = self._unsaved_bytes > self._settings.memory_bytes // 2
            is_due |= reached.executed % self._settings.interval == 0
            if voters != era.voters or is_requested or is_due:
                self._unsaved_bytes = 0
                self._agenda.events.append(Checkpointing(reached.executed))
                break
        return tuple(entries)

    # Checkpoints and state (section 4.3)

    def want_checkpoint(self) -> None:
        """As `ByzantineStrategy.want_checkpoint`."""
        self._requests.want_checkpoint()

    def checkpointed(self, index: int, digest: bytes) -> None:
        """As `ByzantineStrategy.checkpointed`."""
        self._era.checkpointed(index, digest)

    def is_vouched(self, index: int, digest: bytes) -> bool:
        """As `ByzantineStrategy.is_vouched`."""
        return index > self._reached.executed and self._era.checkpoints.vouched(index) == digest

    def want_state(self) -> None:
        """As `ByzantineStrategy.want_state`."""
        self._era.want_state()

    def snapshot_received(self, sender: NodeId, snapshot: Snapshot, term: int, now_ns: int) -> None:  # noqa: ARG002
        """As `Strategy.snapshot_received`. The caller must have checked `is_vouched`."""
        if snapshot.index <= self._reached.executed:
            return
        digest = self._era.checkpoints.vouched(snapshot.index)
        clients = self._reached.clients = Clients(snapshot.data)
        self._reached.executed, self._unsaved_bytes = snapshot.index, 0
        self._agenda.snapshot = snapshot
        reads = self._requests.skip(clients)
        self._agenda.reads += [Read(number, snapshot.index) for number in reads]
        self._follow(snapshot.members, now_ns)
        if digest is not None:  # this member now has the state, and others may be waiting for its checkpoint
            self.checkpointed(snapshot.index, digest)

    # Time

    def deadline_ns(self) -> int | None:
        """As `Strategy.deadline_ns`."""
        return self._era.deadline_ns()

    def tick(self, now_ns: int) -> None:
        """As `Strategy.tick`."""
        self._era.tick(now_ns)

    # Requests

    def propose(self, data: bytes, id: int, now_ns: int) -> None:  # noqa: A002, ARG002 - Strategy signature
        """As `Strategy.propose`, with this member acting as the PBFT client."""
        if reason := self._why_not() or self._requests.propose(data):
            self._agenda.events.append(Refused(id, reason, NOBODY))

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002, ARG002
        """As `Strategy.read_index`."""
        if reason := self._why_not() or self._requests.read(id):
            self._agenda.events.append(Refused(id, reason, NOBODY))

    def _why_not(self) -> str:
        return "" if self._era.is_voter else f"member {self._id} is not currently a voter in this cluster"

    def reconfigure(self, change: Members | Transfer, id: int, now_ns: int) -> None:  # noqa: A002, ARG002
        """Vote for a membership change, which happens once a quorum has voted for it.

        A leadership transfer is started immediately by the primary.
        """
        era = self._era
        if isinstance(change, Transfer):
            reason = self._why_not() or era.hand_over(change.to)
        else:
            reason = self._why_not() or self._agree(frozenset(change.voters))
        if reason:
            self._agenda.events.append(Refused(id, reason, era.views.primary()))

    def _agree(self, new_voters: frozenset[NodeId]) -> str:
        """Queue this member's votes for a new set of voters.

        Return the rejection reason, or an empty string.
        """
        voters = frozenset(self._era.voters)
        if problem := sizes.problem_of(len(new_voters)):
            return f"{problem}; add another member first"
        roll = self._reached.clients.roll
        if removed := sorted(new_voters.intersection(roll.gone)):
            return f"member {removed[0]} was removed, and member IDs cannot be reused"
        for node in sorted(new_voters ^ voters):
            if roll.opinion(self._id, node) is not (node in new_voters):
                self._requests.agree(node, takes_part=node in new_voters)
        return ""

    def submit(self, request: bytes) -> str:
        """As `ByzantineStrategy.submit`."""
        message = decode_request(request)
        if message is None or message.client in {self._id, *self._era.voters}:
            return "not a valid client request"
        if not self._requests.is_signed(message):
            return f"client {message.client} is unknown or did not sign this request"
        self._replies.expect(message, self._reached.clients, self._era.views.view)
        self._era.take(message)
        return ""

    def reply(self, client: int, timestamp: int, result: bytes) -> None:
        """As `ByzantineStrategy.reply`."""
        self._reached.clients.answer(client, timestamp, result)
        self._replies.answer(client, timestamp, result, self._era.views.view)

    def _ask(self, now_ns: int) -> None:
        """Send this member's own requests to the primary.

        They are broadcast later if they time out (section 4.1).
        """
        while (request := self._requests.make(now_ns)) is not None:
            if self._requests.may_tell(request):
                self._era.relay(request)
            else:
                self._era.save()
                self._era.authenticator.promise(request)

    # Completion callbacks

    def persisted(self, ready_id: int) -> None:
        """As `Strategy.persisted`."""
        for claims, reserved in self._agenda.persisted(ready_id):
            self._requests.durable = max(self._requests.durable, reserved)
            self._era.persisted(claims)

    def applied(self, upto: int) -> None:
        """Do nothing. Entries are handed out once and applied immediately."""

    def compact(self, upto: int) -> None:
        """Do nothing. `Disposable` events report what can be deleted."""

    def entries_loaded(self, load: Load, entries: Sequence[Record], now_ns: int) -> None:
        """Do nothing. Entries are in memory or in a snapshot, so a load is never requested."""

    def carry(self) -> tuple[Record, ...]:
        """As `Strategy.carry`."""
        return self._era.carry()

    def snapshot_at(self, index: int) -> Snapshot:
        """As `Strategy.snapshot_at`, but only for the last executed entry.

        The bytes are identical on every member.
        """
        if index != self._reached.executed:
            raise LocalProtocolError(
                f"pbft: cannot snapshot slot {index}, only slot {self._reached.executed}"
            )
        members = self._next or Members(self._era.voters)
        return Snapshot(index, 0, members, self._reached.clients.encode())

    def snapshot_sent(self, peer: NodeId, *, is_taken: bool) -> None:  # noqa: ARG002
        """Record that a snapshot transfer has ended. A member that did not receive it requests it again."""
        self._era.keeping.sent(peer)

    def unreachable(self, peer: NodeId) -> None:
        """Do nothing. Heartbeats reveal lost messages."""

    # Output

    def ready(self, now_ns: int) -> Ready | None:
        """As `Strategy.ready`."""
        if self._next is not None and self._era.has_ended():
            self._turn(self._next, now_ns)
        era = self._era
        self._ask(now_ns)
        era.agree_to_leave(now_ns)
        era.maybe_begin()
        era.lead()
        committed = self._execute()
        era.watch(now_ns)
        if self._agenda.is_empty() and not committed:
            return None
        claims = tuple(era.agreement.fresh)
        era.agreement.fresh.clear()
        return self._agenda.take(committed, (claims, self._requests.reserved))

    def audit(self) -> Audit:
        """As `Strategy.audit`."""
        era, executed = self._era, self._reached.executed
        views = era.views
        leader = views.primary() if views.is_active else NOBODY
        return Audit(
            id=self._id,
            role="candidate" if not views.is_active else "leader" if leader == self._id else "follower",
            term=views.view,
            leader=leader,
            voted_for=NOBODY,
            committed=executed,
            applied=executed,
            durable=era.slots.stable,
            last=era.slots.last,
            members=Members(era.voters),
        )
