"""Persists the fleet's state in the record store. No response is sent until its decisions are on disk."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.clock import Clock
from gateway.core.formatting import first_few
from gateway.core.oldest_peer import describe_too_old
from gateway.core.shown_state import is_outdated
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.local_socket import Action, LocalRequest
from gateway.fleet.report import Orders, Report, SavedCopy, saved_copies_version
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server.fleet_state import FleetState
from gateway.fleet.server.overview import overview
from gateway.fleet.server.progress import ClockReading, RolloutProgress
from gateway.fleet.server.registry import Contact
from gateway.fleet.server.storage.records import RecordStore, next_batch
from gateway.fleet.server.storage.rollout_records import GatewayProgress, RolloutRecord
from gateway.fleet.server.views import AuditLine, FleetView, GatewayFilter, RolloutEvent, RolloutEventKind

_log = logging.getLogger("gateway.fleet")

SERVER: Final = "fleet server"  # the actor in the audit log for automatic actions
# Limit (Fleet): Records in the fleet server's audit log.
# Beyond: The oldest are deleted.
AUDIT_LINES_MAX: Final = 5000
REPLACED_MAX: Final = 50  # how many replaced roll-outs are remembered
WHY_CHARACTERS_MAX: Final = 500


class Coordinator:
    """Handles reports and operator commands, and persists the resulting fleet state.

    Call `load` first, then `set_plans`. Every coroutine raises `GatewayError` if the store fails.
    """

    def __init__(
        self,
        store: RecordStore,
        clock: Clock,
        changed: Callable[[], None],
        on_rollout_event: Callable[[RolloutEvent], None] = lambda _: None,
    ) -> None:
        """Create the coordinator.

        `changed()` is called when gateways should poll soon, and `on_rollout_event(event)` when a roll-out
        has stopped or ended.
        """
        self._store: Final = store
        self._clock: Final = clock
        self._on_change: Final = changed
        self._on_rollout_event: Final = on_rollout_event
        self._state = FleetState(self._now())
        self._recorded: dict[int, RolloutRecord] = {}  # the records that are stored or queued for storing
        self._audit: dict[int, AuditLine] = {}
        self._unsaved: dict[str, bytes | None] = {}
        self._pending_events: list[RolloutEvent] = []
        self._is_changed = False
        self._saving: Final = asyncio.Lock()

    async def load(self) -> None:
        """Discard the state in memory and reload it from the store."""
        now, decode = self._now(), msgspec.json.decode
        state, records = FleetState(now), {}
        for data in (await self._store.load("members/")).values():
            state.registry.set_member(decode(data, type=Member))
        for data in (await self._store.load("reports/")).values():
            state.registry.set_contact(decode(data, type=Contact))
        for key, data in (await self._store.load("rollouts/")).items():
            prefix = f"turns/{key.removeprefix('rollouts/')}/"
            stored = await self._store.load(prefix)
            turns = {
                name.removeprefix(prefix): decode(encoded, type=GatewayProgress)
                for name, encoded in stored.items()
            }
            record = decode(data, type=RolloutRecord)
            records[record.rollout.number] = record
            state.rollouts[record.rollout.number] = RolloutProgress(record, turns, now)
        lines = sorted((await self._store.load("audit/")).items())
        self._audit = {int(key.removeprefix("audit/")): decode(data, type=AuditLine) for key, data in lines}
        self._state, self._recorded, self._unsaved, self._pending_events = state, records, {}, []

    async def set_plans(
        self,
        *,
        publication: int,
        expires_ms: int,
        plans: Mapping[str, GroupPlan],
        awaiting: Mapping[str, GroupPlan],
    ) -> None:
        """Apply the repository's current publication and plans."""
        state = self._state
        state.publication, state.expires_ms, state.awaiting = publication, expires_ms, awaiting
        state.set_plans(plans, self._now())
        self._queue_rollout_changes()
        for number in state.obsolete_rollouts(REPLACED_MAX):
            del state.rollouts[number], self._recorded[number]
            self._unsaved[f"rollouts/{number}"] = None
        await self._save()

    # Gateways

    def member(self, gateway: str) -> Member | None:
        """Return the member with this name, even if it is shut out, or None."""
        return self._state.registry.members.get(gateway)

    def members(self) -> list[Member]:
        """Return all members sorted by name, including those that are shut out."""
        return [member for _, member in sorted(self._state.registry.members.items())]

    def reports(self) -> list[Report]:
        """Return the last report of each gateway, sorted by name."""
        return [contact.report for _, contact in sorted(self._state.registry.contacts.items())]

    async def admit(self, member: Member) -> None:
        """Add or replace a member. A different key means a different machine, so its history is reset."""
        before = self.member(member.gateway)
        self._set_member(member)
        if before is not None and (before.signing_key != member.signing_key or before.is_revoked):
            self._state.registry.discard_contact(member.gateway)
            self._state.clones.discard(member.gateway)
            self._state.discard_turns(member.gateway, everywhere=True)
            self._unsaved[f"reports/{member.gateway}"] = None
        self._add_audit_record(member.admitted_by, f"admitted {member.gateway} to the group {member.group}")
        await self._save()

    async def shut_out(self, gateway: str, *, by: str, why: str) -> None:
        """Block a gateway, so that it receives nothing more and no roll-out waits for it.

        Raises `FleetError`.
        """
        self._set_member(replace(self._state.registry.require_member(gateway), is_revoked=True))
        self._add_audit_record(by, _with_reason(f"shut out {gateway}", why))
        await self._save()

    async def check_in(
        self, gateway: str, report: Report, *, by_stick: bool = False, address: str = ""
    ) -> Orders:
        """Process a report and return the gateway's orders.

        `gateway` is the authenticated sender. Raises `FleetError` if it is unknown or shut out.
        """
        state, now = self._state, self._now()
        member = state.registry.require_member(gateway)
        if member.is_revoked:
            raise FleetError(f"{gateway} is shut out of this fleet")
        if report.gateway != gateway:
            raise FleetError(f"found a report from {report.gateway}, expected one from {gateway}")
        orders = Orders(publication=state.publication)
        last = state.registry.contacts.get(gateway)
        if by_stick and last is not None and report.serial <= last.report.serial:
            return orders
        if not by_stick and (clone := state.clones.observe(report, address, now.running_s)):
            self._add_audit_record(SERVER, clone)
        acknowledged = self._record_saved_copies(report, last)
        contact = Contact(report=report, heard_ms=now.wall_ms, by_stick=by_stick, acknowledged=acknowledged)
        was_too_old = gateway in state.registry.too_old
        if state.registry.set_contact(contact, now):
            self._unsaved[f"reports/{gateway}"] = msgspec.json.encode(contact)
        if not was_too_old and (version := state.registry.too_old.get(gateway)):
            # It still gets orders, because a roll-out is how it reaches a supported release.
            _log.warning(
                "a gateway's release is too old", extra={"reason": describe_too_old(gateway, version)}
            )
        if report.group == member.group or self._apply_group_move(member, report.group):
            state.record_report(report, now, by_stick=by_stick)
            if not by_stick:
                orders = state.orders(report, now)
        await self._save()
        return orders

    def warnings(self) -> tuple[str, ...]:
        """Return a warning if gateways run a release that is too old."""
        if not (too_old := self._state.registry.too_old):
            return ()
        first = min(too_old)
        more = f" ({len(too_old)} gateways are too old)" if len(too_old) > 1 else ""
        return (describe_too_old(first, too_old[first]) + more,)

    def _record_saved_copies(self, report: Report, last: Contact | None) -> tuple[str, ...]:
        """Audit a report's new saved copies, and return the ids of those that are acknowledged."""
        audited = set() if last is None else {copy.id for copy in last.report.saved_copies}
        if new := [copy for copy in report.saved_copies if copy.id not in audited]:
            self._add_audit_record(SERVER, f"on {report.gateway}, {_describe_copies(new)}")
        acknowledged = set(() if last is None else last.acknowledged)
        return tuple([copy.id for copy in report.saved_copies if copy.id in acknowledged])

    def _apply_group_move(self, member: Member, group: str) -> bool:
        """Move a member to the group that it reports, but only if its plan says so.

        Return whether it was moved.

        The report alone is not trusted, because a gateway could otherwise stop any group's roll-outs.
        """
        plan = self._state.plans.get(member.group)
        if plan is None or plan.moves.get(member.gateway) != group:
            return False
        self._set_member(replace(member, group=group))
        self._add_audit_record(SERVER, f"{member.gateway} has moved from {member.group} to {group}")
        return True

    def _set_member(self, member: Member) -> None:
        self._state.registry.set_member(member)
        self._state.discard_turns(member.gateway)
        self._unsaved[f"members/{member.gateway}"] = msgspec.json.encode(member)

    async def each_second(self) -> None:
        """End stage pauses that are over, and fail gateways whose reports are overdue.

        Call this every second.
        """
        state, now = self._state, self._now()
        for progress in state.rollouts.values():
            progress.fail_overdue(state.registry.last_report_s, now)
            progress.advance(state.size(progress), now)
        await self._save()

    # Operator commands

    def view(self, gateway_filter: GatewayFilter | None = None) -> FleetView:
        """Return an overview of the fleet from the state in memory."""
        return overview(self._state, gateway_filter or GatewayFilter(), self._now())

    async def audit(self, by: str, description: str) -> None:
        """Append a record to the fleet's audit log."""
        self._add_audit_record(by, description)
        await self._save()

    def actions(self) -> dict[str, Action]:
        """Return the handlers for the server's local socket.

        `stop`, `resume` and `return` take `rollout` and `why`.
        """

        async def status(request: LocalRequest) -> FleetView:
            try:
                return self.view(msgspec.convert(request.arguments, GatewayFilter, strict=False))
            except msgspec.ValidationError as error:
                raise FleetError(f"status: {error}") from None

        async def audit(_: LocalRequest) -> list[AuditLine]:
            return list(self._audit.values())

        async def shut_out(request: LocalRequest) -> None:
            member = self._state.registry.require_member(request.argument("gateway"))
            _require_version(request, str(member.admitted_ms), f"{member.gateway} has been admitted again")
            await self.shut_out(member.gateway, by=request.by, why=_parse_reason(request))

        controls = dict.fromkeys(("stop", "resume", "return"), self._control_rollout)
        return {
            "status": status,
            "audit": audit,
            "shut-out": shut_out,
            "acknowledge": self._acknowledge,
            **controls,
        }

    async def _acknowledge(self, request: LocalRequest) -> tuple[SavedCopy, ...]:
        registry, reason = self._state.registry, _parse_reason(request)
        gateway = registry.require_member(request.argument("gateway")).gateway
        contact = registry.contacts.get(gateway)
        if contact is None or not (copies := contact.saved_copies):
            raise FleetError(f"{gateway} reports no replaced change on site: there is nothing to acknowledge")
        _require_version(
            request, saved_copies_version(copies), f"the replaced changes of {gateway} have changed"
        )
        contact = replace(contact, acknowledged=tuple([copy.id for copy in contact.report.saved_copies]))
        registry.set_contact(contact)
        self._unsaved[f"reports/{gateway}"] = msgspec.json.encode(contact)
        description = f"acknowledged that on {gateway}, {_describe_copies(copies)}"
        self._add_audit_record(request.by, _with_reason(description, reason))
        await self._save()
        return copies

    async def _control_rollout(self, request: LocalRequest) -> None:
        progress, now = self._state.rollout(request.argument("rollout")), self._now()
        reason, name = _parse_reason(request), _name_of(progress.record)
        if request.action == "stop":
            progress.stop(_with_reason(f"by {request.by}", reason), now)
            description = f"stopped {name}"
        elif request.action == "resume":
            _require_version(request, progress.state_version(), f"{name} has changed")
            retry = request.arguments.get("retry") == "yes"
            progress.resume(now, retry=retry)
            description = f"resumed {name}" + ", retrying failed gateways" * retry
        else:
            progress.roll_back(_with_reason(f"by {request.by}", reason), now)
            description = f"rolled back {name}"
        self._add_audit_record(request.by, _with_reason(description, reason))
        self._is_changed = True
        self._recorded[progress.record.rollout.number] = progress.record
        self._unsaved[f"rollouts/{progress.record.rollout.number}"] = msgspec.json.encode(progress.record)
        if request.action == "stop":
            self._pending_events.append(_event("stopped", progress.record))
        await self._save()

    # Persistence

    def _add_audit_record(self, by: str, description: str) -> None:
        number = next(reversed(self._audit), 0) + 1
        line = self._audit[number] = AuditLine(time_ms=self._now().wall_ms, by=by, did=description)
        self._unsaved[f"audit/{number:012}"] = msgspec.json.encode(line)
        _log.info("fleet changed", extra={"by": by, "did": description})
        if len(self._audit) > AUDIT_LINES_MAX:
            oldest = next(iter(self._audit))
            del self._audit[oldest]
            self._unsaved[f"audit/{oldest:012}"] = None

    def _queue_rollout_changes(self) -> None:
        """Queue the changed roll-out records and turns for writing."""
        rollouts = self._state.rollouts
        for number, progress in rollouts.items():
            before, record = self._recorded.get(number), progress.record
            if before is not record and before != record:
                self._unsaved[f"rollouts/{number}"] = msgspec.json.encode(record)
                self._audit_rollout_change(before, progress)
            self._recorded[number] = record
            while progress.unsaved:
                gateway = progress.unsaved.pop()
                turn = progress.turns.get(gateway)
                self._unsaved[f"turns/{number}/{gateway}"] = (
                    None if turn is None else msgspec.json.encode(turn)
                )

    def _audit_rollout_change(self, before: RolloutRecord | None, progress: RolloutProgress) -> None:
        record, name = progress.record, _name_of(progress.record)
        if before is None or not record.rollout.continues(before.rollout):
            self._add_audit_record(
                record.rollout.published_by, f"published {name} to {', '.join(record.groups)}"
            )
        elif before.rollout != record.rollout:
            self._add_audit_record(SERVER, f"detected that {name} was extended to new or replaced gateways")
            self._is_changed = True
        elif record.state == "stopped" and before.state != "stopped":
            self._add_audit_record(SERVER, f"stopped {name}: {record.reason}")
            self._pending_events.append(_event("stopped", record))
        elif record.is_finished and not before.is_finished:
            is_back, outcomes = record.state == "returning", progress.outcomes
            result = (
                "all gateways were rolled back"
                if is_back
                else f"{outcomes['kept']} kept it, {outcomes['failed']} failed"
            )
            self._add_audit_record(SERVER, f"ended {name}: {result}")
            self._pending_events.append(
                replace(_event("returned" if is_back else "finished", record), reason=result)
            )
        elif record.stage != before.stage:
            self._add_audit_record(
                SERVER, f"started stage {record.stage + 1} ({progress.stages[record.stage]}) of {name}"
            )
            self._is_changed = True

    async def _save(self) -> None:
        """Write all pending changes, then send notifications.

        Callers that arrive during a write share the next one.
        """
        self._queue_rollout_changes()
        async with self._saving:
            while self._unsaved:
                records = next_batch(self._unsaved)
                await self._store.write(records)
                for key, data in records.items():
                    if key in self._unsaved and self._unsaved[key] is data:
                        del self._unsaved[key]
        events, self._pending_events = self._pending_events, []
        for event in events:
            self._on_rollout_event(event)
        if self._is_changed:
            self._is_changed = False
            self._on_change()

    def _now(self) -> ClockReading:
        return ClockReading(self._clock.wall_ns() // 1_000_000, self._clock.monotonic_ns() / 1e9)


def _require_version(request: LocalRequest, version: str, changed: str) -> None:
    if is_outdated(request.arguments.get("if_match", ""), version):
        raise FleetError(f"{changed} meanwhile, so nothing was done")


def _parse_reason(request: LocalRequest) -> str:
    reason = " ".join(request.arguments.get("why", "").split())
    if len(reason) > WHY_CHARACTERS_MAX:
        raise FleetError(
            f"found a reason of {len(reason):,} characters, expected at most {WHY_CHARACTERS_MAX}"
        )
    return reason


def _describe_copies(copies: Sequence[SavedCopy]) -> str:
    return first_few([copy.text[:WHY_CHARACTERS_MAX] for copy in copies], 10)


def _with_reason(text: str, reason: str) -> str:
    return f"{text}: {reason}" if reason else text


def _name_of(record: RolloutRecord) -> str:
    return f"roll-out {record.rollout.number} ({record.rollout.title})"


def _event(event: RolloutEventKind, record: RolloutRecord) -> RolloutEvent:
    rollout = record.rollout
    return RolloutEvent(
        event=event,
        rollout=rollout.number,
        title=rollout.title,
        reason=record.reason,
        time_ms=record.since_ms,
    )
