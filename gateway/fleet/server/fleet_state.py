"""Combines the registry, plans and roll-outs to compute the orders for each report.

No I/O; time is an argument.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import KINDS
from gateway.fleet.report import IN_PROGRESS, Orders, Permit, Report, Stop, Update, Wait
from gateway.fleet.rollout import GroupPlan, Policy, Rollout
from gateway.fleet.server.clones import Clones
from gateway.fleet.server.fallbacks import fallbacks_for
from gateway.fleet.server.progress import ClockReading, RolloutProgress
from gateway.fleet.server.recalls import is_unfinished, known_rollouts, started_rollouts
from gateway.fleet.server.registry import Registry
from gateway.fleet.server.storage.rollout_records import RolloutRecord

POLL_INTERVAL_S_MAX: Final = 120  # longest poll interval while a gateway waits for its turn or is updating
STOP_CHARACTERS_MAX: Final = 300  # of the reason, which every response repeats while a roll-out is stopped


class FleetState:
    """The fleet server's complete in-memory state."""

    def __init__(self, started: ClockReading) -> None:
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
        """Return the roll-out with the number that a user typed. Raises `FleetError`."""
        for rollout_number, progress in self.rollouts.items():
            if str(rollout_number) == number.strip().lstrip("#"):
                return progress
        numbers = ", ".join(map(str, sorted(self.rollouts)[-10:])) or "none has been published"
        raise FleetError(
            f"found the roll-out {number!r:.40}, expected an existing roll-out number: {numbers}"
        )

    def rollouts_of(self, group: str) -> list[RolloutProgress]:
        """Return a group's roll-outs in the order in which a gateway installs them."""
        return self._by_group.get(group, [])

    def size(self, progress: RolloutProgress) -> int:
        """Return the number of gateways that a roll-out targets."""
        return sum(self.registry.group_sizes[group] for group in progress.record.groups)

    # Plans

    def set_plans(self, plans: Mapping[str, GroupPlan], now: ClockReading) -> None:
        """Start the new roll-outs in `plans`, and end those that have been replaced."""
        self.plans = plans
        planned: dict[int, tuple[Rollout, list[str]]] = {}
        for group, plan in sorted(plans.items()):
            for rollout in plan.rollouts:
                planned.setdefault(rollout.number, (rollout, []))[1].append(group)
        for number, progress in self.rollouts.items():
            if number not in planned and progress.record.state != "replaced":
                _replace(progress, now)
        for number, (rollout, groups) in planned.items():
            existing = self.rollouts.get(number)
            is_known = existing is not None and rollout.continues(existing.record.rollout)
            if existing is not None and is_known and existing.record.state != "replaced":
                existing.apply_extension(rollout, now)
                existing.record = replace(existing.record, groups=tuple(groups))
                continue
            record = RolloutRecord(rollout=rollout, groups=tuple(groups), since_ms=now.wall_ms)
            if existing is not None and is_known and existing.record.is_recalled:
                record = replace(record, state="returning", reason=existing.record.reason)
            elif is_known:  # an older copy of the repository was restored
                record = replace(
                    record, state="stopped", reason="it was replaced, but has reappeared in the plan"
                )
            self.rollouts[number] = RolloutProgress(record, {}, now)
            if existing is not None:
                self.rollouts[number].unsaved.update(existing.turns, existing.unsaved)
        self._by_group = {
            group: [
                self.rollouts[rollout.number]
                for rollout in sorted(plan.rollouts, key=lambda item: (KINDS.index(item.kind), item.number))
            ]
            for group, plan in plans.items()
        }
        for progress in self.rollouts.values():
            for gateway in tuple(progress.turns):
                if not self._targets(progress, gateway):
                    progress.discard_turn(gateway)

    def obsolete_rollouts(self, kept_max: int) -> list[int]:
        """Return the replaced roll-outs beyond the newest `kept_max`, except rollbacks that still matter."""
        replaced = sorted(number for number, old in self.rollouts.items() if old.record.state == "replaced")
        old = set(replaced[:-kept_max])
        if recalled := old.intersection(self.recalled()):
            for contact in self.registry.contacts.values():
                old -= recalled & known_rollouts(contact.report)
            for plan in self.plans.values():
                old -= recalled & {rollout.number for rollout in plan.fallbacks}
        return sorted(old)

    def recalled(self) -> list[int]:
        """Return the roll-outs that were rolled back, whether or not they are still in a plan."""
        return sorted([number for number, progress in self.rollouts.items() if progress.record.is_recalled])

    def _targets(self, progress: RolloutProgress, gateway: str) -> bool:
        member = self.registry.members.get(gateway)
        return member is not None and not member.is_revoked and member.group in progress.record.groups

    def discard_turns(self, gateway: str, *, everywhere: bool = False) -> None:
        """Discard a gateway's turns in the roll-outs that no longer target it, or in all of them with
        `everywhere`.
        """
        for progress in self.rollouts.values():
            if everywhere or not self._targets(progress, gateway):
                progress.discard_turn(gateway)

    # Reports

    def updates_of(self, report: Report) -> Iterator[tuple[RolloutProgress, Update | None]]:
        """Yield each roll-out of the gateway's group, with the update that the gateway reports for it, if
        any.
        """
        reported = {
            installed.rollout: Update(rollout=installed.rollout, phase="kept")
            for installed in report.installed
        }
        reported.update({update.rollout: update for update in report.updates})
        for progress in self.rollouts_of(report.group):
            yield progress, reported.get(progress.record.rollout.number)

    def record_report(self, report: Report, now: ClockReading, *, by_stick: bool) -> None:
        """Record a gateway's progress.

        For a report from a stick only final results count, as no other will follow soon.
        """
        installed = {version.rollout: version for version in report.installed}
        for progress, update in self.updates_of(report):
            if update is None or (by_stick and update.phase in IN_PROGRESS):
                continue
            version = installed.get(update.rollout)
            is_rollback_due = (
                version is not None and progress.record.is_recalled and update.phase not in IN_PROGRESS
            )
            progress.record_update(
                report.gateway,
                replace(update, phase="kept") if is_rollback_due else update,
                now,
                is_drifted=version is not None and version.is_drifted,
            )

    def orders(self, report: Report, now: ClockReading) -> Orders:
        """Return the orders for a report, granting a turn if one is due.

        A gateway installs one update at a time.
        """
        gateway, recalled = report.gateway, self.recalled()
        start: list[Permit] = []
        go_back: list[int] = []
        stopped: list[int] = []
        stops: dict[int, Stop] = {}
        waits_s: list[int] = []
        for number in sorted(started_rollouts(report).intersection(recalled)):
            record = self.rollouts[number].record
            if not record.is_rollback_late(now.wall_ms):  # an impossible one must not cause traffic forever
                waits_s.append(_poll_interval_s(record.rollout.policy))
            if not self.rollback_blocker(report, self.rollouts[number], now):
                go_back.append(number)
        for progress, update in self.updates_of(report):
            rollout, is_running = progress.record.rollout, progress.record.state == "running"
            is_ready = is_running and update is not None and progress.awaits_permit(gateway, update)
            if is_ready and not self.start_blocker(report) and self._find_slot(progress, report, now):
                progress.start_turn(gateway, now)
            outcome = progress.outcome(gateway)
            if is_ready and outcome == "under way":
                start.append(Permit(rollout=rollout.number, attempt=progress.turns[gateway].attempt))
            if not self._may_join_job(progress, report, update, now):
                stopped.append(rollout.number)
            if (record := progress.record).state == "stopped" and outcome != "kept":
                stops[rollout.number] = Stop(
                    reason=record.reason[:STOP_CHARACTERS_MAX], since_ms=record.since_ms
                )
            is_staged = update is not None and update.cause in {Wait.TRANSFER, Wait.CONDITION}
            if is_ready or is_staged or outcome == "under way":
                waits_s.append(_poll_interval_s(rollout.policy))
        fallbacks = tuple([rollout.number for rollout in fallbacks_for(self, report)])
        for update in report.updates:
            if update.rollout in fallbacks and update.phase == "ready":
                waits_s.append(POLL_INTERVAL_S_MAX)
                if not start and not self.start_blocker(report):
                    start.append(Permit(rollout=update.rollout))
        return Orders(
            fallbacks=fallbacks,
            recalled=tuple(recalled),
            publication=self.publication,
            start=tuple(start),
            go_back=tuple(go_back),
            stopped=tuple(stopped),
            stops=stops,
            acknowledged=self.registry.contacts[gateway].acknowledged,
            neighbours=self.registry.neighbours(report) if self._may_fetch(report) else (),
            ask_again_s=min(waits_s, default=0),
            turn_in_s=self._turn_delays(report, now),
        )

    def _may_join_job(
        self, progress: RolloutProgress, report: Report, update: Update | None, now: ClockReading
    ) -> bool:
        """Return whether a tried update may start under another roll-out's permit, and reserve its slot."""
        gateway, state = report.gateway, progress.record.state
        is_waiting = update is not None and is_unfinished(update) and progress.outcome(gateway) == "open"
        if state != "running" or not is_waiting or gateway in progress.slot_owners:
            return state != "stopped"
        if self._find_slot(progress, report, now):
            progress.set_slot(gateway, now, is_held=True)
        return gateway in progress.slot_owners

    def has_slot(self, progress: RolloutProgress, gateway: str) -> bool:
        """Return whether a gateway holds a slot in the current stage, or one is free."""
        return gateway in progress.slot_owners or progress.has_capacity(self.size(progress))

    def _find_slot(self, progress: RolloutProgress, report: Report, now: ClockReading) -> bool:
        """Return whether the stage has a slot for a gateway, freeing one to break a deadlock.

        If two roll-outs only work together, two gateways can each hold the slot that the other needs.
        """
        if self.has_slot(progress, report.gateway):
            return True
        number = progress.record.rollout.number
        for partner, update in self.updates_of(report):
            if update is None or number not in update.needs or report.gateway not in partner.slot_owners:
                continue
            for rival in sorted(progress.slot_owners - partner.slot_owners):
                updates = self.registry.contacts[rival].report.updates
                is_blocked = any(
                    other.rollout == number and update.rollout in other.needs for other in updates
                )
                if is_blocked and partner.outcome(rival) == "open":
                    progress.set_slot(rival, now, is_held=False)
                    return True
        return False

    def _may_fetch(self, report: Report) -> bool:
        """Return whether a gateway may still need downloads.

        False while it is installing and has all files.
        """
        phases = {"fetching" if update is None else update.phase for _, update in self.updates_of(report)}
        return bool(phases & {"fetching", "waiting"}) or not phases & {"ready", *IN_PROGRESS}

    def _turn_delays(self, report: Report, now: ClockReading) -> dict[int, int]:
        """Return the estimated seconds until a turn, for roll-outs not yet downloaded whose current stage is
        full.
        """
        turns: dict[int, int] = {}
        for progress, update in self.updates_of(report):
            rollout = progress.record.rollout
            if (update is None or update.phase in {"fetching", "waiting"}) and not self.has_slot(
                progress, report.gateway
            ):
                left_s = progress.pause_left_s(now)
                turns[rollout.number] = rollout.policy.pause_s if left_s is None else int(left_s)
        return turns

    def start_blocker(self, report: Report) -> str:
        """Return why a gateway may not start an update now, regardless of the stage, or an empty string if it
        may.
        """
        if self._is_updating(report.gateway):
            return "another update must finish first"
        if report.cluster is not None and report.cluster.away:
            return f"member {', '.join(map(str, report.cluster.away))} of its cluster is offline"
        for other in self.registry.cluster_peers(report):
            if self._is_updating(other):
                return f"{other} of its cluster is being updated"
        return ""

    def rollback_blocker(self, report: Report, progress: RolloutProgress, now: ClockReading) -> str:
        """Return why a gateway may not roll back yet, or an empty string.

        Cluster members roll back in name order. An unresponsive member does not block the others.
        """
        for other in self.registry.cluster_peers(report):
            started = started_rollouts(self.registry.contacts[other].report)
            is_first = other < report.gateway and progress.record.rollout.number in started
            if is_first and self.since_last_report_s(other, now) <= progress.record.rollout.policy.silent_s:
                return f"{other} of its cluster rolls back first"
        return ""

    def since_last_report_s(self, gateway: str, now: ClockReading) -> float:
        """Return the seconds since a gateway's last report, or since the server started."""
        return now.running_s - self.registry.last_report_s.get(gateway, self.started.running_s)

    def _is_updating(self, gateway: str) -> bool:
        """Return whether a gateway is updating.

        Its report counts too, as its roll-out may have been replaced.
        """
        report = self.registry.contacts[gateway].report
        return any(update.phase in IN_PROGRESS for update in report.updates) or any(
            progress.outcome(gateway) == "under way" for progress in self.rollouts_of(report.group)
        )


def _poll_interval_s(policy: Policy) -> int:
    return max(1, min(POLL_INTERVAL_S_MAX, policy.silent_s // 4, policy.watch_s // 2))


def _replace(progress: RolloutProgress, now: ClockReading) -> None:
    outcomes = {outcome: count for outcome, count in progress.outcomes.items() if count}
    progress.record = replace(
        progress.record,
        state="replaced",
        since_ms=now.wall_ms,
        outcomes=outcomes,
        keeps_rollback=progress.record.is_recalled,
    )
    for gateway in tuple(progress.turns):
        progress.discard_turn(gateway)
