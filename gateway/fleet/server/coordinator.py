"""The fleet's state, kept in the store: nothing is answered before what it decided is on disk."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.clock import Clock
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.local_socket import Action, Question
from gateway.fleet.report import Orders, Report
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server.fleet_state import FleetState
from gateway.fleet.server.overview import overview
from gateway.fleet.server.progress import BothClocks, GatewayProgress, RolloutProgress, RolloutRecord
from gateway.fleet.server.records import RecordStore, next_write
from gateway.fleet.server.registry import Contact
from gateway.fleet.server.views import AuditLine, FleetView, GatewayFilter, RolloutEvent, RolloutEventKind

_log = logging.getLogger("gateway.fleet")

SERVER: Final = "fleet server"  # in the audit, for what nobody asked for
# Limit (Fleet): Lines in the fleet server's audit.
# Beyond: The oldest are deleted.
AUDIT_LINES_MAX: Final = 5000
REPLACED_MAX: Final = 50  # roll-outs that are remembered after newer ones took their place
WHY_CHARACTERS_MAX: Final = 500


class Coordinator:
    """Call `load` first, then `set_plans`. Every coroutine raises `GatewayError` where the store fails."""

    def __init__(
        self,
        store: RecordStore,
        clock: Clock,
        changed: Callable[[], None],
        told: Callable[[RolloutEvent], None] = lambda _: None,
    ) -> None:
        """`changed()`: gateways should ask soon. `told(event)`: a roll-out has stopped or ended."""
        self._store: Final = store
        self._clock: Final = clock
        self._changed: Final = changed
        self._told: Final = told
        self._state = FleetState(self._now())
        self._noted: dict[int, RolloutRecord] = {}  # as they are in the store, or on their way there
        self._audit: dict[int, AuditLine] = {}
        self._unsaved: dict[str, bytes | None] = {}
        self._untold: list[RolloutEvent] = []
        self._is_changed = False
        self._saving: Final = asyncio.Lock()

    async def load(self) -> None:
        """Forget all, and read the store."""
        now, decode = self._now(), msgspec.json.decode
        state, noted = FleetState(now), {}
        for data in (await self._store.load("members/")).values():
            state.registry.set_member(decode(data, type=Member))
        for data in (await self._store.load("reports/")).values():
            state.registry.set_contact(decode(data, type=Contact))
        for key, data in (await self._store.load("rollouts/")).items():
            prefix = f"turns/{key.removeprefix('rollouts/')}/"
            stored = await self._store.load(prefix)
            turns = {
                name.removeprefix(prefix): decode(turn, type=GatewayProgress) for name, turn in stored.items()
            }
            record = decode(data, type=RolloutRecord)
            noted[record.rollout.number] = record
            state.rollouts[record.rollout.number] = RolloutProgress(record, turns, now)
        lines = sorted((await self._store.load("audit/")).items())
        self._audit = {int(key.removeprefix("audit/")): decode(data, type=AuditLine) for key, data in lines}
        self._state, self._noted, self._unsaved, self._untold = state, noted, {}, []

    async def set_plans(
        self,
        *,
        publication: int,
        expires_ms: int,
        plans: Mapping[str, GroupPlan],
        awaiting: Mapping[str, GroupPlan],
    ) -> None:
        """What the repository says now."""
        state = self._state
        state.publication, state.expires_ms, state.awaiting = publication, expires_ms, awaiting
        state.set_plans(plans, self._now())
        await self._save()

    # Gateways

    def member(self, gateway: str) -> Member | None:
        """Also one that is shut out."""
        return self._state.registry.members.get(gateway)

    def members(self) -> list[Member]:
        """By name, also those that are shut out."""
        return [member for _, member in sorted(self._state.registry.members.items())]

    def reports(self) -> list[Report]:
        """The last one of each gateway, by name."""
        return [contact.report for _, contact in sorted(self._state.registry.contacts.items())]

    async def admit(self, member: Member) -> None:
        """Replaces a member of the same name. With another key it is another machine, and begins anew."""
        before = self.member(member.gateway)
        self._set_member(member)
        if before is not None and (before.signing_key != member.signing_key or before.is_shut_out):
            self._state.registry.forget_contact(member.gateway)
            self._state.clones.forget(member.gateway)
            self._state.forget_turns(member.gateway, everywhere=True)
            self._unsaved[f"reports/{member.gateway}"] = None
        self._note(member.admitted_by, f"admitted {member.gateway} to the group {member.group}")
        await self._save()

    async def shut_out(self, gateway: str, *, by: str, why: str) -> None:
        """It gets nothing more, and no roll-out waits for it. Raises `FleetError`."""
        self._set_member(replace(self._state.registry.known(gateway), is_shut_out=True))
        self._note(by, _with_reason(f"shut out {gateway}", why))
        await self._save()

    async def check_in(
        self, gateway: str, report: Report, *, by_stick: bool = False, address: str = ""
    ) -> Orders:
        """`gateway`: who has proved to be the sender. Raises `FleetError` for a stranger."""
        state, now = self._state, self._now()
        member = state.registry.known(gateway)
        if member.is_shut_out:
            raise FleetError(f"{gateway} is shut out of this fleet")
        if report.gateway != gateway:
            raise FleetError(f"found a report of {report.gateway}, expected one of {gateway}")
        orders = Orders(publication=state.publication)
        last = state.registry.contacts.get(gateway)
        if by_stick and last is not None and report.serial <= last.report.serial:
            return orders
        if not by_stick and (clone := state.clones.observe(report, address, now.running_s)):
            self._note(SERVER, clone)
        contact = Contact(report=report, heard_ms=now.wall_ms, by_stick=by_stick)
        if state.registry.set_contact(contact, now):
            self._unsaved[f"reports/{gateway}"] = msgspec.json.encode(contact)
        if report.group == member.group or self._follow_move(member, report.group):
            state.take(report, now, by_stick=by_stick)
            if not by_stick:
                orders = state.orders(report, now)
        await self._save()
        return orders

    def _follow_move(self, member: Member, group: str) -> bool:
        """A gateway's own word is not enough: it could stop the roll-outs of any group."""
        plan = self._state.plans.get(member.group)
        if plan is None or plan.moves.get(member.gateway) != group:
            return False
        self._set_member(replace(member, group=group))
        self._note(SERVER, f"{member.gateway} has moved from {member.group} to {group}")
        return True

    def _set_member(self, member: Member) -> None:
        self._state.registry.set_member(member)
        self._state.forget_turns(member.gateway)
        self._unsaved[f"members/{member.gateway}"] = msgspec.json.encode(member)

    async def each_second(self) -> None:
        """Ends pauses, and fails those that are silent."""
        state, now = self._state, self._now()
        for progress in state.rollouts.values():
            progress.fail_overdue(state.registry.heard_s, now)
            progress.advance(state.size(progress), now)
        await self._save()

    # People

    def view(self, wanted: GatewayFilter | None = None) -> FleetView:
        """From memory."""
        return overview(self._state, wanted or GatewayFilter(), self._now())

    async def audit(self, by: str, did: str) -> None:
        """Write a line into the fleet's audit."""
        self._note(by, did)
        await self._save()

    def actions(self) -> dict[str, Action]:
        """For the server's socket. `stop`, `resume` and `return` take `rollout` and `why`."""

        async def status(question: Question) -> FleetView:
            try:
                return self.view(msgspec.convert(question.arguments, GatewayFilter, strict=False))
            except msgspec.ValidationError as error:
                raise FleetError(f"status: {error}") from None

        async def audit(_: Question) -> list[AuditLine]:
            return list(self._audit.values())

        async def shut_out(question: Question) -> None:
            await self.shut_out(question.argument("gateway"), by=question.by, why=_why(question))

        steering = dict.fromkeys(("stop", "resume", "return"), self._steer)
        return {"status": status, "audit": audit, "shut-out": shut_out, **steering}

    async def _steer(self, question: Question) -> None:
        progress, now = self._state.rollout(question.argument("rollout")), self._now()
        why, name = _why(question), _name_of(progress.record)
        if question.action == "stop":
            progress.stop(_with_reason(f"by {question.by}", why), now)
            did = f"stopped {name}"
        elif question.action == "resume":
            retry = question.arguments.get("retry") == "yes"
            progress.resume(now, retry=retry)
            did = f"let {name} go on" + ", also where it had failed" * retry
        else:
            progress.go_back(_with_reason(f"by {question.by}", why), now)
            did = f"sent the gateways of {name} back"
        self._note(question.by, _with_reason(did, why))
        self._is_changed = True
        self._noted[progress.record.rollout.number] = progress.record
        self._unsaved[f"rollouts/{progress.record.rollout.number}"] = msgspec.json.encode(progress.record)
        if question.action == "stop":
            self._untold.append(_event("stopped", progress.record))
        await self._save()

    # The store

    def _note(self, by: str, did: str) -> None:
        number = next(reversed(self._audit), 0) + 1
        line = self._audit[number] = AuditLine(time_ms=self._now().wall_ms, by=by, did=did)
        self._unsaved[f"audit/{number:012}"] = msgspec.json.encode(line)
        _log.info("the fleet has changed", extra={"by": by, "did": did})
        if len(self._audit) > AUDIT_LINES_MAX:
            oldest = next(iter(self._audit))
            del self._audit[oldest]
            self._unsaved[f"audit/{oldest:012}"] = None

    def _collect(self) -> None:
        """What has changed in roll-outs."""
        rollouts = self._state.rollouts
        for number, progress in rollouts.items():
            before, record = self._noted.get(number), progress.record
            if before is not record and before != record:
                self._unsaved[f"rollouts/{number}"] = msgspec.json.encode(record)
                self._note_change(before, progress)
            self._noted[number] = record
            while progress.unsaved:
                gateway = progress.unsaved.pop()
                turn = progress.turns.get(gateway)
                self._unsaved[f"turns/{number}/{gateway}"] = (
                    None if turn is None else msgspec.json.encode(turn)
                )
        if len(rollouts) > REPLACED_MAX:
            replaced = sorted(number for number, one in rollouts.items() if one.record.course == "replaced")
            for number in replaced[:-REPLACED_MAX]:
                del rollouts[number], self._noted[number]
                self._unsaved[f"rollouts/{number}"] = None

    def _note_change(self, before: RolloutRecord | None, progress: RolloutProgress) -> None:
        record, name = progress.record, _name_of(progress.record)
        if before is None or not record.rollout.continues(before.rollout):
            self._note(record.rollout.published_by, f"published {name} to {', '.join(record.groups)}")
        elif before.rollout != record.rollout:
            self._note(SERVER, f"found {name} extended to new or replaced gateways")
            self._is_changed = True
        elif record.course == "stopped" and before.course != "stopped":
            self._note(SERVER, f"stopped {name}: {record.reason}")
            self._untold.append(_event("stopped", record))
        elif record.is_finished and not before.is_finished:
            is_back, outcomes = record.course == "returning", progress.outcomes
            result = (
                "all gateways are back"
                if is_back
                else f"{outcomes['kept']} kept it, {outcomes['failed']} failed"
            )
            self._note(SERVER, f"ended {name}: {result}")
            self._untold.append(replace(_event("returned" if is_back else "finished", record), reason=result))
        elif record.stage != before.stage:
            self._note(SERVER, f"began stage {record.stage + 1} ({progress.stages[record.stage]}) of {name}")
            self._is_changed = True

    async def _save(self) -> None:
        """Whoever comes while a write is under way shares the next one."""
        self._collect()
        async with self._saving:
            while self._unsaved:
                records = next_write(self._unsaved)
                await self._store.write(records)
                for key, data in records.items():
                    if key in self._unsaved and self._unsaved[key] is data:
                        del self._unsaved[key]
        events, self._untold = self._untold, []
        for event in events:
            self._told(event)
        if self._is_changed:
            self._is_changed = False
            self._changed()

    def _now(self) -> BothClocks:
        return BothClocks(self._clock.wall_ns() // 1_000_000, self._clock.monotonic_ns() / 1e9)


def _why(question: Question) -> str:
    why = " ".join(question.arguments.get("why", "").split())
    if len(why) > WHY_CHARACTERS_MAX:
        raise FleetError(f"found a reason of {len(why):,} characters, expected at most {WHY_CHARACTERS_MAX}")
    return why


def _with_reason(text: str, why: str) -> str:
    return f"{text}: {why}" if why else text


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
