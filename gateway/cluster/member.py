"""One member of one group: carries out what its algorithm wants, in the order that keeps promises.

No I/O of its own: the log, the network and threads are its `MemberIO`, which a simulator has too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from gateway.cluster.byzantine_member import ByzantineMember, doubter
from gateway.cluster.consensus.strategy import (
    NOBODY,
    ByzantineStrategy,
    Checkpointing,
    Disposable,
    Event,
    Kind,
    Load,
    Members,
    NodeId,
    Ready,
    Record,
    Refused,
    Replied,
    Snapshot,
    Strategy,
    Transfer,
    WantsSnapshot,
)
from gateway.cluster.leases import Leases
from gateway.cluster.log import GroupId, MemberLog
from gateway.cluster.member_io import Forward, Forwarded, Join, MemberIO, SnapshotPolicy
from gateway.cluster.parts import GotPart, Outline, Parts, WantParts
from gateway.cluster.requests import Answer, Answered, Refusal, Requests, Unknown
from gateway.cluster.snapshots import NewSnapshot, check_snapshot, state_of
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import (
    Operation,
    Outcome,
    Request,
    decode_request,
    encode_request,
    problem_of,
    version_of,
)
from gateway.core.bounded import Level
from gateway.core.decoding import DECODE_ERRORS
from gateway.disk.written_formats import version_to_write

JOIN_ENTRIES: Final = 1_000  # behind at most, to be given a vote
JOIN_EVERY_NS: Final = 1_000_000_000
LOOK_NS: Final = 100_000_000  # how late a request may end whose time is over
LOAD_BYTES: Final = 1 << 20  # of log read for one `Load`
_LEADERLESS: Final = "nobody leads now: more than half of the members must reach each other"


def _ignore(_: object) -> None:
    """Nobody wants to know."""


def _nothing() -> None:
    """Nothing follows."""


def store_from(data: bytes, snapshot: Snapshot, node: NodeId, strategy: Strategy) -> Store:
    """Return the store that member `node` has after a snapshot with the verified content `data`."""
    if node in snapshot.members.witnesses:
        store = Store()
    else:
        store = Store.decode(state_of(data), keeps_insertion_order=doubter(strategy) is not None)
    store.skip(snapshot.index)
    return store


class Member:
    """Call `pump` after anything else; it says all there is to say."""

    def __init__(
        self,
        node: NodeId,
        group: GroupId,
        strategy: Strategy,
        *,
        store: Store,
        log: MemberLog,
        member_io: MemberIO,
        first_id: int,
        keeping: SnapshotPolicy,
        is_joining: bool = False,
    ) -> None:
        """`first_id`: where the numbers of requests begin; no two runs may share any.

        `is_joining`: ask to be taken in, as long as we are no voter.
        """
        self.node: Final = node
        self.group: Final = group
        self.strategy: Final = strategy
        self.store = store
        self.leader = NOBODY
        self.on_event: Callable[[Event], None] = _ignore
        self.on_applied: Callable[[int], None] = _ignore
        self._log: Final = log
        self._io: Final = member_io
        self._store_version: Final = version_to_write("store")
        self._requests: Final = Requests(first_id, self._reply)
        doubting = doubter(strategy)
        self.doubts: Final = (
            None
            if doubting is None
            else ByzantineMember(node, doubting, self._requests.finish, keeping.part_bytes)
        )
        self._parts: Final = None if doubting is None else self._divide(doubting, keeping.part_bytes)
        self._changes: list[int] = []  # asked for since the last `pump`
        self._is_joining = is_joining
        self._join_ns = 0
        self._look_ns = 0
        self._reads_at: list[tuple[int, int]] = []  # (index to be applied, id)
        self._snapshot_index = store.applied
        self._applied_bytes = 0  # of entries since the last snapshot
        self._received: dict[tuple[int, int], Store] = {}  # (index, term) of a snapshot, until `pump`
        self._keeping: Final = keeping
        self._is_saving = False
        self._wanted: dict[NodeId, WantsSnapshot] = {}  # snapshots that cannot be sent yet
        self._leases: Final = Leases()
        self._is_pending = False  # whether something waits to become durable

    def _divide(self, doubting: ByzantineStrategy, part_bytes: int) -> Parts:
        return Parts(
            say=lambda to, message: self._io.post(to, self.group, message),
            read=lambda done: self._io.read_snapshot(self.group, done),
            is_vouched=doubting.is_vouched,
            take=lambda sender, data, now_ns: self._take_whole(sender, 0, data, now_ns, _nothing),
            ask_another=doubting.want_state,
            part_bytes=part_bytes,
        )

    # Messages

    def receive(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """From another member."""
        if isinstance(message, Forward):
            self._take_forward(sender, message, now_ns)
        elif isinstance(message, Forwarded):
            self._requests.finish(message.id, message.answer or Refusal(message.refusal))
        elif isinstance(message, Join):
            self._take_in(sender, message, now_ns)
        elif isinstance(message, Outline | WantParts | GotPart):
            if self._parts is not None:
                self._parts.step(sender, message, now_ns)
        else:
            self.strategy.step(sender, message, now_ns)

    def receive_snapshot(
        self, sender: NodeId, term: int, data: bytes, now_ns: int, taken: Callable[[], None]
    ) -> None:
        """A whole snapshot came.

        Raises `RemoteProtocolError` for a spoiled one. `taken`: once it is durable.
        """
        if self.doubts is None:  # else it may be a lie: `Parts` are asked for
            self._take_whole(sender, term, data, now_ns, taken)

    def _take_whole(
        self, sender: NodeId, term: int, data: bytes, now_ns: int, taken: Callable[[], None]
    ) -> None:
        snapshot, _ = check_snapshot(data)
        store = Store()

        def decode() -> bytes:  # runs on the thread that saves it: a large store takes seconds
            nonlocal store
            store = store_from(data, snapshot, self.node, self.strategy)
            return data

        def saved() -> None:
            self._received = {(snapshot.index, snapshot.term): store}
            self.strategy.snapshot_received(sender, snapshot, term, now_ns)
            taken()
            self._io.wake()

        self._io.save_snapshot(self.group, decode, saved)

    # Asking

    def ask(
        self, operation: Operation, answered: Answered, now_ns: int, *, until_ns: int, session: int = 0,
        serial: int = 0, settled: int = 0,
    ) -> None:  # fmt: skip
        """Change the store, here or at whoever leads; `answered` is called exactly once."""
        if problem := problem_of(operation) or self._trouble() or self._too_new(operation):
            answered(Refusal(problem))
            return
        id_ = self._requests.take(answered, until_ns)
        if id_:
            request = Request(id_, operation, session, serial, settled)
            self._hand_in(encode_request(request), id_, now_ns)

    def _too_new(self, operation: Operation) -> str:
        if version_of(operation) > self._store_version:
            return "this release is on trial, and the one before could not read this operation in the log"
        return ""

    def _trouble(self) -> str:
        """Why nothing can be decided now, as far as is known here."""
        if self.leader != NOBODY or self.doubts is not None:
            return ""
        return _LEADERLESS if self.strategy.audit().leader == NOBODY else ""

    def _hand_in(self, data: bytes, id_: int, now_ns: int) -> None:
        if self.leader in {NOBODY, self.node} or self.doubts is not None:
            self.strategy.propose(data, id_, now_ns)
        else:
            self._io.post(self.leader, self.group, Forward(data))

    def _take_forward(self, sender: NodeId, message: Forward, now_ns: int) -> None:
        if self.doubts is not None:
            return  # whoever wants something there signs it himself
        try:
            request = decode_request(message.data)
        except DECODE_ERRORS:
            return  # it waits until its time is over, and hears that the outcome is not known
        own = self._requests.host(sender, request.id, now_ns)
        if own:
            self.strategy.propose(encode_request(msgspec.structs.replace(request, id=own)), own, now_ns)

    def _reply(self, to: NodeId, number: int, answer: Outcome | Refusal) -> None:
        if isinstance(answer, Outcome):
            self._io.post(to, self.group, Forwarded(number, answer))
        else:
            self._io.post(to, self.group, Forwarded(number, None, answer.reason))

    def read(
        self, answered: Callable[[Refusal | Unknown | None], None], now_ns: int, *, until_ns: int
    ) -> None:
        """`answered(None)` once `store` shows everything acknowledged until now."""
        if self.node in self.strategy.audit().members.witnesses:
            answered(Refusal("this member is a witness: it votes, and keeps no data"))
            return
        if problem := self._trouble():
            answered(Refusal(problem))
            return

        def passed(answer: Answer) -> None:
            answered(None if isinstance(answer, Outcome) else answer)

        id_ = self._requests.take(passed, until_ns)
        if id_:
            self.strategy.read_index(id_, now_ns)

    def change(self, wanted: Members | Transfer, answered: Answered, now_ns: int, *, until_ns: int) -> None:
        """Begin to change who takes part or leads.

        Only where this member leads. `strategy.audit` shows it.
        """
        if problem := self._trouble():
            answered(Refusal(problem))
            return
        id_ = self._requests.take(answered, until_ns)
        if id_:
            self._changes.append(id_)
            self.strategy.reconfigure(wanted, id_, now_ns)
            self._io.wake()

    # Time

    def tick(self, now_ns: int) -> None:
        """The algorithm's time-outs, those of requests, and leases that run out."""
        deadline_ns = self.strategy.deadline_ns()
        if deadline_ns is not None and now_ns >= deadline_ns:
            self.strategy.tick(now_ns)
        self._look_ns = now_ns + LOOK_NS
        self._requests.expire(now_ns)
        if self.doubts is not None:
            self.doubts.expire(now_ns)
        if self._parts is not None:
            self._parts.tick(now_ns)
        self._end_leases(now_ns)
        if self._is_joining and now_ns >= self._join_ns:
            self._join_ns = now_ns + JOIN_EVERY_NS
            self._ask_in()
        wanted, self._wanted = self._wanted, {}
        for one in wanted.values():
            self._send_snapshot(one)

    def deadline_ns(self) -> int | None:
        """Of the algorithm; and while somebody waits here, who may be heard of no more, every `LOOK_NS`."""
        due_ns = self.strategy.deadline_ns()
        if not (self._is_joining or self._wanted or self._requests.are_waiting):
            return due_ns
        return self._look_ns if due_ns is None else min(due_ns, self._look_ns)

    def _end_leases(self, now_ns: int) -> None:
        if self.leader != self.node and self.doubts is None:  # else the one that leads may never do it
            self._leases.forget()
            return
        for ended in self._leases.due(self.store, now_ns):
            self.strategy.propose(encode_request(Request(0, ended)), 0, now_ns)

    # Joining

    def stop_joining(self) -> None:
        """It took part already: whoever was taken out since does not come back by itself."""
        self._is_joining = False

    def _ask_in(self) -> None:
        members = self.strategy.audit().members
        if self.node in members.voters:
            self._is_joining = False
            return
        for node in members.voters:
            self._io.post(node, self.group, Join(self.store.applied))

    def _take_in(self, sender: NodeId, message: Join, now_ns: int) -> None:
        """A new member learns, and votes once it is hardly behind.

        Before that it would only be in the way.
        """
        told = self.strategy.audit()
        members = told.members
        if self.doubts is not None and sender not in members.voters:  # each says so for itself
            self.strategy.reconfigure(Members((*members.voters, sender)), 0, now_ns)
        if self.doubts is not None or told.leader != self.node or members.outgoing:
            return
        if sender in members.voters:
            if message.applied < told.committed:
                return  # it will hear of that
            wanted = members  # it began with the others, and was told to join them: say who takes part
        elif sender not in members.learners:
            wanted = msgspec.structs.replace(members, learners=(*members.learners, sender))
        elif told.committed - message.applied <= JOIN_ENTRIES:
            others = tuple(node for node in members.learners if node != sender)
            wanted = msgspec.structs.replace(members, voters=(*members.voters, sender), learners=others)
        else:
            return
        self.strategy.reconfigure(wanted, 0, now_ns)  # where that is refused, it asks again

    # What the algorithm wants

    def pump(self, now_ns: int) -> None:
        """Carry out everything there is to do now."""
        while (ready := self.strategy.ready(now_ns)) is not None:
            self._execute(ready, now_ns)
        self._received.clear()  # what was not taken is not needed
        for id_ in self._changes:  # not refused: it is under way
            self._requests.finish(id_, Outcome(self.store.revision))
        self._changes.clear()

    def _execute(self, ready: Ready, now_ns: int) -> None:
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        if ready.records:
            self._receipt = self._log.append(self.group, ready.records)
            self._is_pending = True
        for envelope in ready.send:
            self._io.post(envelope.to, self.group, envelope.message)
        if self._is_pending:
            self._receipt.on_commit(partial(self._persisted, ready))
        else:
            self._confirm(ready)
        if ready.committed:
            self._apply(ready.committed)
            self.strategy.applied(self.store.applied)
            self.on_applied(self.store.applied)
        self._reads_at += [(read.index, read.id) for read in ready.reads]
        if self._reads_at:
            self._answer_reads()
        for load in ready.loads:
            self._load(load, now_ns)
        for event in ready.events:
            self._take_event(event)
        self._maybe_snapshot()

    def _persisted(self, ready: Ready) -> None:
        """The disk is done with it; `pump` is over by then."""
        if self._is_pending and self._receipt.is_committed():
            self._is_pending = False
        self._confirm(ready)
        self._io.wake()

    def _confirm(self, ready: Ready) -> None:
        self.strategy.persisted(ready.id)
        for envelope in ready.send_durable:
            self._io.post(envelope.to, self.group, envelope.message)

    def _apply(self, entries: Sequence[Record]) -> None:
        store, doubts, finish = self.store, self.doubts, self._requests.finish
        for entry in entries:
            if doubts is not None:
                doubts.apply(entry, store)
            elif entry.kind != Kind.COMMAND or not entry.data:  # a witness gets no data
                store.skip(entry.index)
            else:
                self._applied_bytes += len(entry.data)
                request = decode_request(entry.data)
                finish(request.id, store.apply(entry.index, request))

    def _answer_reads(self) -> None:
        applied = self.store.applied
        waiting = self._reads_at
        self._reads_at = [read for read in waiting if read[0] > applied]
        for index, id_ in waiting:
            if index <= applied:
                self._requests.finish(id_, Outcome(self.store.revision))

    def _take_event(self, event: Event) -> None:
        if isinstance(event, Refused):
            self._requests.finish(event.id, Refusal(event.reason, event.leader))
        elif isinstance(event, WantsSnapshot):
            self._send_snapshot(event)
        elif isinstance(event, Checkpointing | Disposable | Replied):
            self._take_doubts(event)
        else:
            leader = self.strategy.audit().leader
            if leader != self.leader and self.leader != NOBODY:
                self._requests.give_up(f"member {self.leader} leads no more")
            self.leader = leader
            self.on_event(event)

    def _take_doubts(self, event: Checkpointing | Disposable | Replied) -> None:
        assert self.doubts is not None
        if isinstance(event, Replied):
            self.doubts.replied(event)
        elif isinstance(event, Disposable):
            self._log.compact(self.group, event.upto)
        else:
            self.doubts.checkpoint(event.index, self.store, self._save_checkpoint)

    def _save_checkpoint(self, data: bytes, then: Callable[[], None]) -> None:
        def saved() -> None:
            then()
            self._io.wake()

        self._io.save_snapshot(self.group, lambda: data, saved)

    def _load(self, load: Load, now_ns: int) -> None:
        def done(entries: list[Record]) -> None:
            self.strategy.entries_loaded(load, entries, now_ns)
            self._io.wake()

        self._io.read_log(self.group, load.first, load.upto, LOAD_BYTES, done)

    # Snapshots

    def _install(self, snapshot: Snapshot) -> None:
        self.store = self._received.pop((snapshot.index, snapshot.term))
        self._snapshot_index, self._applied_bytes = snapshot.index, 0

    def _maybe_snapshot(self) -> None:
        if self.doubts is not None:
            return
        fresh, keeping = self.store.applied - self._snapshot_index, self._keeping
        is_large = fresh > keeping.entries_kept and self._log.size_bytes > keeping.log_bytes_max
        if (fresh >= keeping.entries_max or is_large) and keeping.is_worthwhile(
            store_bytes=self.store.size_bytes, applied_bytes=self._applied_bytes
        ):
            self.take_snapshot()

    def take_snapshot(self, then: Callable[[], None] = _nothing) -> bool:
        """Keep the state as it is now, and forget the log that led to it.

        False, and nothing happens, while another one is being saved or taken over.
        """
        if self._is_saving or self._received:
            return False
        if self.doubts is not None:
            self.doubts.want_checkpoint(then)
            self._io.wake()
            return True
        index = self.store.applied
        snapshot = self.strategy.snapshot_at(index)
        state = () if self.node in snapshot.members.witnesses else self.store.encode_pieces()
        self._is_saving, self._applied_bytes = True, 0

        def saved() -> None:
            self._is_saving = False
            self._snapshot_index = max(index, self._snapshot_index)
            upto = index - self._keeping.entries_kept
            self.strategy.compact(upto)
            self._log.compact(self.group, upto)
            then()

        self._io.save_snapshot(self.group, partial(NewSnapshot, snapshot, state), saved)
        return True

    def _send_snapshot(self, wanted: WantsSnapshot) -> None:
        """The newest one, or one made for it where that does not reach far enough."""
        if self._parts is not None:
            self._parts.offer(wanted.to, wanted.after)
            self.strategy.snapshot_sent(wanted.to, is_taken=False)  # it may ask again
            return

        def ended(is_taken: bool) -> None:  # noqa: FBT001 - what became of it
            self.strategy.snapshot_sent(wanted.to, is_taken=is_taken)
            self._io.wake()

        def send() -> None:
            term = self.strategy.audit().term
            self._io.post_snapshot(wanted.to, self.group, term=term, ended=ended)

        if self._snapshot_index > wanted.after:
            send()
        elif self.store.applied <= wanted.after or not self.take_snapshot(then=send):
            self._wanted[wanted.to] = wanted  # looked at again with the next tick

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (self._requests.level(self.group),)
