"""The only path for commands to devices: validates, audits and executes each command
and returns its result.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.core.abilities import implements
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.command import Arrival, Command, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.errors import StorageError
from gateway.core.late_inhibition import INHIBITION
from gateway.core.ports import CommandTarget, ValidatingTarget
from gateway.core.role import Role
from gateway.core.tasks import RunInThread
from gateway.pipeline.commands.audit import (
    NEVER_SENT,
    Audit,
    AuditContents,
    Key,
    KnownCommand,
    encode_request,
)
from gateway.pipeline.commands.checks import (
    Queue,
    Rejection,
    Writable,
    check_age,
    check_arrival,
    check_role,
    check_rounding,
    check_target,
    effective_ttl_ns,
    rejection,
    seconds,
)
from gateway.pipeline.commands.memory import ACCEPTED_IDS, ACCEPTED_MAX, REJECTED_IDS, REJECTED_MAX, Memory
from gateway.pipeline.commands.point_queue import PointQueues, QueueEntry
from gateway.pipeline.commands.selections import SELECTIONS_MAX, OpenSelection, Selections
from gateway.pipeline.translate.command import ParsedCommand, RejectedCommand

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
        taken_max: int = ACCEPTED_MAX,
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
        self.on_result: Callable[[Command, CommandResult], None] = lambda _command, _result: None
        """Callback that receives the final result of each command, once."""
        self.send: Callable[[CommandTarget, Command, Callable[[], None]], Awaitable[CommandResult]] = (
            lambda route, command, on_sent: route.execute(command, on_sent)
        )
        """Passes a command to its driver. The running gateway sets `WriteTracker.send`."""
        self._accepted = Memory(opened.taken, taken_max)
        self._rejected = Memory(opened.refused, REJECTED_MAX)
        self._points: Mapping[str, Writable] = {}
        self._queues = PointQueues()
        # result futures of accepted, unfinished commands
        self._result_futures: dict[Key, asyncio.Future[CommandResult]] = {}
        self._last_ns: dict[str, int] = {}  # by target: when the last command was accepted
        self._selections = Selections(clock=clock, note=self._audit_selection)
        self._ids_made = 0
        self._last_bridge_rejections: dict[str, str] = {}  # bridge target → reason for its last rejection
        self._started_ns = clock.wall_ns()
        self.outcomes: Final = Counter[Outcome]()

    def levels(self) -> tuple[Level, ...]:
        """Return the sizes and limits of the id caches, queues and selections."""
        return (
            ACCEPTED_IDS.at(len(self._accepted), self._accepted.limit, self._accepted.evicted),
            REJECTED_IDS.at(len(self._rejected), self._rejected.limit, self._rejected.evicted),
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
            action=parsed.action,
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
        request = encode_request(command.target, command.value)
        remembered = self._accepted.get(key) or self._rejected.get(key)
        if remembered is not None:
            return await self._handle_duplicate(command, remembered, request)
        rejected = self._check(command, arrival or Arrival(), policy or Policy(), route)
        if rejected is not None:
            result = rejected.result(command)
            self._rejected.remember(KnownCommand(key=key, said=request, result=result))
            return await self._reject(command, result)
        limited = self._with_deadline(command, policy or Policy())
        remembered = KnownCommand(key=key, said=request, result=command.result(Outcome.ACCEPTED))
        self._accepted.remember(remembered)
        result_future = self._result_futures[key] = asyncio.get_running_loop().create_future()
        queue_entry = self._queues.enter(limited, self._points[command.target].queue)
        selected = self._selections.consume(command)
        try:
            remembered.result = await self._execute_queued(queue_entry, route, on_progress, selected)
        except BaseException:
            remembered.result = (
                command.result(Outcome.UNKNOWN, "was interrupted; it may have been sent")
                if queue_entry.has_started
                else command.result(Outcome.REJECTED, NEVER_SENT)
            )
            raise
        finally:
            self._queues.leave(queue_entry)
            del self._result_futures[key]
            result_future.set_result(remembered.result)
            self.outcomes[remembered.result.outcome] += 1
        return remembered.result

    async def select(self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str) -> CommandResult:
        """Select a point, as in `CommandService.select`.

        If it is accepted, the caller must run `watch_selection`.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._check(command, Arrival(), Policy(), route, queue=Queue.NEVER)
        if rejected is None and self._selections.is_full():
            reason = f"{SELECTIONS_MAX} points are already selected"
            rejected = rejection(reason, RefusalCause.CROWDED)
        if rejected is None:
            return await self._selections.select(command, route)
        return await self._reject(command, rejected.result(command), step="select")

    async def watch_selection(self, selection: str) -> None:
        """Wait until a selection is used or cancelled, and cancel it on timeout."""
        await self._selections.watch(selection)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection, as in `CommandService.cancel`."""
        await self._selections.cancel(selection)

    async def _audit_selection(self, command: Command, result: CommandResult, step: str) -> None:
        await self._run_in_thread(partial(self._audit.select, command, result, self._clock.wall_ns(), step))

    async def execute_automatic(
        self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str
    ) -> CommandResult:
        """Execute a bridge command.

        It is validated as usual but audited separately, and its id is not remembered.

        For a transient rejection, the result has `is_passing` set.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._check_target_and_value(command, route)
        if rejected is not None:
            return await self._reject_automatic(command, rejected.result(command))
        queue = self._points[command.target].queue
        rejected = self._check_point_state(command, queue) or self._check_online(command)
        if rejected is not None:
            return await self._reject_automatic(command, rejected.result(command, is_passing=True))
        queue_entry = self._queues.enter(command, queue, is_carried=True)
        try:
            if queue_entry.waits_for and (rejected := await self._wait(queue_entry, route)) is not None:
                is_passing = rejected.cause is not RefusalCause.OVERTAKEN
                return await self._reject_automatic(command, rejected.result(command, is_passing=is_passing))
            if audit_error := await self._trace(command, command.result(Outcome.ACCEPTED)):
                return _audit_failure(audit_error).result(command, is_passing=True)
            if reason := self.inhibition(command.target):
                rejected = rejection(reason, RefusalCause.INHIBITED)
                return await self._reject_automatic(command, rejected.result(command, is_passing=True))
            self._last_bridge_rejections.pop(command.target, None)
            self._last_ns[command.target] = self._clock.monotonic_ns()
            result = await self._send(command, route, lambda: None)
            self.on_result(command, result)
        finally:
            self._queues.leave(queue_entry)
        await self._trace(command, result)
        return result

    async def _reject_automatic(self, command: Command, result: CommandResult) -> CommandResult:
        """Audit the rejection of a bridge command. A repeated transient rejection is recorded only once."""
        if not result.is_passing or self._last_bridge_rejections.get(command.target) != result.reason:
            self._last_bridge_rejections[command.target] = result.reason
            self.on_result(command, result)
            await self._trace(command, result)
        return result

    async def _trace(self, command: Command, result: CommandResult) -> str:
        """Audit a step of a bridge command. Return the error message, or "" on success."""
        try:
            await self._run_in_thread(partial(self._audit.trace, command, result, self._clock.wall_ns()))
        except StorageError as error:
            return str(error)
        return ""

    async def reject(self, rejected: RejectedCommand, *, issuer: str) -> CommandResult:
        """Audit a message that could not be parsed as a command, and return the result to reply with."""
        device, _, tag = rejected.target.partition("/")
        command = Command(
            id=rejected.id or "",
            device=device,
            tag=tag,
            value=rejected.value,
            action=rejected.action,
            issuer=issuer,
            received_ns=self._clock.wall_ns(),
            deadline_monotonic_ns=self._clock.monotonic_ns(),
        )
        result = command.result(Outcome.REJECTED, rejected.reason, cause=rejected.cause)
        return await self._reject(command, result)

    async def _execute_queued(
        self,
        queue_entry: QueueEntry,
        route: CommandTarget,
        on_progress: Progress,
        selected: OpenSelection | None,
    ) -> CommandResult:
        command = queue_entry.command
        try:
            rejected = await self._accept(queue_entry, route, on_progress)
        except StorageError as error:
            rejected = _audit_failure(str(error))  # part of the audit line may have reached the disk
        if rejected is not None:
            result = rejected.result(command)
            if selected is not None:
                await self._selections.abort(selected, result.reason)
        else:
            confirmed = command.result(Outcome.SENT)
            result = await self._send(command, route, partial(on_progress, confirmed))
        await self._finish(command, result)
        return result

    async def _accept(
        self, queue_entry: QueueEntry, route: CommandTarget, on_progress: Progress
    ) -> Rejection | None:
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
        if (late := self._recheck_after_audit(command)) is not None:
            return late
        if not queue_entry.waits_for:
            on_progress(command.result(Outcome.ACCEPTED))
        return None

    async def _wait(self, queue_entry: QueueEntry, route: CommandTarget) -> Rejection | None:
        """Wait for the command's turn, then revalidate it, as the configuration or device state may have
        changed.
        """
        command = queue_entry.command
        within_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        return (
            await self._queues.wait(queue_entry, within_ns=within_ns)
            or self._check_target_and_value(command, route)
            or self._check_online(command)
        )

    def _recheck_after_audit(self, command: Command) -> Rejection | None:
        """Recheck inhibition and the deadline after the audit write, which can be slow."""
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        reason = f"expired {seconds(late_ns)} before it could be sent"
        return Rejection(Outcome.EXPIRED, reason, RefusalCause.AGE)

    async def _send(
        self, command: Command, route: CommandTarget, on_sent: Callable[[], None]
    ) -> CommandResult:
        INHIBITION.set(self.inhibition)
        try:
            result = await self.send(route, command, on_sent)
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
        self.on_result(command, result)
        try:
            await self._run_in_thread(partial(self._audit.finish, command, result, self._clock.wall_ns()))
        except StorageError as error:
            log.error(
                "cannot write a command's outcome to the audit file",
                extra=_log_fields(command, result, error),
            )

    async def _reject(self, command: Command, result: CommandResult, *, step: str = "") -> CommandResult:
        self.outcomes[result.outcome] += 1
        if not step:
            self.on_result(command, result)
        try:
            await self._run_in_thread(
                partial(self._audit.reject, command, result, self._clock.wall_ns(), step)
            )
        except StorageError as error:
            log.error(
                "cannot write a rejected command to the audit file", extra=_log_fields(command, result, error)
            )
        return result

    async def _handle_duplicate(
        self, command: Command, remembered: KnownCommand, request: bytes
    ) -> CommandResult:
        if request != remembered.said:
            target, value = msgspec.json.decode(remembered.said)
            reason = f"the id was already used for {target} = {value}; expected a unique id"
            return await self._reject(command, command.result(Outcome.REJECTED, reason))
        result_future = self._result_futures.get(remembered.key)
        return remembered.result if result_future is None else await asyncio.shield(result_future)

    def busy_devices(self) -> set[str]:
        """Return the devices that have a command in flight."""
        return self._queues.busy_devices()

    def result_of(self, identity: str, *, issuer: str) -> CommandResult | None:
        """Return a command's result, ACCEPTED while it is in progress, or None if its
        id is not remembered.
        """
        key = (issuer, identity)
        remembered = self._accepted.get(key) or self._rejected.get(key)
        return None if remembered is None else remembered.result

    def rejection_reason(self, parsed: ParsedCommand, *, issuer: str, route: object = None) -> str:
        """Return why a live command for the driver `route` would be rejected, or "". Nothing is audited."""
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._check(command, Arrival(), Policy()) or check_rounding(
            command, self._points[command.target], route
        )
        return "" if rejected is None else rejected.reason

    def check_role(self, target: str, role: Role | None) -> Rejection | None:
        """Return a rejection if a user with `role` may not write the point.

        A `role` of None means a program.
        """
        return check_role(target, role, self._points)

    def _check(
        self,
        command: Command,
        arrival: Arrival,
        policy: Policy,
        route: CommandTarget | None = None,
        *,
        queue: Queue | None = None,
    ) -> Rejection | None:
        """Return the first reason to reject a command, or None. `queue` overrides the point's queue mode."""
        return (
            self._check_target_and_value(command, route)
            or check_arrival(arrival)
            or check_age(command, arrival, policy, self._clock)
            or self._check_point_state(command, queue or self._points[command.target].queue)
            or self._queues.check_capacity(command)
            or self._check_deadline(command)
            or self._check_online(command)
        )

    def _check_target_and_value(self, command: Command, route: CommandTarget | None) -> Rejection | None:
        """Check the command's target and value, which do not depend on timing."""
        if (rejected := check_target(command, self._points)) is not None:
            return rejected
        try:
            reason = route.value_objection(command) if implements(route, ValidatingTarget) else ""
            if not reason:
                return check_rounding(command, self._points[command.target], route)
        except Exception as error:  # the issuer must get a result even if the driver raises
            log.exception("driver failed to validate a value", extra={"target": command.target})
            reason = f"the driver failed to validate the value: {type(error).__name__}: {error}"
            return rejection(f"{command.target}: {reason}", RefusalCause.DEVICE)
        return rejection(f"{command.target}: {reason}", RefusalCause.VALUE)

    def _check_deadline(self, command: Command) -> Rejection | None:
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        return Rejection(Outcome.EXPIRED, f"expired {seconds(late_ns)} ago", RefusalCause.AGE)

    def _check_online(self, command: Command) -> Rejection | None:
        if offline := self.offline_reason(command.device):
            return rejection(f"{command.device} is offline: {offline}", RefusalCause.OFFLINE)
        return None

    def _check_point_state(self, command: Command, queue: Queue) -> Rejection | None:
        if reason := self.inhibition(command.target):
            return rejection(reason, RefusalCause.INHIBITED)
        if (rejected := self._queues.check(command, queue)) is not None:
            return rejected
        if (rejected := self._selections.check(command)) is not None:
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


def _audit_failure(audit_error: str) -> Rejection:
    return rejection(f"{audit_error}; commands that cannot be audited are not executed", RefusalCause.STORAGE)


def _log_fields(command: Command, result: CommandResult, error: Exception) -> dict[str, str]:
    return {"target": command.target, "id": command.id, "outcome": result.outcome.value, "fault": str(error)}
