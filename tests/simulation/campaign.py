"""Run one seed: inject faults while clients work, then remove the faults and check that members converge."""

from __future__ import annotations

import logging
import subprocess
import traceback
from collections import Counter
from collections.abc import Callable

import msgspec

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.consensus import quorum
from gateway.cluster.server.log import GroupId
from tests.cluster.consensus.invariants import InvariantViolationError
from tests.simulation import doubting
from tests.simulation.algorithms import paxos, zab
from tests.simulation.clients import Client
from tests.simulation.faults import FAULTS, remove, switch_off_removed
from tests.simulation.history import History, Verdict
from tests.simulation.machine import MS
from tests.simulation.world import Options, World, raft

CLIENTS = 5
STEPS = 2500  # with faults; recovery takes additional steps
SECONDS_TO_HEAL = 8

ALGORITHMS: dict[str, Callable[[Options], Algorithm]] = {
    "raft": lambda options: raft(lease_reads=options.lease_reads),
    "paxos": lambda _: paxos(),
    "zab": lambda _: zab(),
}
"""Algorithm factories by configuration name."""


class Report(msgspec.Struct):
    """Human-readable summary of a run."""

    seed: int
    steps: int
    calls: int
    answered: int
    entries: int
    terms: int
    faults: dict[str, int]
    unknown_keys: int = 0  # histories that were too long to check
    healed: int = 0  # members that lost a part of their log and got it again


def options_of(seed: int, algorithm: str = "raft") -> Options:
    """Return the options for a seed. Only Raft has witnesses and lease reads."""
    is_raft = algorithm == "raft"
    nodes = 5 if seed % 3 == 0 else 3
    return Options(
        nodes=nodes,
        groups=2 if seed % 5 == 4 else 1,
        witnesses=int(is_raft and seed % 7 == 5),
        lease_reads=is_raft and seed % 2 == 1,
        value_bytes=700 if seed % 4 == 2 else 0,
    )


def run_seed(seed: int, *, algorithm: str = "raft", steps: int = STEPS) -> Report | doubting.Report:
    """Run one seed. Raise `AssertionError` on a violation; every exception notes how to reproduce it."""
    options = options_of(seed, algorithm)
    initial_options = f"{options}"
    try:
        if algorithm == "pbft":  # PBFT has its own simulation, with Byzantine members
            return doubting.run_seed(seed)
        return run_options(seed, options, algorithm=algorithm, steps=steps)
    except Exception as error:
        error.add_note(f"seed {seed} of {algorithm}, commit {commit()}, {initial_options}")
        error.add_note(f"again: script/simulate --seeds 1 --start {seed} --algorithm {algorithm}")
        raise


def commit() -> str:
    """Return the current Git commit, or an empty string if it is unknown."""
    command = ("git", "describe", "--always", "--dirty")
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def run_options(seed: int, options: Options, *, algorithm: str, steps: int) -> Report:
    """One run in the world that these options describe."""
    world = World(seed, algorithm=ALGORITHMS[algorithm](options), options=options)
    history = History()
    clients = [Client(world, number, history) for number in range(1, CLIENTS + 1)]
    faults: Counter[str] = Counter()
    kinds, weights = list(FAULTS), list(FAULTS.values())
    while world.steps < steps and world.now_ns < 60_000 * MS:
        (fault,) = world.chance.choices(kinds, weights)
        fault(world)
        faults[fault.__name__] += 1
        world.run(world.chance.randrange(300 * MS))
    steps = world.steps
    heal(world, clients)
    verdicts = history.check()
    if Verdict.VIOLATION in verdicts.values():
        raise InvariantViolationError(f"seed {seed}: no order of calls explains what clients saw: {verdicts}")
    return Report(
        seed=seed,
        steps=steps,
        calls=len(history.calls),
        answered=sum(call.ended is not None for call in history.calls),
        entries=len(world.truth),
        terms=sum(len(laws.leaders) for laws in world.laws.values()),
        faults=dict(faults),
        unknown_keys=sum(verdict is Verdict.UNKNOWN for verdict in verdicts.values()),
        healed=world.healed,
    )


def try_seed(seed: int, *, algorithm: str) -> Report | doubting.Report | str:
    """Run one seed and return its report, or a description of the failure."""
    logging.disable(logging.CRITICAL)  # disks fail all the time here
    try:
        return run_seed(seed, algorithm=algorithm)
    except Exception as error:  # noqa: BLE001 - the other seeds must run after any error
        frames = "".join(traceback.format_tb(error.__traceback__)[-2:])
        notes = "\n".join(getattr(error, "__notes__", ()))
        return f"{type(error).__name__}: {error}\n{notes}\n{frames}"


def heal(world: World, clients: list[Client]) -> None:
    """Remove all faults and check that members converge in bounded time, also after a power cut."""
    world.cut = set()
    options = world.options
    options.loss = options.duplicate = 0.0
    options.delay_ms, options.sync_ms = 5, 3
    for machine in world.machines.values():
        machine.go_on()
        machine.set_clock_rate(1.0)
    world.run(1500 * MS)  # let clients receive their last responses
    for client in clients:
        client.is_stopped = True
    before = run_until_converged(world)
    for machine in world.machines.values():
        machine.crash()
    for group, applied in run_until_converged(world).items():
        assert applied >= before[group], f"seed {world.seed}: group {group} forgot something"


def run_until_converged(world: World) -> dict[GroupId, int]:
    """Run until all members agree, and return the applied index of each group."""
    until_ns = world.now_ns + SECONDS_TO_HEAL * 1000 * MS
    while True:
        switch_on_all(world)
        if any(machine.lost and not machine.is_gone for machine in world.machines.values()):
            remove(world)
        world.run(500 * MS)
        switch_off_removed(world)
        results = {group: agreed_index(world, group) for group in world.groups}
        problems = [problem for problem in results.values() if isinstance(problem, str)]
        if not problems:
            return {group: applied for group, applied in results.items() if isinstance(applied, int)}
        assert world.now_ns < until_ns, f"seed {world.seed}: {SECONDS_TO_HEAL} s after all faults {problems}"


def switch_on_all(world: World) -> None:
    """Repair all disks and start stopped members. A failed disk only stops its member on the next write."""
    for machine in world.machines.values():
        machine.disk.crash_at = machine.disk.sync_error = 0
        machine.disk.room = None
        if machine.node is None and not machine.lost:
            machine.start()


def agreed_index(world: World, group: GroupId) -> int | str:
    """Return the applied index that all members share, or the reason why they differ."""
    leader = world.leader(group)
    if leader is None:
        return f"nobody leads group {group}"
    leading = leader.strategy.audit()
    members = leading.members
    if leading.applied != leading.last:
        return f"the leader of group {group} has not decided everything: {leading}"
    states = set()
    audits = []
    for number in sorted(quorum.all_members(members)):
        machine = world.machines[number]
        if machine.lost:  # its acknowledged state is lost, and there may be no quorum left to remove it
            continue
        if machine.node is None:
            return f"member {number} does not start"
        member = machine.node.members[group]
        audits.append(member.strategy.audit())
        states.add((member.store.applied_index, "" if number in members.witnesses else member.store.digest()))
    if len(states) > 1 + bool(members.witnesses) or len({applied for applied, _ in states}) > 1:
        return f"members of group {group} do not catch up: {audits}"
    return leader.store.applied_index
