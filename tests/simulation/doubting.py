"""PBFT in the simulated world: some members lie, the others must agree all the same."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

import msgspec

from gateway.cluster.algorithm import Fold
from gateway.cluster.algorithms.pbft import PbftAlgorithm
from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.pbft import Pbft
from gateway.cluster.consensus.pbft.saved import Saved
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.views import era_of
from gateway.cluster.consensus.strategy import Audit, NodeId
from gateway.cluster.log import GroupId
from gateway.cluster.member import Member
from gateway.cluster.member_io import OurMessage
from gateway.cluster.parts import GotPart, Outline
from gateway.cluster.requests import Answer
from gateway.cluster.wire.commands import Outcome, Put
from tests.cluster.consensus.laws import Broken
from tests.cluster.consensus.laws_of_pbft import WINDOW, PbftLaws
from tests.simulation import faults
from tests.simulation.clients import Client
from tests.simulation.history import History, Verdict
from tests.simulation.liars import Liar, ToyKeys
from tests.simulation.machine import MS, Machine
from tests.simulation.world import GROUP, Options, World

CLIENTS = 4
MEMBERS_MAX = 7
MACHINES_MAX = 9
STEPS = 3000
SECONDS_TO_HEAL = 30


class Toy(PbftAlgorithm):
    """PBFT as simulated members run it: quick and small, and each with its own keys and clock."""

    def __init__(self) -> None:
        settings = Settings(
            heartbeat_ns=50 * MS, election_ns=300 * MS, interval=WINDOW // 2, window=WINDOW, batch_bytes=600,
            flight=4, skew_ms=2_000,
        )  # fmt: skip
        self.made: dict[int, set[bytes]] = {}
        self.clock: Callable[[NodeId], int] = lambda _: 0
        self.new_keys: Callable[[NodeId], ToyKeys] = lambda node: ToyKeys(node, self.made)
        super().__init__(settings, self.new_keys(0), wall_ms=lambda: 0)

    def start(self, node: NodeId, fold: Fold, *, seed: int, now_ns: int) -> Pbft:
        assert isinstance(fold, Saved)
        wall_ms = lambda: self.clock(node)  # noqa: E731
        return Pbft(node, fold, self.settings, self.new_keys(node), wall_ms=wall_ms, now_ns=now_ns)


class DoubtingWorld(World):
    """`liars` of the members lie from the beginning to the end, healing included."""

    def __init__(self, seed: int, *, nodes: int, liars: int, toy: Toy | None = None) -> None:
        self.liars: dict[NodeId, Liar] = {}
        toy = toy or Toy()
        super().__init__(seed, algorithm=toy, options=Options(nodes=nodes))
        toy.clock = lambda node: 1_000_000 + self.now_ns // MS + 100 * node
        laws = self.laws[GROUP]
        assert isinstance(laws, PbftLaws)
        laws.made = toy.made
        laws.is_said = lambda sender, to, told: toy.new_keys(to).is_code(sender, told.body, told.code)
        for number in self.chance.sample(sorted(self.machines), liars):
            others = tuple(other for other in self.machines if other != number)
            self.liars[number] = Liar(number, others, toy.new_keys(number), self.chance)
        laws.liars = frozenset(self.liars)

    def post(self, sender: NodeId, to: NodeId, group: GroupId, message: Any) -> None:
        liar = self.liars.get(sender)
        if liar is None or isinstance(message, OurMessage):
            told = liar.falsify(message) if liar and isinstance(message, Outline | GotPart) else message
            super().post(sender, to, group, told)
            return
        for pretended, lie in liar.speak(to, message):
            super().post(pretended, to, group, lie)

    def _deliver(self, sender: NodeId, to: NodeId, group: GroupId, message: Any) -> None:
        if to in self.liars:
            self.liars[to].hear(sender, message)
        super()._deliver(sender, to, group, message)

    def watch(self, machine: Machine, group: GroupId, member: Member) -> None:
        if machine.number not in self.liars:
            super().watch(machine, group, member)

    def honest(self) -> list[Machine]:
        """Who lost what he promised is one of those that may do anything, and stays out."""
        return [
            machine
            for machine in self.machines.values()
            if machine.number not in self.liars and not (machine.lost or machine.is_leaving)
        ]

    def voters(self) -> tuple[NodeId, ...]:
        """As an honest member knows them who knows most."""
        told = [told for machine in self.honest() if (told := world_audit(machine)) is not None]
        newest = max(told, key=lambda one: one.term, default=None)
        return () if newest is None else newest.members.voters


class Report(msgspec.Struct):
    """What happened, for people."""

    seed: int
    steps: int
    calls: int
    answered: int
    entries: int
    views: int
    faults: dict[str, int]
    lies: dict[str, int]
    changes: int  # of members
    unknown_keys: int = 0  # histories that were too long to judge


def run_seed(seed: int, *, steps: int = STEPS) -> Report:
    """Raises `AssertionError` for whatever must never be."""
    nodes = {0: 7, 1: 5, 2: 6}.get(seed % 8, 4)
    liars = 0 if seed % 5 == 4 else sizes.faults_of(nodes)
    return run_world(DoubtingWorld(seed, nodes=nodes, liars=liars), steps=steps)


def add(world: DoubtingWorld) -> None:
    """A new computer asks to be taken in: each member says for itself whether it may."""
    if len(world.voters()) < MEMBERS_MAX and len(world.machines) < MACHINES_MAX:
        number = max(world.machines) + 1
        for liar in world.liars.values():
            liar.others = (*liar.others, number)
        world.machines[number] = machine = Machine(world, number, is_joining=True)
        machine.start()


def remove(world: DoubtingWorld) -> None:
    """One leaves: its operator says so on every member. The others must still be enough for the liars."""
    voters = world.voters()
    liars = sum(voter in world.liars for voter in voters)
    leaving = [voter for voter in voters if world.machines[voter].is_leaving]
    able = [voter for voter in voters if liars - (voter in world.liars) <= sizes.faults_of(len(voters) - 1)]
    if len(voters) == sizes.MEMBERS_MIN or not (leaving or able):
        return
    leaves = (leaving or [world.chance.choice(able)])[0]
    world.machines[leaves].is_leaving = True
    for machine in world.machines.values():
        machine.do(lambda machine=machine: agree_to_remove(machine, leaves))


def agree_to_remove(machine: Machine, leaves: NodeId) -> None:
    assert machine.node is not None
    member, now_ns = machine.node.members[GROUP], machine.now_ns()
    members = member.strategy.audit().members
    if leaves in members.voters:
        member.change(faults.without(members, leaves), lambda _: None, now_ns, until_ns=now_ns + 1000 * MS)


FAULTS: dict[Callable[[Any], None], int] = {
    **{
        fault: often
        for fault, often in faults.FAULTS.items()
        if fault not in {faults.add, faults.remove, faults.switch_off_removed}
    },
    add: 2,
    remove: 4,
}
CHANGES: dict[Callable[[Any], None], int] = {
    add: 30,
    remove: 40,
    faults.transfer: 10,
    faults.good_network: 30,
}
"""In every third run, above all members change."""


def run_world(world: DoubtingWorld, *, steps: int) -> Report:
    """Faults and lies, then lies only."""
    history = History()
    clients = [Client(world, number, history) for number in range(1, CLIENTS + 1)]
    happened: Counter[str] = Counter()
    often = FAULTS | {faults.rot: 0 if world.liars else 8}  # both would be more than f
    pause_ms = 400
    if world.seed % 3 == 2:
        often |= CHANGES
        pause_ms = 80
    kinds, weights = list(often), list(often.values())
    while world.steps < steps and world.now_ns < 60_000 * MS:
        (fault,) = world.chance.choices(kinds, weights)
        fault(world)
        happened[fault.__name__] += 1
        world.run(world.chance.randrange(pause_ms * MS))
    steps = world.steps
    heal(world, clients)
    verdicts = history.check()
    if Verdict.VIOLATION in verdicts.values():
        raise Broken(f"seed {world.seed}: no order of calls explains what clients saw: {verdicts}")
    lies: Counter[str] = Counter()
    for liar in world.liars.values():
        lies.update(liar.told)
    return Report(
        seed=world.seed,
        steps=steps,
        calls=len(history.calls),
        answered=sum(call.ended is not None for call in history.calls),
        entries=len(world.truth),
        views=sum(len(laws.leaders) for laws in world.laws.values()),
        faults=dict(happened),
        lies=dict(lies),
        changes=max(era_of(believed(machine).term) for machine in world.honest()),
        unknown_keys=sum(verdict is Verdict.UNKNOWN for verdict in verdicts.values()),
    )


def heal(world: DoubtingWorld, clients: list[Client]) -> None:
    """The network and disks are well; liars go on. Whoever is honest gets answers, and all of them agree."""
    faults.good_network(world)
    world.options.sync_ms = 3
    for machine in world.machines.values():
        machine.go_on()
        machine.set_clock_rate(1.0)
        machine.disk.crash_at = machine.disk.sync_error = 0
        machine.disk.room = None
        if machine.node is None:
            machine.start()
    world.run(1500 * MS)
    for client in clients:
        client.is_stopped = True
    settle(world)
    for machine in world.machines.values():
        machine.crash()
        if machine.number not in world.liars:
            machine.start()
    settle(world)
    views = {believed(machine).term for machine in world.honest()}
    settle(world)
    if len(views | {believed(machine).term for machine in world.honest()}) > 1:
        told = [world_audit(machine) for machine in world.machines.values()]
        raise Broken(
            f"seed {world.seed}: without the liars every vote is needed, and some are missing: {told}"
        )


def settle(world: DoubtingWorld) -> None:
    """Each honest member has something done; then all of them have the same state."""
    answers: dict[NodeId, Answer] = {}
    until_ns = world.now_ns + SECONDS_TO_HEAL * 1000 * MS
    for machine in world.honest():
        ask(machine, answers)
    world.run(SECONDS_TO_HEAL * 1000 * MS, until=lambda: len(answers) == len(world.honest()))
    told = [world_audit(machine) for machine in world.machines.values()]
    if len(answers) < len(world.honest()):
        raise Broken(f"seed {world.seed}: nothing gets done after all faults: {answers} {told}")
    world.run(max(0, until_ns - world.now_ns), until=lambda: len(states(world)) == 1)
    if len(states(world)) > 1:
        raise Broken(f"seed {world.seed}: honest members do not catch up: {told}")


def ask(machine: Machine, answers: dict[NodeId, Answer]) -> None:
    """Until it is done: who got his own request within a snapshot does not know what became of it."""

    def answered(answer: Answer) -> None:
        if isinstance(answer, Outcome):
            answers[machine.number] = answer
        else:
            machine.soon(MS, lambda: ask(machine, answers))

    def do() -> None:
        assert machine.node is not None
        now_ns = machine.now_ns()
        machine.node.members[GROUP].ask(
            Put(b"probe", b"%d" % machine.number),
            answered,
            now_ns,
            until_ns=now_ns + 3000 * MS,
        )
        machine.wake()

    machine.do(do)


def world_audit(machine: Machine) -> Audit | None:
    return None if machine.node is None else machine.node.members[GROUP].strategy.audit()


def believed(machine: Machine) -> Audit:
    told = world_audit(machine)
    assert told is not None, f"member {machine.number} does not run"
    return told


def states(world: DoubtingWorld) -> set[tuple[int, str]]:
    found = set()
    for machine in world.honest():
        assert machine.node is not None, f"member {machine.number} does not run"
        store = machine.node.members[GROUP].store
        found.add((store.applied, store.digest()))
    return found
