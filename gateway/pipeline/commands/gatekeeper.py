"""The only path for commands to devices: validates, audits and executes each command."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.aio.tasks.pacing import in_portions
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import (
    Arrival,
    Command,
    CommandResult,
    Outcome,
    Policy,
    RejectionCause,
)
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.address_doubts import AddressCheckingDriver
from gateway.core.contracts.pulses import BusyTarget
from gateway.core.pair.duty import OutputGate
from gateway.core.ports import CommandTarget
from gateway.core.role import Role
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.commands.admission import Admission
from gateway.pipeline.commands.audit import (
    NEVER_SENT,
    Audit,
    AuditContents,
    Key,
    KnownCommand,
    encode_request,
)
from gateway.pipeline.commands.authority import ROLE_LOST, check_duty
from gateway.pipeline.commands.checks import (
    Queue,
    Rejection,
    Writable,
    audit_failure,
    check_role,
    check_rounding,
    effective_ttl_ns,
    rejection,
)
from gateway.pipeline.commands.execution import (
    CallCombining,
    CallDriver,
    Execution,
    Progress,
    interrupted_result,
)
from gateway.pipeline.commands.groups import Groups
from gateway.pipeline.commands.heartbeats import Heartbeats
from gateway.pipeline.commands.ledger import Ledger
from gateway.pipeline.commands.selections import SELECTIONS_MAX, Selections
from gateway.pipeline.commands.sharing import IdSharing
from gateway.pipeline.commands.slow_commands import SlowCommands
from gateway.pipeline.commands.unfinished import UnfinishedCommands
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand

AUDITS_PER_TURN: Final = 32  # so that scans run between the commands of a burst
_WITHDRAWN: Final = frozenset({RejectionCause.INHIBITED, RejectionCause.STANDBY})


class Gatekeeper:
    """Validates, audits and executes commands from every source. Runs in the event loop.

    A command is executed at most once: its id is on disk before it is sent, and a duplicate gets the first
    result, even after a restart. A command that cannot be audited is not executed. Each point has one command
    in flight; its `Queue` mode decides whether further ones wait.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        audit: Audit,
        opened: AuditContents,
        run_in_thread: RunInThread,
        launch: Launch,
        offline_reason: Callable[[str], str],
        queued_offline_reason: Callable[[str], str] | None = None,
        gate: OutputGate | None = None,
    ) -> None:
        """`opened` is the result of `audit.open`.

        `offline_reason(device)` returns "" while the device is online. `queued_offline_reason` replaces it
        for a command that was accepted earlier and has reached its turn.
        """
        run_in_thread = in_portions(run_in_thread, AUDITS_PER_TURN)
        self.gate: Final = gate or OutputGate(clock)
        self.gate.on_change(self._cancel_unsent)
        self.offline_reason: Final = offline_reason
        # returns who inhibited a target and why, or ""
        self.inhibition: Callable[[str], str] = lambda _target: ""
        self.on_result: Callable[[Command, CommandResult], None] = lambda _command, _result: None
        """Callback that receives the final result of each command, once."""
        self.send: CallDriver = lambda route, command, on_sent: route.execute(command, on_sent)
        """Passes a command to its driver. The running gateway sets `WriteTracker.send`."""
        self.send_combined: CallCombining = lambda route, commands: route.execute_combined(commands)
        """Like `send`, for commands that share one write."""
        self.unfinished: Final = UnfinishedCommands(
            clock=clock, audit=audit, unreported=opened.unreported, run_in_thread=run_in_thread, launch=launch
        )
        self._ledger: Final = Ledger(
            clock=clock,
            audit=audit,
            opened=opened,
            unfinished=self.unfinished,
            run_in_thread=run_in_thread,
            on_result=lambda command, result: self.on_result(command, result),  # noqa: PLW0108  # set later
        )
        self._selections: Final = Selections(
            clock=clock,
            audit=self._ledger.audit_selection,
            gate=self.gate,
            inhibition=lambda target: self.inhibition(target),  # noqa: PLW0108  # set later
        )
        self._admission: Final = Admission(
            clock=clock,
            gate=self.gate,
            selections=self._selections,
            offline_reason=offline_reason,
            queued_offline_reason=queued_offline_reason or offline_reason,
            inhibition=lambda target: self.inhibition(target),  # noqa: PLW0108  # set later
            warn=self._ledger.failures.warn,
        )
        self._queues: Final = self._admission.queues
        self.slow: Final = SlowCommands(clock=clock, unfinished=self.unfinished, launch=launch)
        self._execution: Final = Execution(
            self._admission,
            self._ledger,
            self._selections,
            self.slow,
            lambda route, command, on_sent: self.send(route, command, on_sent),  # noqa: PLW0108  # set later
            lambda route, commands: self.send_combined(route, commands),  # noqa: PLW0108  # set later
        )
        self._last_bridge_rejections: dict[str, str] = {}  # bridge target → reason for its last rejection
        self.groups: Final = Groups(clock, self._admission, self._ledger, self._execution)
        self.heartbeats: Final = Heartbeats(self._admission, self._execution, launch)
        self.command: Final = self._admission.command
        self.pacing: Final = self._admission.pacing
        self.outcomes: Final = self._ledger.outcomes
        self.failures: Final = self._ledger.failures

    def _cancel_unsent(self) -> None:
        """Cancel queued commands and selections, which never outlive a term of the active role."""
        self._queues.cancel_all(ROLE_LOST)
        self._selections.revoke_all()

    def on_links_stopped(self) -> None:
        """Reject the queued commands together, so that their responses leave before the uplinks stop."""
        self._queues.reject_waiting(rejection(NEVER_SENT, RejectionCause.OFFLINE))

    def check_overlaps_with(self, check: Callable[[Command], Rejection | None]) -> None:
        """Set the check for the limits of the other tags that a command sets."""
        self._admission.check_overlaps = check

    def share_ids(self, sharing: IdSharing) -> list[KnownCommand]:
        """Share the ids of new commands with other gateways, and return the commands accepted so far."""
        self._ledger.sharing = sharing
        return self._ledger.accepted()

    def levels(self, overloads: int = 0) -> tuple[QueueLevel, ...]:
        """Return the levels of the id caches, queues and selections. See `PointQueues.levels`."""
        return (*self._ledger.levels(), *self._queues.levels(overloads), self._selections.level())

    def use_points(self, points: Mapping[str, Writable]) -> None:
        """Replace the points, keyed by name.

        Read-only ones are included so that rejections can name the reason.
        """
        self._admission.use_points(points)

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
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Execute a parsed message, using the shorter of its own and the rule's time to live."""
        command = self.command(parsed, issuer=issuer, policy=policy, selection=selection)
        return await self.execute(
            command,
            route,
            on_progress,
            arrival=msgspec.structs.replace(arrival, has_own_id=parsed.id is not None),
            policy=msgspec.structs.replace(policy, ttl_ns=effective_ttl_ns(policy, parsed.ttl_ns)),
            on_accepted=on_accepted,
        )

    async def execute(
        self,
        command: Command,
        route: CommandTarget,
        on_progress: Progress,
        *,
        arrival: Arrival | None = None,
        policy: Policy | None = None,
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Validate, audit, queue and execute a command, and return its final result.

        `on_progress` receives ACCEPTED once the id is on disk, with what the command is waiting for, and SENT
        once the device has confirmed if a read-back follows. If `route` raises, the outcome is UNKNOWN,
        because the command may have been sent. `on_accepted` is as in `CommandService.command`.
        """
        admission, ledger = self._admission, self._ledger
        arrival, policy = arrival or Arrival(), policy or Policy()
        key: Key = (command.issuer, command.id)
        request = encode_request(command)
        if (known := ledger.find(key, request)) is not None:
            return await ledger.handle_duplicate(command, known, request)
        if (rejected := admission.check(command, arrival, policy, route)) is not None:
            result = rejected.result(command)
            ledger.remember_rejected(KnownCommand(key=key, request=request, result=result), command, arrival)
            return await ledger.reject(command, result)
        known = KnownCommand(key=key, request=request, result=command.result(Outcome.ACCEPTED))
        ledger.start(known)
        queue_entry = admission.enter(command, arrival, policy)
        selected = self._selections.consume(command)
        try:
            if (unclaimed := await ledger.claim(known, queue_entry.command, arrival)) is not None:
                known.result = await self._execution.abandon(command, unclaimed, selected)
            else:
                known.result = await self._execution.run(
                    queue_entry, route, on_progress, selected, on_accepted
                )
        except BaseException:
            known.result = interrupted_result(queue_entry)
            raise
        finally:
            admission.leave(queue_entry, known.result)
            ledger.complete(known)
            self.outcomes[known.result.outcome] += 1
        return known.result

    async def select(self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str) -> CommandResult:
        """Select a point, as in `CommandService.select`.

        If it is accepted, the caller must run `watch_selection`.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._admission.check(command, Arrival(), Policy(), route, queue=Queue.NEVER)
        if rejected is None and self._selections.is_full():
            reason = f"{SELECTIONS_MAX} tags are already selected"
            rejected = rejection(reason, RejectionCause.CROWDED)
        if rejected is None:
            result = await self._selections.select(command, route)
        else:
            result = await self._ledger.reject(command, rejected.result(command), step="select")
        if result.outcome is not Outcome.ACCEPTED:
            self.failures.record(command, result)
        return result

    async def watch_selection(self, selection: str) -> None:
        """Wait until a selection is used or cancelled, and cancel it on timeout."""
        await self._selections.watch(selection)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection, as in `CommandService.cancel`."""
        await self._selections.cancel(selection)

    async def execute_automatic(
        self, parsed: ParsedCommand, route: CommandTarget, *, issuer: str
    ) -> CommandResult:
        """Execute a bridge command.

        It is validated as usual but audited separately, and its id is not remembered.

        For a transient rejection, the result has `is_transient` set.
        """
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._admission.check_target_and_value(command, route)
        if rejected is not None:
            return await self._reject_automatic(command, rejected.result(command))
        queue = self._admission.points[command.target].queue
        rejected = (
            check_duty(self.gate)
            or self._admission.check_point_state(command, queue)
            or self._admission.check_online(command)
        )
        if rejected is None and implements(route, BusyTarget):
            busy = route.busy_reason(command.device, command.tag)
            rejected = rejection(busy, RejectionCause.BUSY) if busy else None
        if rejected is None and implements(route, AddressCheckingDriver):
            doubt = route.doubt_reason(command.device, command.tag)
            rejected = rejection(doubt, RejectionCause.INHIBITED) if doubt else None
        if rejected is not None:
            return await self._reject_automatic(command, rejected.result(command, is_transient=True))
        queue_entry = self._queues.enter(command, queue)
        try:
            if queue_entry.waits_for and (
                rejected := await self._admission.wait_for_point(queue_entry)
                or self._admission.recheck(queue_entry, route)
            ):
                is_transient = rejected.cause is not RejectionCause.OVERTAKEN
                return await self._reject_automatic(
                    command, rejected.result(command, is_transient=is_transient)
                )
            if audit_error := await self._ledger.trace(command, command.result(Outcome.ACCEPTED)):
                return audit_failure(audit_error).result(command, is_transient=True)
            if queue_entry.outdated is ROLE_LOST:
                return await self._reject_automatic(command, ROLE_LOST.result(command, is_transient=True))
            if reason := self.inhibition(command.target):
                rejected = rejection(reason, RejectionCause.INHIBITED)
                return await self._reject_automatic(command, rejected.result(command, is_transient=True))
            self._last_bridge_rejections.pop(command.target, None)
            self._admission.record_acceptance(command)
            (result,) = await self._execution.send([command], route, lambda: None)
            if result.outcome is Outcome.REJECTED and result.cause in _WITHDRAWN:
                result = msgspec.structs.replace(result, is_transient=True)  # while it waited in the driver
            self._ledger.report(command, result, is_listed=not result.is_transient)
        finally:
            self._queues.leave(queue_entry)
        await self._ledger.trace(command, result)
        return result

    async def _reject_automatic(self, command: Command, result: CommandResult) -> CommandResult:
        """Audit the rejection of a bridge command. A repeated transient rejection is recorded only once."""
        if not result.is_transient or self._last_bridge_rejections.get(command.target) != result.reason:
            self._last_bridge_rejections[command.target] = result.reason
            self._ledger.report(command, result, is_listed=not result.is_transient)
            await self._ledger.trace(command, result)
        return result

    async def reject(self, rejected: RejectedCommand, *, issuer: str) -> CommandResult:
        """Audit a message that could not be parsed as a command, and return the result to reply with."""
        command = self._admission.invalid_command(rejected, issuer=issuer)
        result = command.result(Outcome.REJECTED, rejected.reason, cause=rejected.cause)
        return await self._ledger.reject(command, result, is_listed=not rejected.is_stray)

    def busy_devices(self) -> set[str]:
        """Return the devices that have a command in flight."""
        return self._queues.busy_devices() | self.groups.busy_devices()

    def result_of(self, identity: str, *, issuer: str) -> CommandResult | None:
        """Return a command's result, ACCEPTED while it is in progress, or None if its
        id is not remembered.
        """
        remembered = self._ledger.find((issuer, identity))
        return None if remembered is None else remembered.result

    def rejection_reason(self, parsed: ParsedCommand, *, issuer: str, route: object = None) -> str:
        """Return why a live command for the driver `route` would be rejected, or "". Nothing is audited."""
        command = self.command(parsed, issuer=issuer, policy=Policy())
        rejected = self._admission.check(command, Arrival(), Policy()) or check_rounding(
            command, self._admission.points[command.target], route
        )
        return "" if rejected is None else rejected.reason

    def check_role(self, target: str, role: Role | None) -> Rejection | None:
        """Return a rejection if a user with `role` may not write the point.

        A `role` of None means a program.
        """
        return check_role(target, role, self._admission.points)
