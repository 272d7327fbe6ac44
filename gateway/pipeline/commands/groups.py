"""Executes groups, which are commands with several values: checks all, then writes them in order."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.core.clock import Clock
from gateway.core.command import (
    Arrival,
    Command,
    CommandResult,
    Operation,
    Outcome,
    PartResult,
    Policy,
    RejectionCause,
    skipped_result,
)
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.precheck import PrecheckingTarget
from gateway.core.contracts.pulses import BusyTarget
from gateway.core.errors import StorageError
from gateway.core.ports import CommandTarget
from gateway.core.role import Role
from gateway.pipeline.commands.admission import DEADLINE_NS, Admission
from gateway.pipeline.commands.audit import (
    NEVER_SENT,
    Key,
    KnownCommand,
    encode_group_request,
)
from gateway.pipeline.commands.checks import (
    Queue,
    Rejection,
    audit_failure,
    check_role,
    effective_ttl_ns,
    rejection,
)
from gateway.pipeline.commands.execution import Execution, Progress, interrupted_result
from gateway.pipeline.commands.group_result import combine, part_id
from gateway.pipeline.commands.ledger import Ledger
from gateway.pipeline.commands.point_queue import QueueEntry
from gateway.pipeline.commands.shared_requests import SharedRequests
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand
from gateway.pipeline.translate.commands.command_group import ParsedGroup

log = logging.getLogger("gateway.flow.gatekeeper")

CheckGroup: TypeAlias = Callable[[Sequence[Command]], Awaitable[tuple[int, Rejection] | None]]


class _Part(msgspec.Struct, frozen=True):
    command: Command
    policy: Policy  # with the shorter of the rule's and the issuer's time to live
    invalid: Rejection | None  # why the value could not be parsed, or the user may not write it


class Groups:
    """Executes groups at most once, like single commands.

    All values enter the queues of their points when the group is accepted. A later command therefore cannot
    overtake a value and then be undone by it, and two groups cannot wait for each other. Age counts only
    until the first write, which follows all waits for points and for a partner.
    """

    def __init__(self, clock: Clock, admission: Admission, ledger: Ledger, execution: Execution) -> None:
        self._clock: Final = clock
        self._admission: Final = admission
        self._ledger: Final = ledger
        self._execution: Final = execution
        self._unfinished: Final[dict[Key, Sequence[Command]]] = {}
        self.check_overlaps: CheckGroup | None = None  # the running gateway sets `OverlapGuard.check_group`
        self.has_overlaps: Callable[[str], bool] = lambda _target: False  # and `OverlapGuard.has_overlaps`

    def busy_devices(self) -> set[str]:
        """Return the devices of the accepted groups whose result is not yet audited and returned."""
        return {command.device for commands in self._unfinished.values() for command in commands}

    async def execute(
        self,
        group: ParsedGroup,
        route_of: Callable[[str], CommandTarget],
        on_progress: Progress,
        *,
        issuer: str,
        arrival: Arrival,
        policy: Policy,
        role: Role | None = None,
    ) -> CommandResult:
        """Execute a group, as in `CommandService.command_all`. `policy` applies unless it has its own.

        `route_of(device)` returns the current driver. `on_progress` receives ACCEPTED once the id is on disk.
        """
        identity = group.id or self._admission.new_id()
        key = (issuer, identity)
        parts = [
            self._part(parsed, key, index, group.policies[index] if group.policies else policy, role)
            for index, parsed in enumerate(group.parts)
        ]
        commands = [part.command for part in parts]
        request = encode_group_request(commands)
        if (earlier := self._ledger.find(key, request)) is not None:
            command = msgspec.structs.replace(commands[0], id=identity, group="")
            return await self._ledger.handle_duplicate(command, earlier, request)
        accepted = CommandResult(id=identity, outcome=Outcome.ACCEPTED)
        known = KnownCommand(key=key, request=request, result=accepted, values=len(parts))
        arrival = msgspec.structs.replace(arrival, has_own_id=group.id is not None)
        if rejections := self._check(parts, route_of, arrival):
            known.result = self._combine(commands, rejections)
            if not any(part.invalid for part in parts):  # a corrected message may use the same id
                self._ledger.remember_rejected(known, commands[0], arrival)
            await self._ledger.finish_group(commands, known.result, is_accepted=False)
            return known.result
        self._ledger.start(known)
        self._unfinished[key] = commands
        try:
            await self._run(known, parts, route_of, on_progress, arrival)
            await self._ledger.finish_group(commands, known.result, is_accepted=True)
        finally:
            del self._unfinished[key]
            self._ledger.complete(known)
        return known.result

    def _part(
        self, parsed: ParsedCommand | RejectedCommand, key: Key, index: int, policy: Policy, role: Role | None
    ) -> _Part:
        issuer, group = key
        if isinstance(parsed, ParsedCommand):
            policy = msgspec.structs.replace(policy, ttl_ns=effective_ttl_ns(policy, parsed.ttl_ns))
            command = self._admission.command(parsed, issuer=issuer, policy=policy)
            invalid = check_role(command.target, role, self._admission.points)
        else:
            command = self._admission.invalid_command(parsed, issuer=issuer)
            invalid = rejection(parsed.reason, parsed.cause or RejectionCause.VALUE)
        return _Part(msgspec.structs.replace(command, id=part_id(group, index), group=group), policy, invalid)

    def _check(
        self, parts: Sequence[_Part], route_of: Callable[[str], CommandTarget], arrival: Arrival
    ) -> dict[int, CommandResult]:
        """Return the results of the values that must be rejected, by index."""
        results = {}
        pulsed: set[str] = set()
        for index, part in enumerate(parts):
            command, route = part.command, route_of(part.command.device)
            if (
                rejected := part.invalid
                or self._admission.check(command, arrival, part.policy, route)
                or self._check_pulses(command, route, pulsed)
            ):
                results[index] = rejected.result(command)
                self._ledger.report(command, results[index])
        return results

    def _check_pulses(self, command: Command, route: CommandTarget, pulsed: set[str]) -> Rejection | None:
        """Reject a value that would meet a pulse. Add its target to `pulsed` if it may begin one."""
        if command.target in pulsed:
            reason = "found a value after a pulse of the same tag, expected it in a later command"
            return rejection(reason, RejectionCause.BUSY)
        if implements(route, BusyTarget) and (reason := route.busy_reason(command.device, command.tag)):
            return rejection(reason, RejectionCause.BUSY)
        traits = self._admission.points[command.target].traits
        is_momentary = traits is not None and not traits.is_repeatable and isinstance(command.value, bool)
        if is_momentary or command.action.operation is Operation.PULSE:
            pulsed.add(command.target)
        return None

    async def _run(
        self,
        known: KnownCommand,
        parts: Sequence[_Part],
        route_of: Callable[[str], CommandTarget],
        on_progress: Progress,
        arrival: Arrival,
    ) -> None:
        """Audit the group and write its values. Sets `known.result`, also if it is interrupted."""
        admission, commands = self._admission, [part.command for part in parts]
        entries = [admission.queues.enter(command, Queue.EVERY) for command in commands]
        deadline_ns = min(
            (part.command.deadline_monotonic_ns for part in parts if part.policy.ttl_ns is not None),
            default=None,
        )
        results = {0: commands[0].result(Outcome.REJECTED, NEVER_SENT)}
        try:
            if (unclaimed := await self._ledger.claim(known, entries[0].command, arrival)) is not None:
                count = len(commands) if unclaimed.outcome is Outcome.UNKNOWN else 1
                for index, command in enumerate(commands[:count]):
                    results[index] = msgspec.structs.replace(unclaimed, id=command.id)
                    self._ledger.report(command, results[index])
                return
            try:
                await self._ledger.accept_group(commands, known.result)
            except StorageError as error:
                results[0] = audit_failure(str(error)).result(commands[0])
                self._ledger.report(commands[0], results[0])
                return
            on_progress(known.result)
            if (failure := await self._prepare(entries, route_of, deadline_ns)) is not None:
                index = [command.id for command in commands].index(failure.id)
                results = {index: failure}
                self._ledger.report(commands[index], failure)
                return
            requests, start = SharedRequests(commands, admission, self.has_overlaps), 0
            while start < len(entries):
                self._set_deadlines([entries[start]], None if start else deadline_ns)
                if not (written := await self._write(start, requests, entries, route_of, results)):
                    break
                start += written
        finally:
            for entry in entries:
                admission.leave(entry)
            known.result = self._combine(commands, results)

    def _set_deadlines(self, entries: Sequence[QueueEntry], deadline_ns: int | None) -> None:
        """Give the values the fixed deadline of a `ttl`, or else `DEADLINE_NS` from now."""
        renewed_ns = self._clock.monotonic_ns() + DEADLINE_NS
        for entry in entries:
            entry.has_fixed_deadline = deadline_ns is not None
            entry.set_deadline(renewed_ns if deadline_ns is None else deadline_ns)

    async def _prepare(
        self, entries: Sequence[QueueEntry], route_of: Callable[[str], CommandTarget], deadline_ns: int | None
    ) -> CommandResult | None:
        """Wait until nothing delays the values, and check them. Return the result of one that fails."""
        admission = self._admission
        self._set_deadlines(entries, deadline_ns)
        for entry in {entry.command.target: entry for entry in reversed(entries)}.values():
            if (rejected := await admission.wait_for_point(entry)) is not None:
                return rejected.result(entry.command)
        partner_writes = admission.gate.partner_writes
        if wait_ns := max(partner_writes.wait_ns(entry.command.device) for entry in entries):
            await asyncio.sleep(wait_ns / 1e9)
        self._set_deadlines(entries[:1], deadline_ns)
        if (rejected := await admission.wait_for_link(entries[0])) is not None:
            return rejected.result(entries[0].command)
        for entry in entries:
            if rejected := admission.recheck(entry, route_of(entry.command.device)):
                return rejected.result(entry.command)
        self._set_deadlines(entries, deadline_ns)
        commands = [entry.command for entry in entries]
        if self.check_overlaps is not None and (overlap := await self.check_overlaps(commands)):
            return overlap[1].result(commands[overlap[0]])
        by_device: dict[str, list[QueueEntry]] = {}
        for entry in entries[1:]:  # the first value's own checks precede all writes
            by_device.setdefault(entry.command.device, []).append(entry)
        for device, own in by_device.items():
            if implements(route := route_of(device), PrecheckingTarget):
                self._set_deadlines(own, deadline_ns)
                if (failure := await _precheck(route, [entry.command for entry in own])) is not None:
                    return failure
        return None

    async def _write(
        self,
        start: int,
        requests: SharedRequests,
        entries: Sequence[QueueEntry],
        route_of: Callable[[str], CommandTarget],
        results: dict[int, CommandResult],
    ) -> int:
        """Send the value with the index `start` and those that share its request, and set their `results`.

        Return their number if all were written, and otherwise 0.
        """
        results.pop(start, None)
        admission, first, run = self._admission, entries[start], range(start, start + 1)
        try:
            stalled = await admission.wait_for_link(first)
            route = route_of(first.command.device)
            run = requests.next_run(start, route)
            for index in run:
                entry = entries[index]
                if rejected := stalled or admission.recheck(entry, route):
                    results[index] = rejected.result(entry.command)
                    await self._ledger.finish(entry.command, results[index])
                    return 0
                entry.waits_for = ""
                entry.set_deadline(first.command.deadline_monotonic_ns)
            if len(run) == 1:
                results[start] = await self._execution.run(first, route, lambda _progress: None)
            else:
                still_fits = partial(requests.still_fits, run, route)
                combined = await self._execution.run_combined(entries[start : run.stop], route, still_fits)
                results.update(zip(run, combined, strict=True))
        except BaseException:
            results.update({index: interrupted_result(entries[index]) for index in run})
            raise
        for index in run:
            admission.leave(entries[index], results[index])
        return len(run) if all(results[index].outcome.is_confirmed for index in run) else 0

    def _combine(self, commands: Sequence[Command], results: Mapping[int, CommandResult]) -> CommandResult:
        """Return the group's result. Values without a result are reported as skipped."""
        parts = []
        for index, command in enumerate(commands):
            result = results.get(index)
            if result is None:
                result = skipped_result(command)
                self._ledger.report(command, result)
            parts.append(PartResult(command.target, result))
        return combine(commands[0].group, parts)


async def _precheck(route: PrecheckingTarget, commands: Sequence[Command]) -> CommandResult | None:
    try:
        return await route.precheck(commands)
    except Exception as error:  # the issuer must get a result even if the driver raises
        log.exception("driver failed to check a command", extra={"target": commands[0].target})
        reason = f"the driver failed to check the command: {type(error).__name__}: {error}"
        return rejection(reason, RejectionCause.DEVICE).result(commands[0])
