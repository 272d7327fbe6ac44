"""Builds commands, and decides from the current state whether they may be executed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.changes.write_meaning import meaning_change
from gateway.core.clock import Clock
from gateway.core.command import (
    Action,
    Arrival,
    Command,
    CommandResult,
    Operation,
    Outcome,
    Policy,
    RejectionCause,
)
from gateway.core.pair.duty import OutputGate
from gateway.core.ports import CommandTarget, validate_command
from gateway.core.values.conversion import step_operation
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.commands.authority import check_duty, partner_write_pending
from gateway.pipeline.commands.checks import (
    Queue,
    Rejection,
    Writable,
    check_age,
    check_arrival,
    check_held,
    check_rounding,
    check_target,
    effective_ttl_ns,
    rejection,
    seconds,
)
from gateway.pipeline.commands.pacing import Pacing
from gateway.pipeline.commands.point_queue import PointQueues, QueueEntry, superseded_by
from gateway.pipeline.commands.selections import Selections
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand

log = logging.getLogger("gateway.flow.gatekeeper")

# Limit (Commands): Wait of a command without a `ttl` while the queue of its link stands still.
# Beyond: The command is `expired`.
DEADLINE_NS: Final = 10_000_000_000
_QUEUE_LOST: Final = "accepted commands were not sent, because of a slow line or an offline device"
_LINK_STALLED: Final = Rejection(
    Outcome.EXPIRED, "expired while waiting for earlier commands on its link", RejectionCause.BUSY
)


class Admission:
    """The points, their queues and selections, and the checks that depend on them."""

    def __init__(
        self,
        *,
        clock: Clock,
        gate: OutputGate,
        selections: Selections,
        offline_reason: Callable[[str], str],
        queued_offline_reason: Callable[[str], str],
        inhibition: Callable[[str], str],
        warn: Callable[[str], None],
    ) -> None:
        """`offline_reason(device)` and `inhibition(target)` return "" if commands may be sent.

        `warn` is `Failures.warn`.
        """
        self._warn: Final = warn
        self._clock: Final = clock
        self.gate: Final = gate
        self._selections: Final = selections
        self._offline_reason: Final = offline_reason
        self._queued_offline_reason: Final = queued_offline_reason
        self.inhibition: Final = inhibition
        self.check_overlaps: Callable[[Command], Rejection | None] = lambda _command: None
        self._last_ns: dict[str, int] = {}  # by target: when the last command was accepted
        self._ids_made = 0
        self._run_id: Final = current_environment().random_bytes(8).hex()  # the clock can repeat after a boot
        self.points: Mapping[str, Writable] = {}
        self.queues: Final = PointQueues()
        self.pacing: Final = Pacing(clock)

    def use_points(self, points: Mapping[str, Writable]) -> None:
        """Replace the points, keyed by name. Commands that wait are rejected if their meaning changes."""

        def check(target: str) -> Rejection | None:
            old, new = self.points.get(target), points.get(target)
            if old is None or new is None or not (change := meaning_change(old.meaning, new.meaning)):
                return None
            return rejection(f"{target}: accepted before a reload in which {change}", RejectionCause.VALUE)

        self.queues.mark_outdated(check)
        self._selections.mark_outdated(check)
        self.points = points
        self._last_ns = {name: last for name, last in self._last_ns.items() if name in points}

    def new_id(self) -> str:
        """Return a unique id for a command that has none."""
        self._ids_made += 1
        return f"gw-{self._run_id}-{self._ids_made}"

    def command(self, parsed: ParsedCommand, *, issuer: str, policy: Policy, selection: str = "") -> Command:
        """Build a `Command` from a parsed message, generating an id if it has none."""
        ttl_ns, now_ns = effective_ttl_ns(policy, parsed.ttl_ns), self._clock.wall_ns()
        left_ns = DEADLINE_NS if ttl_ns is None else ttl_ns
        if ttl_ns is not None and parsed.issued_ns is not None and self._clock.is_synchronised():
            left_ns -= max(now_ns - parsed.issued_ns, 0)
        return Command(
            id=parsed.id or self.new_id(),
            device=parsed.device,
            tag=parsed.tag,
            value=parsed.value,
            issuer=issuer,
            issued_ns=parsed.issued_ns,
            received_ns=now_ns,
            deadline_monotonic_ns=self._clock.monotonic_ns() + left_ns,
            selection=selection,
            action=self._action(parsed),
            has_ttl=ttl_ns is not None and policy.is_ttl_explicit,
        )

    def _action(self, parsed: ParsedCommand) -> Action:
        """Return the requested action. For a step position, the values 1 and 2 stand for operations."""
        if parsed.action.operation is Operation.SET and type(parsed.value) is int:
            writable = self.points.get(f"{parsed.device}/{parsed.tag}")
            if writable is not None and writable.command_kind is PointKind.STEP:
                operation = step_operation(parsed.value) or Operation.SET
                return msgspec.structs.replace(parsed.action, operation=operation)
        return parsed.action

    def invalid_command(self, rejected: RejectedCommand, *, issuer: str) -> Command:
        """Build the `Command` under which an invalid request is audited."""
        device, _, tag = rejected.target.partition("/")
        return Command(
            id=rejected.id or "",
            device=device,
            tag=tag,
            value=rejected.value,
            action=rejected.action,
            issuer=issuer,
            received_ns=self._clock.wall_ns(),
            deadline_monotonic_ns=self._clock.monotonic_ns(),
        )

    def record_acceptance(self, command: Command) -> None:
        """Start the point's minimum interval between commands."""
        self._last_ns[command.target] = self._clock.monotonic_ns()

    def check(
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
            check_duty(self.gate)
            or self.check_target_and_value(command, route)
            or check_arrival(arrival)
            or check_age(command, arrival, policy, self._clock)
            or self._check_held(command, arrival, policy)
            or self.check_point_state(
                command, queue or self._queue(command), has_response=arrival.has_response
            )
            or self._check_deadline(command)
            or self.check_online(command)
            or self._check_partner_writes(command)
        )

    def _queue(self, command: Command) -> Queue:
        """Return the point's queue mode. Neither "on" nor an unsent command may block its reversal."""
        writable = self.points[command.target]
        if (
            writable.queue is Queue.NEVER
            and self.is_repeatable(command)
            and (command.value is False or self._replaceable(command) is not None)
        ):
            return Queue.EVERY
        return writable.queue

    def _replaceable(self, command: Command) -> QueueEntry | None:
        """Return the command for the same point that only waits for its link, if `command` may replace it."""
        first = self.queues.first(command.target)
        if first is None or first.turn is None or first.turn.ready.done():
            return None
        is_single = not (command.group or first.command.group or first.command.selection)
        return first if is_single and self.is_repeatable(first.command) else None

    def enter(self, command: Command, arrival: Arrival, policy: Policy) -> QueueEntry:
        """Queue a single command that has passed `check`. The caller must always call `leave` afterwards."""
        queue = self.points[command.target].queue
        if queue is not Queue.EVERY and (older := self._replaceable(command)) is not None:
            assert older.turn is not None
            older.outdated = superseded_by(command)
            self.pacing.leave(older.turn, None)
            older.turn.ready.set_result(None)
        entry = self.queues.enter(command, queue, has_response=arrival.has_response)
        # A switch must not move long after its sender has stopped waiting.
        entry.has_fixed_deadline = policy.ttl_ns is not None or not self.is_repeatable(command)
        if not entry.waits_for:
            self.take_turn(entry)
        return entry

    def _check_held(self, command: Command, arrival: Arrival, policy: Policy) -> Rejection | None:
        if (rejected := check_held(command, arrival, policy, self._clock)) is not None:
            uplink = command.issuer.removeprefix("uplink:")
            self._warn(f"commands have expired, because the connection of uplink {uplink} stalled")
        return rejected

    def _check_partner_writes(self, command: Command) -> Rejection | None:
        """Just after a takeover, reject a command that cannot wait until the partner's writes expire."""
        if not (wait_ns := self.gate.partner_writes.wait_ns(command.device)):
            return None
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        if not self.is_repeatable(command):  # a switch must not move after its sender has stopped waiting
            left_ns //= 2
        return None if wait_ns < left_ns else partner_write_pending(wait_ns)

    def is_repeatable(self, command: Command) -> bool:
        """Return whether a command only sets a value, unlike a double command, a step or a pulse."""
        writable = self.points.get(command.target)  # a reload may have removed it while the command waited
        traits = None if writable is None else writable.traits
        return command.action.operation is Operation.SET and (traits is None or traits.is_repeatable)

    def check_target_and_value(self, command: Command, route: CommandTarget | None) -> Rejection | None:
        """Check the command's target and value, which do not depend on timing."""
        if (rejected := check_target(command, self.points)) is not None:
            return rejected
        try:
            if not (reason := validate_command(route, command)):
                return check_rounding(command, self.points[command.target], route) or self.check_overlaps(
                    command
                )
            cause = (
                RejectionCause.OPERATION if _is_only_count_invalid(command, route) else RejectionCause.VALUE
            )
        except Exception as error:  # the issuer must get a result even if the driver raises
            log.exception("driver failed to validate a value", extra={"target": command.target})
            reason = f"the driver failed to validate the value: {type(error).__name__}: {error}"
            return rejection(f"{command.target}: {reason}", RejectionCause.DEVICE)
        return rejection(f"{command.target}: {reason}", cause)

    def _check_deadline(self, command: Command) -> Rejection | None:
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        return Rejection(Outcome.EXPIRED, f"expired {seconds(late_ns)} ago", RejectionCause.AGE)

    def check_online(self, command: Command, *, is_queued: bool = False) -> Rejection | None:
        """Return a rejection if the device cannot be reached."""
        offline_reason = self._queued_offline_reason if is_queued else self._offline_reason
        if offline := offline_reason(command.device):
            return rejection(f"{command.device} is offline: {offline}", RejectionCause.OFFLINE)
        return None

    def check_inhibit(self, command: Command) -> Rejection | None:
        """Return a rejection if the command's output is inhibited or blocked."""
        reason = self.inhibition(command.target)
        return rejection(reason, RejectionCause.INHIBITED) if reason else None

    def check_point_state(
        self, command: Command, queue: Queue, *, has_response: bool = True
    ) -> Rejection | None:
        """Return a rejection if the point is inhibited, busy or selected."""
        if (rejected := self.check_inhibit(command)) is not None:
            return rejected
        if (rejected := self.queues.check(command, queue, has_response=has_response)) is not None:
            return rejected
        if (rejected := self._selections.check(command)) is not None:
            return rejected
        last_ns = self._last_ns.get(command.target)
        interval_ns = self.points[command.target].interval_ns_min
        if last_ns is not None and (since_ns := self._clock.monotonic_ns() - last_ns) < interval_ns:
            reason = f"{seconds(since_ns)} after the last command, expected at least {seconds(interval_ns)}"
            return rejection(f"{command.target}: {reason}", RejectionCause.BUSY)
        return None

    def take_turn(self, entry: QueueEntry) -> asyncio.Future[None]:
        """Queue the first command of a point for its device and link, once. Return the end of that wait."""
        if entry.turn is None:
            command = entry.command
            is_switch = isinstance(command.value, bool) or not self.is_repeatable(command)
            entry.turn = self.pacing.enter(command.device, is_urgent=is_switch)
            if not entry.turn.ready.done():
                entry.waits_for = entry.waits_for or "earlier commands"
        return entry.turn.ready

    async def wait_for_point(self, entry: QueueEntry) -> Rejection | None:
        """Wait until a command is the first of its point. Reject it if it is superseded or expires."""
        while True:
            rejected = await self.queues.wait(entry, within_ns=self._left_ns(entry))
            first = None if entry.begun.done() else self.queues.first(entry.command.target)
            if first is not None and first.command.group and not entry.has_fixed_deadline:
                entry.set_deadline(self._clock.monotonic_ns() + DEADLINE_NS)  # a recipe moves on other links
            elif not self._move_deadline(entry) or entry.begun.done():
                return rejected

    async def wait_for_link(self, entry: QueueEntry) -> Rejection | None:
        """Wait for the turn of a point's first command. Return a rejection if it expires."""
        ready = self.take_turn(entry)
        while not ready.done():
            await asyncio.wait([ready], timeout=self._left_ns(entry) / 1e9)
            if not self._move_deadline(entry) and not ready.done():
                self._warn(_QUEUE_LOST)
                return entry.outdated or _LINK_STALLED
        return None

    def _left_ns(self, entry: QueueEntry) -> int:
        return max(entry.command.deadline_monotonic_ns - self._clock.monotonic_ns(), 0)

    def _move_deadline(self, entry: QueueEntry) -> bool:
        """Count the deadline from the last progress of the link. Return whether that moves it."""
        moved_ns = None if entry.has_fixed_deadline else self.pacing.moved_ns(entry.command.device)
        if moved_ns is None or moved_ns + DEADLINE_NS <= entry.command.deadline_monotonic_ns:
            return False
        entry.set_deadline(moved_ns + DEADLINE_NS)
        return True

    def recheck(self, entry: QueueEntry, route: CommandTarget) -> Rejection | None:
        """Check a command again after a wait, as the configuration or the device's state may have changed."""
        command = entry.command
        rejected = (
            entry.outdated or self.check_target_and_value(command, route) or self.check_inhibit(command)
        )
        if rejected is None and (rejected := self.check_online(command, is_queued=True)) and entry.turn:
            self._warn(_QUEUE_LOST)
        return rejected

    def free_link(self, entry: QueueEntry) -> None:
        """Let the link take other commands, because the device has confirmed or accepted this one."""
        if entry.turn is not None:
            self.pacing.leave_link(entry.turn)

    def leave(self, entry: QueueEntry, result: CommandResult | None = None) -> None:
        """Remove a command from all queues. `result` is None if it has none."""
        self.queues.leave(entry)
        turn, entry.turn = entry.turn, None
        if turn is not None:
            self.pacing.leave(turn, result)

    def recheck_after_audit(self, command: Command) -> Rejection | None:
        """Recheck inhibition and the deadline after the audit write, which can be slow."""
        if (rejected := self.check_inhibit(command)) is not None:
            return rejected
        late_ns = self._clock.monotonic_ns() - command.deadline_monotonic_ns
        if late_ns <= 0:
            return None
        reason = f"expired {seconds(late_ns)} before it could be sent"
        return Rejection(Outcome.EXPIRED, reason, RejectionCause.AGE)


def _is_only_count_invalid(command: Command, route: CommandTarget | None) -> bool:
    """Return whether a driver that rejects a train of pulses would accept a single one."""
    if command.action.pulse_count == 1:
        return False
    single = msgspec.structs.replace(command.action, pulse_count=1)
    return not validate_command(route, msgspec.structs.replace(command, action=single))
