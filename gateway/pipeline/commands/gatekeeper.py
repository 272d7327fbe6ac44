"""The only path for commands to devices: validates, audits and executes each command
and returns its result.
"""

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
    """Validates, audits and executes commands from every source. Runs in the event loop and starts no tasks.

    A command is executed at most once: its id is on disk before it is sent, and a duplicate gets the first
    result, even after a restart. A command that cannot be audited is not executed. Each point has one command
    in flight; further set-points are queued, and switching commands are rejected.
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
        """`opened` is the result of `audit.open`.

        `offline_reason(device)` returns "" while the device is online.
        """
        self._clock = clock
        self._audit = audit
        self._run_in_thread = run_in_thread
        self.offline_reason: Final = offline_reason
        # returns who inhibited a target and why, or ""
        self.inhibition: Callable[[str], str] = lambda _target: ""
        self.told: Callable[[Command, CommandResult], None] = lambda _command, _result: None
        """Callback that receives the final result of each command, once."""
        self._taken = Memory(opened.taken, taken_max)
        self._refused = Memory(opened.refused, REFUSED_MAX)
        self._points: Mapping[str, Writable] = {}
        self._queues = PointQueues()
        # result futures of accepted, unfinished commands
        self._answers: dict[Key, asyncio.Future[CommandResult]] = {}
        self._last_ns: dict[str, int] = {}  # by target: when the last command was accepted
        self._selections = Selections(clock=clock, note=self._note_selection)
        self._ids_made = 0
        self._held_up: dict[str, str] = {}  # bridge target → reason for its last rejection
        self._started_ns = clock.wall_ns()
        self.outcomes: Final = Counter[Outcome]()

    def levels(self) -> tuple[Level, ...]:
        """Return the sizes and limits of the id caches, queues and selections."""
        return (
            TAKEN.at(len(self._taken), self._taken.limit, self._taken.forgotten),
            REFUSED.at(len(self._refused), self._refused.limit, self._refused.forgotten),
            *self._queues.levels(),
            self._selections.level(),
        )

    def use_points(self, points: Mapping[str, Writable]) -> None:
        """Replace the points, keyed by name.

        Read-only ones are included so that rejections can name the reason.
        """
        self._points = points
        self._last_ns = {name: last for name, last in self._last_ns.items() if name in self._points}

    def command(self, parsed: ParsedCommand, *, issuer: str, policy: Policy, selection: str = "") -> Command:
        """Build a `Command` from a parsed message, generating an id if it has none."""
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
        """Execute a parsed message, using the shorter of its own and the rule's time to live."""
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
        """Validate, audit, queue and execute a command, and return its final result.

        `on_progress` receives ACCEPTED once the id is on disk, with what the command is waiting for, and SENT
        once the device has confirmed if a read-back follows. If `route` raises, the outcome is UNKNOWN,
        because the command may have been sent.
        """
        key: Key = (command.issuer, command.id)
        request = said_by(command.target, command.value)
        remembered = self._taken.get(key) or self._refused.get(key)
        if remembered is not None:
            return await self._answer_again(command, remembered, request)
        rejected = self._objection(command, arrival or Arrival(), policy or Policy(), route)
        if rejected is not None:
            result = rejected.result(command)
            self._refused.remember(KnownCommand(key=key, said=request, result=result))
            return await self._refuse(command, result)
        limited = self._with_deadline(command, policy or Policy())
        remembered = KnownCommand(key=key, said=request, result=command.result(Outcome.ACCEPTED))
        self._taken.remember(remembered)
        result_future = self._answers[key] = asyncio.get_running_loop().create_future()
        queue_entry = self._queues.enter(limited, self._points[command.target].queue)
        selected = self._selections.take(command)
        try:
            remembered.result = await self._execute_in_turn(queue_entry, route, on_progress, selected)
        except BaseException:
            remembered.result = (
                command.result(Outcome.UNKNOWN, "was interrupted; it may have been sent")
                if queue_entry.has_begun
                else command.result(Outcome.REJECTED, NEVER_SENT)
            )
            raise
        finally:
            self._queues.leave(queue_entry)
            del self._answers[key]
            result_future.set_result(remembered.result)
            self.outcomes[remembered.result.outcome] += 1
        return remembered.result

    async def select(self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str) -> CommandResult:
        """Select a point, as in `CommandService.select`.

        If it is accepted, the caller must run `watch_selection`.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._objection(command, Arrival(), Policy(), route, queue=Queue.NEVER)
        if rejected is None and self._selections.is_full():
            reason = f"{SELECTIONS_MAX} points are already selected"
            rejected = rejection(reason, RefusalCause.CROWDED)
        if rejected is None:
            return await self._selections.select(command, route)
        return await self._refuse(command, rejected.result(command), step="select")

    async def watch_selection(self, selection: str) -> None:
        """Wait until a selection is used or cancelled, and cancel it on timeout."""
        await self._selections.watch(selection)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection, as in `CommandService.cancel`."""
        await self._selections.cancel(selection)

    async def _note_selection(self, command: Command, result: CommandResult, step: str) -> None:
        await self._run_in_thread(partial(self._audit.select, command, result, self._clock.wall_ns(), step))

    async def execute_automatic(
        self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str
    ) -> CommandResult:
        """Execute a bridge command.

        It is validated as usual but audited separately, and its id is not remembered.

        For a transient rejection, the result has `is_passing` set.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._objection_to_wish(command, route)
        if rejected is not None:
            return await self._hold_up(command, rejected.result(command))
        queue = self._points[command.target].queue
        rejected = self._objection_to_moment(command, queue) or self._objection_to_device(command)
        if rejected is not None:
            return await self._hold_up(command, rejected.result(command, is_passing=True))
        queue_entry = self._queues.enter(command, queue, is_carried=True)
        try:
            if queue_entry.waits_for and (rejected := await self._wait(queue_entry, route)) is not None:
                is_passing = rejected.cause is not RefusalCause.OVERTAKEN
                return await self._hold_up(command, rejected.result(command, is_passing=is_passing))
            if audit_error := await self._trace(command, command.result(Outcome.ACCEPTED)):
                return _unwritten(audit_error).result(command, is_passing=True)
            if reason := self.inhibition(command.target):
                rejected = rejection(reason, RefusalCause.INHIBITED)
                return await self._hold_up(command, rejected.result(command, is_passing=True))
            self._held_up.pop(command.target, None)
            self._last_ns[command.target] = self._clock.monotonic_ns()
            result = await self._send(command, route, lambda: None)
            self.told(command, result)
        finally:
            self._queues.leave(queue_entry)
        await self._trace(command, result)
        return result

    async def _hold_up(self, command: Command, result: CommandResult) -> CommandResult:
        """Audit the rejection of a bridge command. A repeated transient rejection is recorded only once."""
        if not result.is_passing or self._held_up.get(command.target) != result.reason:
            self._held_up[command.target] = result.reason
            self.told(command, result)
            await self._trace(command, result)
        return result

    async def _trace(self, command: Command, result: CommandResult) -> str:
        """Audit a step of a bridge command. Return the error message, or "" on success."""
        try:
            await self._run_in_thread(partial(self._audit.trace, command, result, self._clock.wall_ns()))
        except StorageError as error:
            return str(error)
        return ""

    async def refuse(self, rejected: Refusal, *, issuer: str) -> CommandResult:
        """Audit a message that could not be parsed as a command, and return the result to reply with."""
        device, _, tag = rejected.target.partition("/")
        command = Command(
            id=rejected.id or "",
            device=device,
            tag=tag,
            value=None,
            issuer=issuer,
            received_ns=self._clock.wall_ns(),
            deadline_monotonic_ns=self._clock.monotonic_ns(),
        )
        result = command.result(Outcome.REJECTED, rejected.reason)
        return await self._refuse(command, result)

    async def _execute_in_turn(
        self,
        queue_entry: CommandTurn,
        route: CommandTarget,
        on_progress: Progress,
        selected: OpenSelection | None,
    ) -> CommandResult:
        command = queue_entry.command
        try:
            rejected = await self._accept(queue_entry, route, on_progress)
        except StorageError as error:
            rejected = _unwritten(str(error))  # part of the audit line may have reached the disk
        if rejected is not None:
            result = rejected.result(command)
            if selected is not None:
                await self._selections.give_up(selected, result.reason)
        else:
            confirmed = command.result(Outcome.SENT)
            result = await self._send(command, route, partial(on_progress, confirmed))
        await self._finish(command, result)
        return result

    async def _accept(
        self, queue_entry: CommandTurn, route: CommandTarget, on_progress: Progress
    ) -> Objection | None:
        """Audit a command and wait for its turn. Return a rejection or None. Raises `StorageError`.

        A queued command is audited twice, so that after a crash the file shows whether it may have been sent.
        """
        command = queue_entry.command
        if queue_entry.waits_for:
            waits = f"waiting for the command {queue_entry.waits_for}"
            await self._run_in_thread(partial(self._audit.accept, command, self._clock.wall_ns(), waits))
            on_progress(command.result(Outcome.ACCEPTED, waits))
            if (rejected := await self._wait(queue_entry, route)) is not None:
                return rejected
        await self._run_in_thread(partial(self._audit.accept, command, self._clock.wall_ns()))
        self._last_ns[command.target] = self._clock.monotonic_ns()
        if (late := self._too_late(command)) is not None:
            return late
        if not queue_entry.waits_for:
            on_progress(command.result(Outcome.ACCEPTED))
        return None

    async def _wait(self, queue_entry: CommandTurn, route: CommandTarget) -> Objection | None:
        """Wait for the command's turn, then revalidate it, as the configuration or device state may have
        changed.
        """
        command = queue_entry.command
        within_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        return (
            await self._queues.wait(queue_entry, within_ns=within_ns)
            or self._objection_to_wish(command, route)
            or self._objection_to_device(command)
        )

    def _too_late(self, command: Command) -> Objection | None:
        """Recheck inhibition and the deadline after the audit write, which can be slow."""
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        reason = f"expired {seconds(late_ns)} before it could be sent"
        return Objection(Outcome.EXPIRED, reason, RefusalCause.AGE)

    async def _send(
        self, command: Command, route: CommandTarget, on_sent: Callable[[], None]
    ) -> CommandResult:
        try:
            result = await route.execute(command, on_sent)
        except Exception as error:
            log.exception(
                "driver failed to execute a command", extra={"target": command.target, "id": command.id}
            )
            reason = f"driver error, the command may have been sent: {type(error).__name__}: {error}"
            return command.result(Outcome.UNKNOWN, reason)
        if result.outcome is Outcome.ACCEPTED:
            reason = "the driver returned no final outcome"
            return command.result(Outcome.UNKNOWN, reason)
        return result if result.id == command.id else msgspec.structs.replace(result, id=command.id)

    async def _finish(self, command: Command, result: CommandResult) -> None:
        self.told(command, result)
        try:
            await self._run_in_thread(partial(self._audit.finish, command, result, self._clock.wall_ns()))
        except StorageError as error:
            log.error(
                "cannot write a command's outcome to the audit file", extra=_facts(command, result, error)
            )

    async def _refuse(self, command: Command, result: CommandResult, *, step: str = "") -> CommandResult:
        self.outcomes[result.outcome] += 1
        if not step:
            self.told(command, result)
        try:
            await self._run_in_thread(
                partial(self._audit.refuse, command, result, self._clock.wall_ns(), step)
            )
        except StorageError as error:
            log.error(
                "cannot write a rejected command to the audit file", extra=_facts(command, result, error)
            )
        return result

    async def _answer_again(
        self, command: Command, remembered: KnownCommand, request: bytes
    ) -> CommandResult:
        if request != remembered.said:
            target, value = msgspec.json.decode(remembered.said)
            reason = f"the id was already used for {target} = {value}; expected a unique id"
            return await self._refuse(command, command.result(Outcome.REJECTED, reason))
        result_future = self._answers.get(remembered.key)
        return remembered.result if result_future is None else await asyncio.shield(result_future)

    def known(self, identity: str, *, issuer: str) -> CommandResult | None:
        """Return a command's result, ACCEPTED while it is in progress, or None if its
        id is not remembered.
        """
        key = (issuer, identity)
        remembered = self._taken.get(key) or self._refused.get(key)
        return None if remembered is None else remembered.result

    def objection(self, parsed: ParsedCommand, *, issuer: str) -> str:
        """Return why a live command would be rejected now, or "". Nothing is audited."""
        rejected = self._objection(self.command(parsed, issuer=issuer, policy=Policy()), Arrival(), Policy())
        return "" if rejected is None else rejected.reason

    def objection_to_role(self, target: str, role: Role | None) -> Objection | None:
        """Return a rejection if a user with `role` may not write the point.

        A `role` of None means a program.
        """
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
        """Return the first reason to reject a command, or None. `queue` overrides the point's queue mode."""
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
        """Check the command's target and value, which do not depend on timing."""
        if (rejected := objection_to_target(command, self._points)) is not None:
            return rejected
        if not implements(route, JudgingTarget):
            return None
        try:
            reason = route.value_objection(command)
        except Exception as error:  # the issuer must get a result even if the driver raises
            log.exception("driver failed to validate a value", extra={"target": command.target})
            reason = f"the driver failed to validate the value: {type(error).__name__}: {error}"
            return rejection(f"{command.target}: {reason}", RefusalCause.DEVICE)
        return rejection(f"{command.target}: {reason}", RefusalCause.VALUE) if reason else None

    def _objection_to_lateness(self, command: Command) -> Objection | None:
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        return Objection(Outcome.EXPIRED, f"expired {seconds(late_ns)} ago", RefusalCause.AGE)

    def _objection_to_device(self, command: Command) -> Objection | None:
        if offline := self.offline_reason(command.device):
            return rejection(f"{command.device} is offline: {offline}", RefusalCause.OFFLINE)
        return None

    def _objection_to_moment(self, command: Command, queue: Queue) -> Objection | None:
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        if (rejected := self._queues.objection(command, queue)) is not None:
            return rejected
        if (rejected := self._selections.objection(command)) is not None:
            return rejected
        last_ns = self._last_ns.get(command.target)
        interval_ns = self._points[command.target].interval_ns_min
        if last_ns is not None and (since_ns := self._clock.monotonic_ns() - last_ns) < interval_ns:
            reason = f"{seconds(since_ns)} after the last command, expected at least {seconds(interval_ns)}"
            return rejection(f"{command.target}: {reason}", RefusalCause.BUSY)
        return None

    def _with_deadline(self, command: Command, policy: Policy) -> Command:
        """Return the command with its deadline shortened by the time since it was issued."""
        if policy.ttl_ns is None or command.issued_ns is None or not self._clock.is_synchronised():
            return command
        rest_ns = policy.ttl_ns - max(self._clock.wall_ns() - command.issued_ns, 0)
        deadline_ns = min(command.deadline_monotonic_ns, self._clock.monotonic_ns() + rest_ns)
        return msgspec.structs.replace(command, deadline_monotonic_ns=deadline_ns)


def _unwritten(audit_error: str) -> Objection:
    return rejection(f"{audit_error}; commands that cannot be audited are not executed", RefusalCause.STORAGE)


def _facts(command: Command, result: CommandResult, error: Exception) -> dict[str, str]:
    return {"target": command.target, "id": command.id, "outcome": result.outcome.value, "fault": str(error)}
