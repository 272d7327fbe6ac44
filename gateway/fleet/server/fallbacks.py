"""Chooses what a new gateway installs while the roll-out of its group is stopped or sent back. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Protocol

from gateway.fleet.report import Installed, Report
from gateway.fleet.rollout import GroupPlan, Rollout
from gateway.fleet.server.progress import RolloutProgress
from gateway.fleet.server.registry import Registry


class KnownFleet(Protocol):
    """The part of `FleetState` that the choice depends on."""

    @property
    def plans(self) -> Mapping[str, GroupPlan]: ...

    @property
    def registry(self) -> Registry: ...

    @property
    def rollouts(self) -> Mapping[int, RolloutProgress]: ...

    def rollouts_of(self, group: str) -> list[RolloutProgress]: ...


def fallbacks_for(state: KnownFleet, report: Report) -> Iterator[Rollout]:
    """Yield the earlier roll-outs that the others run, where the gateway has had none of that kind."""
    plan = state.plans.get(report.group)
    if plan is None or not plan.fallbacks:
        return
    for progress in state.rollouts_of(report.group):
        held = progress.record.rollout
        if progress.record.course == "running" or progress.outcome(report.gateway) != "open":
            continue
        own = [installed for installed in report.installed if held.replaces(installed.kind, installed.name)]
        if any(installed.rollout for installed in own):
            continue
        earlier = [rollout for rollout in plan.fallbacks if held.replaces(rollout.kind, rollout.name)]
        chosen = _most_used(state, report.group, earlier) if earlier else None
        if chosen is not None and not any(_is_same_version(chosen, installed) for installed in own):
            yield chosen


def _most_used(state: KnownFleet, group: str, earlier: list[Rollout]) -> Rollout | None:
    """Return the roll-out that most gateways of the group run; if none does, the newest that went well."""
    registry = state.registry
    users = Counter(
        installed.rollout
        for name, contact in registry.contacts.items()
        if contact.report.group == group and not registry.members[name].is_shut_out
        for installed in contact.report.installed
    )
    usable = [rollout for rollout in earlier if users[rollout.number] or _went_well(state, rollout)]
    return max(usable, key=lambda rollout: (users[rollout.number], rollout.number), default=None)


def _went_well(state: KnownFleet, rollout: Rollout) -> bool:
    """A replaced roll-out keeps the reason why it was stopped or sent back."""
    progress = state.rollouts.get(rollout.number)
    return progress is not None and "kept" in progress.record.outcomes and not progress.record.reason


def _is_same_version(rollout: Rollout, installed: Installed) -> bool:
    """A gateway may have the release from its package."""
    return rollout.kind == "release" and installed.version == rollout.version
