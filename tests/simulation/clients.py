"""Clients of the simulated store that record their operations in a history."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeAlias

from gateway.cluster.server.requests import Rejection, RequestResult, UnknownOutcome
from gateway.cluster.wire.commands import Check, Open, Outcome, Put, Transaction
from tests.cluster.consensus.invariants import InvariantViolationError
from tests.simulation.history import Call, History
from tests.simulation.machine import MS, Machine
from tests.simulation.world import World

Do: TypeAlias = Callable[[Machine, int], None]
KEYS = (b"a", b"b", b"c")  # in each group
PATIENCE_NS = 1500 * MS
CALLS_MAX = 250  # across all clients; longer histories are too expensive to check


class Client:
    """A client that sends one request at a time to a random member and retries it on timeout."""

    def __init__(self, world: World, number: int, history: History) -> None:
        self.world, self.number, self.history = world, number, history
        self.group = sorted(world.groups)[number % len(world.groups)]
        self.session = 0
        self.serial = 0
        self.calls = 0
        self.is_stopped = False
        self._seen: dict[bytes, bytes | None] = {}
        self._turn = 0  # attempt number, used to ignore responses to earlier attempts
        self._revision = 0
        world.after(number * MS, self.go_on)

    def go_on(self) -> None:
        """Start the next operation."""
        if self.is_stopped or len(self.history.calls) >= CALLS_MAX:
            return
        chance = self.world.chance
        if not self.session:
            self._attempt(self._open)
            return
        self.calls += 1
        call = Call(self.number, b"%d/%b" % (self.group, chance.choice(KEYS)), self.world.now_ns)
        self.history.calls.append(call)
        if chance.random() < 0.4:
            call.is_read = True
            self._attempt(partial(self._read, call))
            return
        padding = b"." * chance.randrange(self.world.options.value_bytes + 1)
        call.written = b"%d.%d" % (self.number, self.calls) + padding
        if chance.random() < 0.5:
            call.is_conditional, call.expected = True, self._seen.get(call.key)
        self.serial += 1
        self._attempt(partial(self._write, call))

    def _attempt(self, do: Do) -> None:
        """Send the request to a random running member, and retry on timeout."""
        world = self.world
        self._turn += 1
        attempt = self._turn
        running = [machine for machine in world.machines.values() if machine.node is not None]
        if running:
            machine = world.chance.choice(running)
            machine.do(partial(do, machine, attempt))
            machine.wake()
        world.after(PATIENCE_NS, lambda: self._retry(do, attempt))

    def _retry(self, do: Do, attempt: int) -> None:
        if attempt == self._turn and not self.is_stopped:
            self._attempt(do)

    def _later(self, do: Do, attempt: int) -> None:
        """Retry a rejected request after a short delay."""
        self.world.after(self.world.chance.randrange(20 * MS, 200 * MS), lambda: self._retry(do, attempt))

    def _rest(self) -> None:
        self._turn += 1
        self.world.after(self.world.chance.randrange(60 * MS), self.go_on)

    # Requests

    def _open(self, machine: Machine, attempt: int) -> None:
        def on_response(response: RequestResult) -> None:
            if attempt == self._turn:
                if isinstance(response, Outcome):
                    self.session = response.revision
                    self._rest()
                else:
                    self._later(self._open, attempt)

        now_ns = machine.now_ns()
        assert machine.node is not None
        machine.node.members[self.group].submit(Open(), on_response, now_ns, until_ns=now_ns + PATIENCE_NS)

    def _write(self, call: Call, machine: Machine, attempt: int) -> None:
        def on_response(response: RequestResult) -> None:
            if attempt != self._turn or isinstance(response, UnknownOutcome):
                return
            if isinstance(response, Rejection):
                self._later(partial(self._write, call), attempt)
                return
            if response.error or response.revision < self._revision:
                raise InvariantViolationError(
                    f"seed {self.world.seed}: client {self.number} receives {response}"
                    f" after revision {self._revision}"
                )
            self._revision = response.revision
            call.ended, call.is_done = self.world.now_ns, response.is_done
            if response.is_done:
                self._seen[call.key] = call.written
            self._rest()

        put = Put(call.key, call.written or b"")
        checks: tuple[Check, ...] = ()
        if call.is_conditional:
            missing = call.expected is None
            checks = (Check(call.key, revision=0) if missing else Check(call.key, value=call.expected),)
        now_ns = machine.now_ns()
        assert machine.node is not None
        machine.node.members[self.group].submit(
            Transaction(checks, (put,)), on_response, now_ns, until_ns=now_ns + PATIENCE_NS,
            session=self.session, serial=self.serial, settled=self.serial - 1,
        )  # fmt: skip

    def _read(self, call: Call, machine: Machine, attempt: int) -> None:
        assert machine.node is not None
        member = machine.node.members[self.group]

        def on_response(problem: Rejection | UnknownOutcome | None) -> None:
            if attempt != self._turn:
                return
            if problem is not None:
                self._later(partial(self._read, call), attempt)
                return
            item = member.store.get(call.key)
            call.seen = None if item is None else item.value
            call.ended = self.world.now_ns
            self._seen[call.key] = call.seen
            self._rest()

        now_ns = machine.now_ns()
        member.read(on_response, now_ns, until_ns=now_ns + PATIENCE_NS)
