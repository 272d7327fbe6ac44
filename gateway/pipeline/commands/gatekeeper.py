"""The one way to devices: judges a command, writes it down, has it carried out, and answers."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.core.abilities import implements
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.command import Arrival, Command, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.errors import StorageError
from gateway.core.ports import CommandTarget, JudgingTarget
from gateway.core.role import Role
from gateway.core.tasks import RunInThread
from gateway.pipeline.commands.audit import NEVER_SENT, Audit, AuditContents, Key, KnownCommand, said_by
from gateway.pipeline.commands.judgement import (
    Objection,
    Queue,
    Writable,
    effective_ttl_ns,
    objection_to_age,
    objection_to_arrival,
    objection_to_role,
    objection_to_target,
    rejection,
    seconds,
)
from gateway.pipeline.commands.memory import REFUSED, REFUSED_MAX, TAKEN, TAKEN_MAX, Memory
from gateway.pipeline.commands.point_queue import CommandTurn, PointQueues
from gateway.pipeline.commands.selections import SELECTIONS_MAX, OpenSelection, Selections
from gateway.pipeline.translate.command import ParsedCommand, Refusal

log = logging.getLogger("gateway.flow.gatekeeper")

DEADLINE_NS: Final = 10_000_000_000  # for a command whose issuer and rule set no time to live

Progress: TypeAlias = Callable[[CommandResult], None]


class Gatekeeper:
    """Every command passes here, wherever it comes from. Owned by the event loop; starts no tasks.

    A command is carried out at most once: its id is on disk before it is sent, a second one with the same id
    gets the answer of the first, also after a restart. What cannot be written down is not carried out.
    A point has one command at a time; a set-point that comes meanwhile waits, what switches is refused.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        audit: Audit,
        opened: AuditContents,
        run_in_thread: RunInThread,
        offline_reason: Callable[[str], str],
        taken_max: int = TAKEN_MAX,
    ) -> None:
        """`opened` is what `audit.open` returned; `offline_reason(device)` is "" while a device is there."""
        self._clock = clock
        self._audit = audit
        self._run_in_thread = run_in_thread
        self.offline_reason: Final = offline_reason
        self.inhibition: Callable[[str], str] = lambda _target: ""  # who forbids to write to it, and why
        self.told: Callable[[Command, CommandResult], None] = lambda _command, _result: None
        """What became of each command, once."""
        self._taken = Memory(opened.taken, taken_max)
        self._refused = Memory(opened.refused, REFUSED_MAX)
        self._points: Mapping[str, Writable] = {}
        self._queues = PointQueues()
        self._answers: dict[Key, asyncio.Future[CommandResult]] = {}  # of commands accepted and not done
        self._last_ns: dict[str, int] = {}  # by target: when the last command was accepted
        self._selections = Selections(clock=clock, note=self._note_selection)
        self._ids_made = 0
        self._held_up: dict[str, str] = {}  # target of a bridge → why it was not written last
        self._started_ns = clock.wall_ns()
        self.outcomes: Final = Counter[Outcome]()

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (
            TAKEN.at(len(self._taken), self._taken.limit, self._taken.forgotten),
            REFUSED.at(len(self._refused), self._refused.limit, self._refused.forgotten),
            *self._queues.levels(),
            self._selections.level(),
        )

    def use_points(self, points: Mapping[str, Writable]) -> None:
        """What exists from now on, by name; the writable and the others, so that each gets its own reason."""
        self._points = points
        self._last_ns = {name: last for name, last in self._last_ns.items() if name in self._points}

    def command(self, parsed: ParsedCommand, *, issuer: str, policy: Policy, selection: str = "") -> Command:
        """A command from what a message said; it gets an id of ours where it has none."""
        ttl_ns = effective_ttl_ns(policy, parsed.ttl_ns)
        self._ids_made += 1
        return Command(
            id=parsed.id or f"gw-{self._started_ns:x}-{self._ids_made}",
            device=parsed.device,
            tag=parsed.tag,
            value=parsed.value,
            issuer=issuer,
            issued_ns=parsed.issued_ns,
            received_ns=self._clock.wall_ns(),
            deadline_monotonic_ns=self._clock.monotonic_ns() + (DEADLINE_NS if ttl_ns is None else ttl_ns),
            selection=selection,
        )

    async def execute_parsed(
        self,
        parsed: ParsedCommand,
        route: CommandTarget,
        on_progress: Progress,
        *,
        issuer: str,
        arrival: Arrival,
        policy: Policy,
        selection: str = "",
    ) -> CommandResult:
        """`execute` for what a message said, under the stricter of its own and the rule's time to live."""
        command = self.command(parsed, issuer=issuer, policy=policy, selection=selection)
        return await self.execute(
            command,
            route,
            on_progress,
            arrival=msgspec.structs.replace(arrival, has_own_id=parsed.id is not None),
            policy=msgspec.structs.replace(policy, ttl_ns=effective_ttl_ns(policy, parsed.ttl_ns)),
        )

    async def execute(
        self,
        command: Command,
        route: CommandTarget,
        on_progress: Progress,
        *,
        arrival: Arrival | None = None,
        policy: Policy | None = None,
    ) -> CommandResult:
        """Judge, write down, wait for its turn, carry out. The result is final.

        `on_progress` gets ACCEPTED once the id is on disk, with what it waits for, and SENT once the device
        has confirmed where a read-back follows. A route that raises leaves the command UNKNOWN: it may have
        been sent.
        """
        key: Key = (command.issuer, command.id)
        said = said_by(command.target, command.value)
        known = self._taken.get(key) or self._refused.get(key)
        if known is not None:
            return await self._answer_again(command, known, said)
        objection = self._objection(command, arrival or Arrival(), policy or Policy(), route)
        if objection is not None:
            result = objection.result(command)
            self._refused.remember(KnownCommand(key=key, said=said, result=result))
            return await self._refuse(command, result)
        limited = self._with_deadline(command, policy or Policy())
        known = KnownCommand(key=key, said=said, result=command.result(Outcome.ACCEPTED))
        self._taken.remember(known)
        answer = self._answers[key] = asyncio.get_running_loop().create_future()
        turn = self._queues.enter(limited, self._points[command.target].queue)
        selected = self._selections.take(command)
        try:
            known.result = await self._execute_in_turn(turn, route, on_progress, selected)
        except BaseException:
            known.result = (
                command.result(Outcome.UNKNOWN, "was interrupted; it may have been sent")
                if turn.has_begun
                else command.result(Outcome.REJECTED, NEVER_SENT)
            )
            raise
        finally:
            self._queues.leave(turn)
            del self._answers[key]
            answer.set_result(known.result)
            self.outcomes[known.result.outcome] += 1
        return known.result

    async def select(self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str) -> CommandResult:
        """As `CommandService.select`. `watch_selection` is to be run for one that is accepted."""
        command = self.command(parsed, issuer=issuer, policy=Policy())
        objection = self._objection(command, Arrival(), Policy(), route, queue=Queue.NEVER)
        if objection is None and self._selections.is_full():
            reason = f"{SELECTIONS_MAX} points are selected already"
            objection = rejection(reason, RefusalCause.CROWDED)
        if objection is None:
            return await self._selections.select(command, route)
        return await self._refuse(command, objection.result(command), step="select")

    async def watch_selection(self, selection: str) -> None:
        """Until it is used or cancelled; cancels it when its time runs out."""
        await self._selections.watch(selection)

    async def cancel(self, selection: str) -> None:
        """As `CommandService.cancel`."""
        await self._selections.cancel(selection)

    async def _note_selection(self, command: Command, result: CommandResult, step: str) -> None:
        await self._run_in_thread(partial(self._audit.select, command, result, self._clock.wall_ns(), step))

    async def execute_automatic(
        self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str
    ) -> CommandResult:
        """A command of a bridge: judged like any other, audited in files of its own, its id not remembered.

        Where only the moment speaks against it, the result `is_passing`.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        objection = self._objection_to_wish(command, route)
        if objection is not None:
            return await self._hold_up(command, objection.result(command))
        queue = self._points[command.target].queue
        objection = self._objection_to_moment(command, queue) or self._objection_to_device(command)
        if objection is not None:
            return await self._hold_up(command, objection.result(command, is_passing=True))
        turn = self._queues.enter(command, queue, is_carried=True)
        try:
            if turn.waits_for and (objection := await self._wait(turn, route)) is not None:
                is_passing = objection.cause is not RefusalCause.OVERTAKEN
                return await self._hold_up(command, objection.result(command, is_passing=is_passing))
            if fault := await self._trace(command, command.result(Outcome.ACCEPTED)):
                return _unwritten(fault).result(command, is_passing=True)
            if reason := self.inhibition(command.target):
                objection = rejection(reason, RefusalCause.INHIBITED)
                return await self._hold_up(command, objection.result(command, is_passing=True))
            self._held_up.pop(command.target, None)
            self._last_ns[command.target] = self._clock.monotonic_ns()
            result = await self._send(command, route, lambda: None)
            self.told(command, result)
        finally:
            self._queues.leave(turn)
        await self._trace(command, result)
        return result

    async def _hold_up(self, command: Command, result: CommandResult) -> CommandResult:
        """Write down why a bridge's command is refused: once, where it is asked for again and again."""
        if not result.is_passing or self._held_up.get(command.target) != result.reason:
            self._held_up[command.target] = result.reason
            self.told(command, result)
            await self._trace(command, result)
        return result

    async def _trace(self, command: Command, result: CommandResult) -> str:
        """Write a step of a bridge's command down; why that cannot be, else empty."""
        try:
            await self._run_in_thread(partial(self._audit.trace, command, result, self._clock.wall_ns()))
        except StorageError as error:
            return str(error)
        return ""

    async def refuse(self, refusal: Refusal, *, issuer: str) -> CommandResult:
        """Write down a message that could not even be read as a command; the result is its answer."""
        device, _, tag = refusal.target.partition("/")
        command = Command(
            id=refusal.id or "",
            device=device,
            tag=tag,
            value=None,
            issuer=issuer,
            received_ns=self._clock.wall_ns(),
            deadline_monotonic_ns=self._clock.monotonic_ns(),
        )
        result = command.result(Outcome.REJECTED, refusal.reason)
        return await self._refuse(command, result)

    async def _execute_in_turn(
        self, turn: CommandTurn, route: CommandTarget, on_progress: Progress, selected: OpenSelection | None
    ) -> CommandResult:
        command = turn.command
        try:
            objection = await self._accept(turn, route, on_progress)
        except StorageError as error:
            objection = _unwritten(str(error))  # half of the line may have reached the disk
        if objection is not None:
            result = objection.result(command)
            if selected is not None:
                await self._selections.give_up(selected, result.reason)
        else:
            confirmed = command.result(Outcome.SENT)
            result = await self._send(command, route, partial(on_progress, confirmed))
        await self._finish(command, result)
        return result

    async def _accept(
        self, turn: CommandTurn, route: CommandTarget, on_progress: Progress
    ) -> Objection | None:
        """Write it down and wait for its turn; what speaks against it then. Raises `StorageError`.

        One that waits is written down twice: after a crash the file says whether it may have been sent.
        """
        command = turn.command
        if turn.waits_for:
            waits = f"waits for the command {turn.waits_for}"
            await self._run_in_thread(partial(self._audit.accept, command, self._clock.wall_ns(), waits))
            on_progress(command.result(Outcome.ACCEPTED, waits))
            if (objection := await self._wait(turn, route)) is not None:
                return objection
        await self._run_in_thread(partial(self._audit.accept, command, self._clock.wall_ns()))
        self._last_ns[command.target] = self._clock.monotonic_ns()
        if (late := self._too_late(command)) is not None:
            return late
        if not turn.waits_for:
            on_progress(command.result(Outcome.ACCEPTED))
        return None

    async def _wait(self, turn: CommandTurn, route: CommandTarget) -> Objection | None:
        """For its turn; then the configuration may be another, and the device gone."""
        command = turn.command
        within_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        return (
            await self._queues.wait(turn, within_ns=within_ns)
            or self._objection_to_wish(command, route)
            or self._objection_to_device(command)
        )

    def _too_late(self, command: Command) -> Objection | None:
        """What became true while it was written down, which a slow disk makes long."""
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        reason = f"its time ran out {seconds(late_ns)} before it was sent"
        return Objection(Outcome.EXPIRED, reason, RefusalCause.AGE)

    async def _send(
        self, command: Command, route: CommandTarget, on_sent: Callable[[], None]
    ) -> CommandResult:
        try:
            result = await route.execute(command, on_sent)
        except Exception as error:
            log.exception("a command's route failed", extra={"target": command.target, "id": command.id})
            reason = f"its route failed, it may have been sent: {type(error).__name__}: {error}"
            return command.result(Outcome.UNKNOWN, reason)
        if result.outcome is Outcome.ACCEPTED:
            reason = "its route ended without saying what became of it"
            return command.result(Outcome.UNKNOWN, reason)
        return result if result.id == command.id else msgspec.structs.replace(result, id=command.id)

    async def _finish(self, command: Command, result: CommandResult) -> None:
        self.told(command, result)
        try:
            await self._run_in_thread(partial(self._audit.finish, command, result, self._clock.wall_ns()))
        except StorageError as error:
            log.error("a command's outcome is not in the audit file", extra=_facts(command, result, error))

    async def _refuse(self, command: Command, result: CommandResult, *, step: str = "") -> CommandResult:
        self.outcomes[result.outcome] += 1
        if not step:
            self.told(command, result)
        try:
            await self._run_in_thread(
                partial(self._audit.refuse, command, result, self._clock.wall_ns(), step)
            )
        except StorageError as error:
            log.error("a refused command is not in the audit file", extra=_facts(command, result, error))
        return result

    async def _answer_again(self, command: Command, known: KnownCommand, said: bytes) -> CommandResult:
        if said != known.said:
            target, value = msgspec.json.decode(known.said)
            reason = f"the id was used before, for {target} = {value}; expected an id of its own"
            return await self._refuse(command, command.result(Outcome.REJECTED, reason))
        answer = self._answers.get(known.key)
        return known.result if answer is None else await asyncio.shield(answer)

    def known(self, identity: str, *, issuer: str) -> CommandResult | None:
        """What became of a command, ACCEPTED while it is in progress; None where nobody remembers it."""
        key = (issuer, identity)
        found = self._taken.get(key) or self._refused.get(key)
        return None if found is None else found.result

    def objection(self, parsed: ParsedCommand, *, issuer: str) -> str:
        """Why a live command would not be carried out now; empty where it would. Nothing is written down."""
        found = self._objection(self.command(parsed, issuer=issuer, policy=Policy()), Arrival(), Policy())
        return "" if found is None else found.reason

    def objection_to_role(self, target: str, role: Role | None) -> Objection | None:
        """Whether a person of this role may not write the point. None: a program."""
        return objection_to_role(target, role, self._points)

    def _objection(
        self,
        command: Command,
        arrival: Arrival,
        policy: Policy,
        route: CommandTarget | None = None,
        *,
        queue: Queue | None = None,
    ) -> Objection | None:
        """The first reason not to carry it out. `queue`: where it is not that of the point."""
        return (
            self._objection_to_wish(command, route)
            or objection_to_arrival(arrival)
            or objection_to_age(command, arrival, policy, self._clock)
            or self._objection_to_moment(command, queue or self._points[command.target].queue)
            or self._queues.objection_to_crowd(command)
            or self._objection_to_lateness(command)
            or self._objection_to_device(command)
        )

    def _objection_to_wish(self, command: Command, route: CommandTarget | None) -> Objection | None:
        """What is wrong with it whenever it comes: its point, or its value."""
        if (objection := objection_to_target(command, self._points)) is not None:
            return objection
        if not implements(route, JudgingTarget):
            return None
        try:
            reason = route.value_objection(command)
        except Exception as error:  # who gave the command gets an answer, whatever the driver does
            log.exception("a driver fails to judge a value", extra={"target": command.target})
            reason = f"its driver fails to judge the value: {type(error).__name__}: {error}"
            return rejection(f"{command.target}: {reason}", RefusalCause.DEVICE)
        return rejection(f"{command.target}: {reason}", RefusalCause.VALUE) if reason else None

    def _objection_to_lateness(self, command: Command) -> Objection | None:
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        return Objection(Outcome.EXPIRED, f"its time ran out {seconds(late_ns)} ago", RefusalCause.AGE)

    def _objection_to_device(self, command: Command) -> Objection | None:
        if offline := self.offline_reason(command.device):
            return rejection(f"{command.device} is offline: {offline}", RefusalCause.OFFLINE)
        return None

    def _objection_to_moment(self, command: Command, queue: Queue) -> Objection | None:
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        if (objection := self._queues.objection(command, queue)) is not None:
            return objection
        if (objection := self._selections.objection(command)) is not None:
            return objection
        last_ns = self._last_ns.get(command.target)
        interval_ns = self._points[command.target].interval_ns_min
        if last_ns is not None and (since_ns := self._clock.monotonic_ns() - last_ns) < interval_ns:
            reason = f"{seconds(since_ns)} after the last command, expected at least {seconds(interval_ns)}"
            return rejection(f"{command.target}: {reason}", RefusalCause.BUSY)
        return None

    def _with_deadline(self, command: Command, policy: Policy) -> Command:
        """A command that is already old has only the rest of its time to live."""
        if policy.ttl_ns is None or command.issued_ns is None or not self._clock.is_synchronised():
            return command
        rest_ns = policy.ttl_ns - max(self._clock.wall_ns() - command.issued_ns, 0)
        deadline_ns = min(command.deadline_monotonic_ns, self._clock.monotonic_ns() + rest_ns)
        return msgspec.structs.replace(command, deadline_monotonic_ns=deadline_ns)


def _unwritten(fault: str) -> Objection:
    return rejection(f"{fault}; what cannot be audited is not carried out", RefusalCause.STORAGE)


def _facts(command: Command, result: CommandResult, error: Exception) -> dict[str, str]:
    return {"target": command.target, "id": command.id, "outcome": result.outcome.value, "fault": str(error)}
