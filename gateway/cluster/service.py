"""A member of a cluster as it runs: threads for its disk, the network, and the loop's timers.

Whatever goes wrong in here ends this member's part in the cluster, and nothing else of the gateway.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.supervisor import Supervisor
from gateway.aio.threads import Worker
from gateway.cluster.admission import BACK_S, NEW_S, Admission, Advice
from gateway.cluster.channels import Channels
from gateway.cluster.clients import deafness, execute
from gateway.cluster.condition import Removed, Standing
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, NodeId, Record, Transfer
from gateway.cluster.exclusion import Exclusion
from gateway.cluster.incoming import Identity, IncomingConnections
from gateway.cluster.log import GroupId
from gateway.cluster.member import Member
from gateway.cluster.member_files import MemberFiles
from gateway.cluster.member_io import OurMessage
from gateway.cluster.memory_check import SAVE_NS, MemoryCheck, MemoryLost
from gateway.cluster.node import GroupSpec, Node
from gateway.cluster.peers import MemberAddress, Peers
from gateway.cluster.requests import Answer
from gateway.cluster.snapshots import NewSnapshot
from gateway.cluster.watchers import Watchers
from gateway.cluster.wire.files import FileAsk
from gateway.cluster.wire.frames import Ask, Condition, Reply
from gateway.cluster.wire.sessions import SnapshotReceived
from gateway.cluster.write_rules import WriteRules
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError, RemoteProtocolError, StorageError
from gateway.disk.filesystem import NO_ROOM, FileSystem

_log = logging.getLogger("gateway.cluster")

CLIENTS_GROUP: Final = 1  # whose store they use
LOOK_NS: Final = 100_000_000  # how exactly requests run out
HAND_OVER_S: Final = 0.5  # at a stop: for another member to take over
ROOM_S: Final = 1.0  # until a full disk is tried again
_OURS: Final = b"\x01"  # in front of what members say to each other beside the algorithm
_ALGORITHM: Final = b"\x00"
_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder(OurMessage)


_NO_ADVICE: Final = Advice()


class ClusterMember:
    """`run` it, once. Implements `Hands` and `Household`."""

    def __init__(
        self,
        directory: Path,
        groups: Mapping[GroupId, GroupSpec],
        identity: Identity,
        *,
        places: Mapping[NodeId, MemberAddress],
        listen: MemberAddress,
        filesystem: FileSystem,
        clock: Clock,
        is_joining: bool = False,
        advice: Advice = _NO_ADVICE,
    ) -> None:
        """`places`: where the others are reached."""
        self._groups: Final = groups
        self._places: dict[NodeId, MemberAddress] = dict(places)
        self._clock: Final = clock
        self._disk: Final = Worker("cluster-disk")
        self._loop = asyncio.get_running_loop()
        self._supervisor: Final = Supervisor()
        self.failure = ""  # why it does not take part any more
        self._trouble = ""  # why it does not take part yet
        self._advice: Final = advice
        self._is_joining: Final = is_joining
        self.memory: Final = MemoryCheck(filesystem, directory)
        is_doubting = any(spec.algorithm.keys is not None for spec in groups.values())
        self._is_doubting: Final = is_doubting
        self._is_saving = False
        self._save_ns = 0
        self.channels: Final = Channels(identity.node)
        self.watchers: Final = Watchers()
        self.write_rules: Callable[[], WriteRules | None] = lambda: None  # of a site with others
        self.peers: Final = Peers(
            identity,
            memory=self.memory,
            lost=self._lost,
            accepted=self._answered,
            clock=clock,
            spawn=self._supervisor.spawn,
            launch=self._supervisor.launch,
        )
        self.incoming: Final = IncomingConnections(
            identity, listen.host, listen.port, household=self, memory=self.memory, clock=clock
        )
        self.node: Final = Node(
            identity.node,
            directory,
            groups,
            filesystem=filesystem,
            member_io=self,
            notify=self._notify,
            wall_ns=clock.wall_ns,
            seed=int.from_bytes(os.urandom(8)),
            is_joining=is_joining,
        )
        self.files: Final = MemberFiles(
            directory.with_name(f"{directory.name}-files"),
            identity,
            places=lambda: self._places,
            store=lambda: self.node.members[CLIENTS_GROUP].store if self._is_open else None,
            wake=self.wake,
            filesystem=filesystem,
            clock=clock,
            launch=self._supervisor.launch,
        )
        self.standing: Final = Standing(
            self.node, CLIENTS_GROUP, self.peers, self.memory, is_doubting=is_doubting
        )
        self._heirs = 0  # asked to take over so far
        self._alarm: Final = DeadlineTimer(loop=self._loop, clock=clock, fire=self._on_alarm)
        self._is_awake = False
        self._is_pumping = False
        self._look_ns = 0
        self._is_open = False
        self._is_connected = False
        self.admission: Final = Admission(self._voters, identity.node, is_doubting=is_doubting)
        self._exclusion: Final = Exclusion(identity.node, advice, is_doubting=is_doubting)
        self._ended: Final = asyncio.Event()

    def member(self, group: GroupId) -> Member:
        """To ask things of. Raises `GatewayError` while there is none."""
        if not self._is_open or self.failure or self._exclusion.reason:
            raise GatewayError(f"this gateway takes no part in the cluster now: {self.absence}")
        return self.node.members[group]

    @property
    def absence(self) -> str:
        """Why this member takes no part."""
        if reason := self.failure or self._trouble or self._exclusion.reason:
            return reason
        if not self.admission.awaited:
            return "it starts"
        names = ", ".join(map(str, self.admission.awaited))
        if self.memory.is_copy:
            return (
                f"{self.node.directory} was copied or put back: whether that is the newest state only all"
                f" other members know, and member {names} is not reached: start it"
            )
        return f"it starts, and asks member {names} what it promised before"

    def _voters(self) -> frozenset[NodeId]:
        """Of all groups."""
        members = (member.strategy.audit().members for member in self.node.members.values())
        return frozenset[NodeId]().union(*map(quorum.all_voters, members))

    async def run(self) -> None:
        """Take part until cancelled, or until something is wrong."""
        try:
            await self._disk.run(lambda: self.node.open(self._clock.monotonic_ns()))
            await self._begin_run()
            self.node.log.start()
            for group, member in self.node.members.items():
                self.channels.listen(group, member)
            async with self._supervisor:
                self._is_connected = True
                for node, place in self._places.items():
                    self._connect(node, place)
                self._supervisor.spawn("cluster listener", self.incoming.listener.serve)
                await self._await_others()
                self._is_open = True
                self._answered()
                if not self._is_doubting:
                    self._supervisor.spawn("cluster files", self.files.run)
                self.wake()
                await self._ended.wait()
        except Exception as error:  # noqa: BLE001 - the data path goes on without the cluster
            self._fail(error)
        finally:
            await self._close()

    async def _begin_run(self) -> None:
        """Make durable that we start, once there is room: the others will ask for it."""
        records, run = self.node.log.writer.committed[1], int.from_bytes(os.urandom(6))
        while True:
            try:
                await self._disk.run(partial(self.memory.begin, records, run))
            except StorageError as error:
                if getattr(error.__cause__, "errno", None) not in NO_ROOM:
                    raise
                self._trouble = f"{error}: it takes part once there is room"
                await asyncio.sleep(ROOM_S)
            else:
                self._trouble = ""
                break
        self.memory.was_voter |= not self._is_joining
        if self.memory.was_voter:
            for member in self.node.members.values():
                member.stop_joining()

    async def _await_others(self) -> None:
        """Hear what they remember of us."""
        memory = self.memory
        patience_s = NEW_S if memory.is_new else BACK_S
        await self.admission.wait(self.peers.connected, patience_s=patience_s, needs_all=memory.is_copy)
        if memory.is_copy and not self.failure:
            await self._disk.run(memory.settle)
            await self._disk.run(partial(memory.save, memory.to_save()))

    def _save_memory(self, now_ns: int) -> None:
        """What we saw of the others."""
        if self._is_saving or not (
            self.memory.is_save_due() or (now_ns >= self._save_ns and self.memory.is_changed())
        ):
            return

        def ended(_: object) -> None:  # one that failed is tried again; the log says what is wrong
            self._is_saving = False

        self._is_saving, self._save_ns = True, now_ns + SAVE_NS
        self._disk.submit(partial(self.memory.save, self.memory.to_save()), done=ended, failed=ended)

    async def _close(self) -> None:
        self._is_open = self._is_connected = False
        self._alarm.cancel()
        self.watchers.give_up("this gateway takes no part in the cluster any more")
        try:
            await self._disk.run(self.node.close)
            if self.memory.is_changed():
                await self._disk.run(partial(self.memory.save, self.memory.to_save()))
        except Exception as error:  # noqa: BLE001 - as in `run`
            self._fail(error)
        self._disk.close()

    def _fail(self, error: BaseException) -> None:
        """The member stops; the gateway goes on."""
        if not self.failure:
            self.failure = str(error) if isinstance(error, GatewayError) else f"a fault of ours: {error!r}"
            if isinstance(error, MemoryLost | Removed):
                told = self._advice.removed if isinstance(error, Removed) else self._advice.forgotten
                self.failure += f". {told}"
            _log.error(
                "this gateway takes no part in the cluster any more",
                extra={"reason": self.failure},
                exc_info=None if isinstance(error, StorageError | Removed) else error,
            )
        self.admission.end()
        self._ended.set()

    async def hand_over(self) -> None:
        """Before a stop: where this member leads, let another one do so: nobody waits for an election."""
        if not self._is_open or self.failure:
            return
        for group, member in self.node.members.items():
            if self._give_away(member):
                await self.channels.elect.until(
                    lambda led, group=group: led.group == group and led.leader != self.node.node,  # type: ignore[misc]  # mypy does not infer it
                    timeout_s=HAND_OVER_S,
                )

    def _give_away(self, member: Member) -> bool:
        """Ask another member to take over, where this one leads and there is one."""
        now_ns = self._clock.monotonic_ns()
        members = member.strategy.audit().members
        able = sorted(
            self.standing.able(now_ns) & set(members.voters) - set(members.witnesses) - {self.node.node}
        )
        if member.leader != self.node.node or not able or members.outgoing:
            return False
        self._heirs += 1
        heir = able[self._heirs % len(able)]  # another one each time: this one may not manage it
        member.change(Transfer(heir), _ignore, now_ns, until_ns=now_ns + int(HAND_OVER_S * 1e9))
        return True

    def _look(self, now_ns: int) -> None:
        """Now and then: a follower that hears its leader has no deadline of its own."""
        self._look_ns = now_ns + LOOK_NS
        self.node.tick(now_ns)
        self._save_memory(now_ns)
        self.standing.look(now_ns)
        # What others decide would be applied, and answered, only once our disk writes again.
        if self.node.log.is_full or self.standing.disk.silent_ns(now_ns):
            for member in self.node.members.values():
                self._give_away(member)

    def hear(self, sender: NodeId, condition: Condition) -> None:
        """As `Household.hear`."""
        if self._is_open and self.standing.hear(sender, condition, self._clock.monotonic_ns()):
            self._fail(Removed(f"member {self.node.node} was taken out of the cluster"))

    # Other members

    def _connect(self, node: NodeId, place: MemberAddress) -> None:
        self.incoming.known.add(node)
        self.peers.connect(node, place)

    def _lost(self, node: NodeId) -> None:
        """A connection broke."""
        for member in self.node.members.values():
            member.strategy.unreachable(node)
        self.wake()

    def _answered(self) -> None:
        """Reconsider whether this member takes part, after another one has accepted or refused it."""
        refusals = self.peers.refusals()
        self.admission.notice(refusals)
        self._exclusion.update(refusals, self._voters())
        self.memory.is_provisional = not self._is_open or bool(self.failure or self._exclusion.reason)
        self.standing.announce()
        self._look_ns = 0
        self.wake()

    async def set_places(self, places: Mapping[NodeId, MemberAddress]) -> None:
        """The configuration says anew who may take part, and where."""
        for node in [node for node, place in self._places.items() if places.get(node) != place]:
            self.incoming.known.discard(node)
            if self._is_connected:
                await self._supervisor.stop(self.peers.disconnect(node))
        self._places = dict(places)
        if self._is_connected:
            for node, place in places.items():
                self._connect(node, place)

    # Turns of the loop

    def wake(self) -> None:
        """As `Hands.wake`: once for all callers of this turn."""
        if not self._is_awake:
            self._is_awake = True
            self._loop.call_soon(self._pump)

    def _pump(self) -> None:
        """What came up, in the order of who waits for it: other members, our disk, clients."""
        self._is_awake = False
        if self._is_open and not self.failure:
            self._is_pumping = True
            now_ns = self._clock.monotonic_ns()
            try:
                if now_ns >= self._look_ns:
                    self._look(now_ns)
                self.node.pump(now_ns)
                self.memory.records = self.node.log.writer.committed[1]
                self.peers.flush()
                self._tell_watchers(now_ns)
                dues = [self.node.deadline_ns(), self.watchers.deadline_ns()]
                self._alarm.set(min((due for due in dues if due is not None), default=None))
                self.node.log.flush()  # last: its thread wants the interpreter at once
            except Exception as error:  # noqa: BLE001 - as in `run`
                self._fail(error)
            finally:
                self._is_pumping = False
        self.incoming.flush()

    def _tell_watchers(self, now_ns: int) -> None:
        member = self.node.members.get(CLIENTS_GROUP)
        if member is not None:
            trouble = partial(deafness, member, is_full=self.node.log.is_full)
            self.watchers.tell(member.store, now_ns, trouble)

    def _on_alarm(self, now_ns: int) -> None:
        self._guard(partial(self.node.tick, now_ns))
        self._pump()

    def _notify(self, work: Callable[[], None]) -> None:
        """From other threads."""
        self._loop.call_soon_threadsafe(self._now, work)

    def _guard(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - as in `run`
            self._fail(error)

    def _now(self, work: Callable[[], None]) -> None:
        """Do it and what follows from it, without another turn of the loop: other machines wait for that."""
        is_awake, self._is_awake = self._is_awake, True  # `wake` needs no turn of its own
        self._guard(work)
        self._pump()
        self._is_awake |= is_awake  # then that one is still to come

    # Household

    def receive(self, sender: NodeId, messages: tuple[tuple[int, bytes], ...]) -> None:
        """Messages of a member. Raises `RemoteProtocolError`, which ends its connection."""
        if not self._is_open:
            return
        found: list[tuple[Member, Any]] = []
        for group, data in messages:
            member = self.node.members.get(group)
            if member is None:
                continue  # a group that began without us
            try:
                if data[:1] == _OURS:
                    message = _DECODER.decode(data[1:])
                else:
                    message = self._groups[group].algorithm.decode(data[1:])
            except DECODE_ERRORS as error:
                raise RemoteProtocolError(f"message of member {sender} for group {group}: {error}") from error
            found.append((member, message))

        def take() -> None:
            now_ns = self._clock.monotonic_ns()
            for member, message in found:
                member.receive(sender, message, now_ns)

        self._now(take)

    def receive_snapshot(self, received: SnapshotReceived, taken: Callable[[], None]) -> None:
        """As `Household.receive_snapshot`."""
        member = self.node.members.get(received.group)
        if member is not None and self._is_open:
            now_ns = self._clock.monotonic_ns()
            member.receive_snapshot(received.sender, received.term, received.data, now_ns, taken)

    def receive_asks(self, asks: tuple[Ask, ...], reply: Callable[[Reply], None]) -> None:
        """As `Household.receive_asks`."""
        try:
            member = self.member(CLIENTS_GROUP)
        except GatewayError as error:
            for ask in asks:
                reply(Reply(ask.id, None, str(error)))
            self.wake()
            return
        now_ns = self._clock.monotonic_ns()
        keys = self._groups[CLIENTS_GROUP].algorithm.keys
        rules = self.write_rules()
        wall_ms = 0 if rules is None else self._clock.wall_ns() // 1_000_000
        for ask in asks:
            if isinstance(ask.what, FileAsk):
                if self._is_doubting:
                    reply(Reply(ask.id, None, "members that do not trust each other keep no files"))
                else:
                    self.files.answer(ask.id, ask.what, reply)
                continue
            execute(member, self.watchers, ask, reply, now_ns, keys=keys, rules=rules, wall_ms=wall_ms)
        self.wake()

    def reminded(self, by: NodeId, reason: str) -> None:
        """As `Household.reminded`."""
        self._guard(partial(self.admission.reminded, by, reason))

    def forgot(self, sender: NodeId) -> None:
        """As `Household.forgot`."""
        self.peers.greet_again(sender)

    def leader(self) -> NodeId:
        """As `Household.leader`."""
        members = self.node.members
        return members[CLIENTS_GROUP].leader if self._is_open and CLIENTS_GROUP in members else NOBODY

    # Hands

    def post(self, to: NodeId, group: GroupId, message: Any) -> None:
        """As `Hands.post`."""
        if isinstance(message, OurMessage):
            data = _OURS + _ENCODER.encode(message)
        else:
            data = _ALGORITHM + self._groups[group].algorithm.encode(message)
        self.peers.post(to, group, data)
        if not self._is_pumping:
            self.wake()

    def post_snapshot(self, to: NodeId, group: GroupId, *, term: int, ended: Callable[[bool], None]) -> None:
        """As `Hands.post_snapshot`."""

        def read(data: bytes | None) -> None:
            if data is None:
                ended(False)
            else:
                self.peers.post_snapshot(to, group, term=term, data=data, ended=ended)

        self.read_snapshot(group, read)

    def read_snapshot(self, group: GroupId, done: Callable[[bytes | None], None]) -> None:
        """As `Hands.read_snapshot`."""
        self._aside(partial(self.node.snapshots.newest, group), done)

    def save_snapshot(
        self, group: GroupId, make: Callable[[], bytes | NewSnapshot], saved: Callable[[], None]
    ) -> None:
        """As `Hands.save_snapshot`."""
        self._aside(lambda: self.node.snapshots.save(group, make()), lambda _: saved())

    def read_log(
        self, group: GroupId, first: int, upto: int, bytes_max: int, done: Callable[[list[Record]], None]
    ) -> None:
        """As `Hands.read_log`."""
        self._aside(partial(self.node.log.read, group, first, upto, bytes_max), done)

    def _aside(self, work: Callable[[], Any], done: Callable[[Any], None]) -> None:
        def take(result: Any) -> None:
            self._guard(partial(done, result))

        self._disk.submit(work, done=take, failed=self._fail)

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        own = [level for member in self.node.members.values() for level in member.levels()]
        listening = [level.of("cluster") for level in self.incoming.listener.levels()]
        return (*own, self.watchers.level(), *self.channels.levels(), *self.peers.levels(), *listening)


def _ignore(_: Answer) -> None:
    """Whether it worked shows in who leads."""
