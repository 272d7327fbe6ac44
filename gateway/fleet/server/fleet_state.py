"""Registry, plans and roll-outs together: which orders a report gets. No I/O; time is an argument."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import KINDS
from gateway.fleet.report import UNDER_WAY, Orders, Permit, Report, Update
from gateway.fleet.rollout import GroupPlan, Rollout
from gateway.fleet.server.clones import Clones
from gateway.fleet.server.fallbacks import fallbacks_for
from gateway.fleet.server.progress import BothClocks, RolloutProgress, RolloutRecord
from gateway.fleet.server.registry import Registry

ASK_AGAIN_S_MAX: Final = 120  # while a gateway waits for its turn, or has it


class FleetState:
    """All that the fleet server knows."""

    def __init__(self, started: BothClocks) -> None:
        self.started: Final = started
        self.registry: Final = Registry()
        self.clones: Final = Clones()
        self.rollouts: Final[dict[int, RolloutProgress]] = {}
        self.publication = 0
        self.expires_ms = 0
        self.plans: Mapping[str, GroupPlan] = {}
        self.awaiting: Mapping[str, GroupPlan] = {}
        self._by_group: dict[str, list[RolloutProgress]] = {}

    def rollout(self, number: str) -> RolloutProgress:
        """By its number, as a person typed it. Raises `FleetError`."""
        for known, progress in self.rollouts.items():
            if str(known) == number.strip().lstrip("#"):
                return progress
        numbers = ", ".join(map(str, sorted(self.rollouts)[-10:])) or "none was published"
        raise FleetError(f"found the roll-out {number!r:.40}, expected the number of one: {numbers}")

    def rollouts_of(self, group: str) -> list[RolloutProgress]:
        """In the order in which a gateway installs them."""
        return self._by_group.get(group, [])

    def size(self, progress: RolloutProgress) -> int:
        """How many gateways a roll-out is for."""
        return sum(self.registry.group_sizes[group] for group in progress.record.groups)

    # Plans

    def set_plans(self, plans: Mapping[str, GroupPlan], now: BothClocks) -> None:
        """Begin the roll-outs that are new, and end those that newer ones have replaced."""
        self.plans = plans
        planned: dict[int, tuple[Rollout, list[str]]] = {}
        for group, plan in sorted(plans.items()):
            for rollout in plan.rollouts:
                planned.setdefault(rollout.number, (rollout, []))[1].append(group)
        for number, progress in self.rollouts.items():
            if number not in planned and progress.record.course != "replaced":
                _replace(progress, now)
        for number, (rollout, groups) in planned.items():
            known = self.rollouts.get(number)
            is_known = known is not None and rollout.continues(known.record.rollout)
            if known is not None and is_known and known.record.course != "replaced":
                known.extended(rollout, now)
                known.record = replace(known.record, groups=tuple(groups))
                continue
            record = RolloutRecord(rollout=rollout, groups=tuple(groups), since_ms=now.wall_ms)
            if is_known:  # an older copy of the folder is back
                record = replace(record, course="stopped", reason="it was replaced, and is in the plan again")
            self.rollouts[number] = RolloutProgress(record, {}, now)
            if known is not None:
                self.rollouts[number].unsaved.update(known.turns, known.unsaved)
        self._by_group = {
            group: [
                self.rollouts[rollout.number]
                for rollout in sorted(plan.rollouts, key=lambda one: (KINDS.index(one.kind), one.number))
            ]
            for group, plan in plans.items()
        }
        for progress in self.rollouts.values():
            for gateway in tuple(progress.turns):
                if not self._is_for(progress, gateway):
                    progress.forget(gateway)

    def _is_for(self, progress: RolloutProgress, gateway: str) -> bool:
        member = self.registry.members.get(gateway)
        return member is not None and not member.is_shut_out and member.group in progress.record.groups

    def forget_turns(self, gateway: str, *, everywhere: bool = False) -> None:
        """In the roll-outs that are no longer for it."""
        for progress in self.rollouts.values():
            if everywhere or not self._is_for(progress, gateway):
                progress.forget(gateway)

    # Reports

    def updates_of(self, report: Report) -> Iterator[tuple[RolloutProgress, Update | None]]:
        """Each roll-out of its group, with what the gateway says of it."""
        said = {one.rollout: Update(rollout=one.rollout, phase="kept") for one in report.installed}
        said.update({update.rollout: update for update in report.updates})
        for progress in self.rollouts_of(report.group):
            yield progress, said.get(progress.record.rollout.number)

    def take(self, report: Report, now: BothClocks, *, by_stick: bool) -> None:
        """Note how far a gateway is. Of a stick only results count: no further report will follow soon."""
        for progress, update in self.updates_of(report):
            if update is not None and not (by_stick and update.phase in UNDER_WAY):
                progress.reported(report.gateway, update, now)

    def orders(self, report: Report, now: BothClocks) -> Orders:
        """One update at a time. Gives a turn where one is due."""
        gateway = report.gateway
        start: list[Permit] = []
        go_back: list[int] = []
        recalled: list[int] = []
        waits_s: list[int] = []
        for progress, update in self.updates_of(report):
            rollout, outcome = progress.record.rollout, progress.outcome(gateway)
            is_ready = update is not None and progress.may_begin(gateway, update)
            if progress.record.course == "returning" and outcome in {"kept", "under way"}:
                if not self.obstacle_to_return(report, progress, now):
                    go_back.append(rollout.number)
            elif is_ready and progress.record.course == "running":
                if (
                    outcome != "under way"
                    and progress.has_room(self.size(progress))
                    and not self.obstacle(report)
                ):
                    progress.begin(gateway, now)
                if progress.outcome(gateway) == "under way":
                    start.append(Permit(rollout=rollout.number, attempt=progress.turns[gateway].attempt))
            elif outcome != "under way":
                if progress.record.course == "returning" and outcome == "open":
                    recalled.append(rollout.number)
                continue
            policy = rollout.policy
            waits_s.append(max(1, min(ASK_AGAIN_S_MAX, policy.silent_s // 4, policy.watch_s // 2)))
        fallbacks = tuple([rollout.number for rollout in fallbacks_for(self, report)])
        for update in report.updates:
            if update.rollout in fallbacks and update.phase == "ready":
                waits_s.append(ASK_AGAIN_S_MAX)
                if not start and not self.obstacle(report):
                    start.append(Permit(rollout=update.rollout))
        return Orders(
            fallbacks=fallbacks,
            recalled=tuple(recalled),
            publication=self.publication,
            start=tuple(start),
            go_back=tuple(go_back),
            neighbours=self.registry.neighbours(report) if self._may_fetch(report) else (),
            ask_again_s=min(waits_s, default=0),
            turn_in_s=self._later_turns(report, now),
        )

    def _may_fetch(self, report: Report) -> bool:
        """False in the many check-ins of a gateway that installs, and has all it needs."""
        phases = {"fetching" if update is None else update.phase for _, update in self.updates_of(report)}
        return bool(phases & {"fetching", "waiting"}) or not phases & {"ready", *UNDER_WAY}

    def _later_turns(self, report: Report, now: BothClocks) -> dict[int, int]:
        """Of roll-outs that a gateway has yet to fetch, and whose stage has no room for it."""
        turns: dict[int, int] = {}
        for progress, update in self.updates_of(report):
            rollout = progress.record.rollout
            if (update is None or update.phase in {"fetching", "waiting"}) and not progress.has_room(
                self.size(progress)
            ):
                left_s = progress.pause_left_s(now)
                turns[rollout.number] = rollout.policy.pause_s if left_s is None else int(left_s)
        return turns

    def obstacle(self, report: Report) -> str:
        """Why a gateway may not begin now, whatever the stage; empty where it may."""
        if self._is_updating(report.gateway):
            return "its other update comes first"
        if report.cluster is not None and report.cluster.away:
            return f"member {', '.join(map(str, report.cluster.away))} of its cluster is away"
        for other in self.registry.fellow_members(report):
            if self._is_updating(other):
                return f"{other} of its cluster is being updated"
        return ""

    def obstacle_to_return(self, report: Report, progress: RolloutProgress, now: BothClocks) -> str:
        """Members of a cluster return in the order of their names. One that is silent holds nobody up."""
        for other in self.registry.fellow_members(report):
            is_first = other < report.gateway and progress.outcome(other) in {"kept", "under way"}
            if is_first and self.silence_s(other, now) <= progress.record.rollout.policy.silent_s:
                return f"{other} of its cluster returns first"
        return ""

    def silence_s(self, gateway: str, now: BothClocks) -> float:
        """Since its last report, or since the server started."""
        return now.running_s - self.registry.heard_s.get(gateway, self.started.running_s)

    def _is_updating(self, gateway: str) -> bool:
        """By its own report too: its roll-out may have been replaced meanwhile."""
        report = self.registry.contacts[gateway].report
        return any(update.phase in UNDER_WAY for update in report.updates) or any(
            progress.outcome(gateway) == "under way" for progress in self.rollouts_of(report.group)
        )


def _replace(progress: RolloutProgress, now: BothClocks) -> None:
    outcomes = {outcome: count for outcome, count in progress.outcomes.items() if count}
    progress.record = replace(progress.record, course="replaced", since_ms=now.wall_ms, outcomes=outcomes)
    for gateway in tuple(progress.turns):
        progress.forget(gateway)
