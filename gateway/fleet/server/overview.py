"""Who runs what, and what waits for what: the fleet's state put into words."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from gateway.core.figures import counted, duration
from gateway.fleet.identity import Member
from gateway.fleet.recipients import EXTEND_ADVICE, awaits_configuration
from gateway.fleet.report import FAILURES, Report, Update
from gateway.fleet.server.attention import attention_reasons
from gateway.fleet.server.fleet_state import FleetState
from gateway.fleet.server.progress import BothClocks, RolloutProgress, stage_size
from gateway.fleet.server.views import (
    AwaitingApproval,
    Failure,
    FleetView,
    GatewayFilter,
    GatewayView,
    RolloutState,
    RolloutView,
    UpdateView,
    VersionCount,
)

SILENT_S: Final = 2 * 3600  # a gateway that has not reported for so long is shown as silent
FAILURES_SHOWN: Final = 20


def overview(state: FleetState, wanted: GatewayFilter, now: BothClocks) -> FleetView:
    """Looks at each roll-out of each gateway once."""
    gateways = [_gateway(state, member, now) for member in state.registry.members.values()]
    members = [one for one in gateways if not one.is_shut_out]
    versions = Counter((one.kind, one.name, one.version) for member in members for one in member.installed)
    words = wanted.find.casefold().split()
    matching = sorted(
        (one for one in gateways if (one.needs_attention or not wanted.attention) and _has_words(one, words)),
        key=lambda one: (not one.needs_attention, one.gateway),
    )
    return FleetView(
        now_ms=now.wall_ms,
        publication=state.publication,
        expires_ms=state.expires_ms,
        rollouts=tuple(
            [_rollout(state, one, now) for _, one in sorted(state.rollouts.items(), reverse=True)]
        ),
        awaiting=tuple(_awaiting(state)),
        versions=tuple(
            VersionCount(kind=kind, name=name, version=version, gateways=count)
            for (kind, name, version), count in sorted(versions.items())
        ),
        members=len(members),
        need_attention=sum(one.needs_attention for one in members),
        matching=len(matching),
        gateways=tuple(matching[: wanted.limit]),
    )


def _has_words(gateway: GatewayView, words: list[str]) -> bool:
    if not words:
        return True
    texts = [gateway.gateway, gateway.group, gateway.site, gateway.trouble, *gateway.attention]
    texts += () if gateway.condition is None else gateway.condition.findings
    texts += [f"{one.kind} {one.name} {one.version}" for one in gateway.installed]
    texts += [f"{one.phase} {one.reason}" for one in gateway.updates]
    text = " ".join(texts).casefold()
    return all(word in text for word in words)


def _awaiting(state: FleetState) -> Iterator[AwaitingApproval]:
    for group, plan in sorted(state.awaiting.items()):
        published = {progress.record.rollout.number for progress in state.rollouts_of(group)}
        for one in plan.rollouts:
            if one.number not in published:
                yield AwaitingApproval(
                    group=group, title=one.title, published_by=one.published_by, published_ms=one.published_ms
                )


# Roll-outs


def _rollout(state: FleetState, progress: RolloutProgress, now: BothClocks) -> RolloutView:
    record, rollout = progress.record, progress.record.rollout
    is_replaced = record.course == "replaced"
    outcomes = Counter(record.outcomes) if is_replaced else progress.outcomes
    gateways = outcomes.total() if is_replaced else state.size(progress)
    failures = sorted(
        (turn.since_ms, gateway, turn.reason)
        for gateway, turn in progress.turns.items()
        if turn.outcome == "failed"
    )
    shown, reason = _state_of(state, progress, now)
    return RolloutView(
        number=rollout.number,
        kind=rollout.kind,
        name=rollout.name,
        version=rollout.version,
        groups=record.groups,
        published_ms=rollout.published_ms,
        published_by=rollout.published_by,
        state=shown,
        reason=reason,
        since_ms=record.since_ms,
        stages=progress.stages,
        stage=record.stage + 1,
        may_return=rollout.policy.may_return and record.course in {"running", "stopped"},
        gateways=gateways,
        kept=outcomes["kept"],
        under_way=outcomes["under way"],
        failed=outcomes["failed"],
        returned=outcomes["returned"],
        waiting=gateways - outcomes.total() + outcomes["open"],
        failures=tuple(
            [Failure(gateway=name, reason=why, since_ms=at) for at, name, why in failures[:FAILURES_SHOWN]]
        ),
    )


def _state_of(state: FleetState, progress: RolloutProgress, now: BothClocks) -> tuple[RolloutState, str]:
    record = progress.record
    if record.course == "returning":
        return "returned" if record.is_finished else "returning", record.reason
    if record.course != "running":
        return record.course, record.reason
    if record.is_finished:
        return "finished", ""
    if (left_s := progress.pause_left_s(now)) is not None:
        return "pausing", f"the next stage begins in {duration(left_s)}"
    gateways = state.size(progress)
    if not gateways:
        return "running", f"no gateway is in {' or '.join(record.groups)}"
    if not progress.included(gateways):
        return "running", "it has nothing for any gateway yet"
    missing = (
        stage_size(progress.stages[record.stage], progress.included(gateways)) - progress.outcomes["kept"]
    )
    if record.stage == len(progress.stages) - 1:
        missing -= progress.outcomes["failed"] + progress.outcomes["returned"]
    if missing <= 0:
        return "running", "waits for those that are under way"
    return "running", f"waits for {counted(missing, 'more gateway')} to keep it"


# Gateways


def _gateway(state: FleetState, member: Member, now: BothClocks) -> GatewayView:
    view, contact = _last_report(state, member, now), state.registry.contacts.get(member.gateway)
    is_overdue = False
    if contact is not None:
        valid_s = contact.report.valid_s or SILENT_S
        silence_s = state.silence_s(member.gateway, now)
        is_overdue = not contact.by_stick and silence_s > valid_s
        # After a restart of the server, the stored report is older than the silence that it has measured.
        is_stored = member.gateway not in state.registry.heard_s
        is_old = is_stored and (now.wall_ms - contact.heard_ms) / 1000 > valid_s
        view = replace(view, is_outdated=contact.by_stick or is_overdue or is_old)
    return replace(view, attention=tuple(attention_reasons(view, now.wall_ms, is_overdue=is_overdue)))


def _last_report(state: FleetState, member: Member, now: BothClocks) -> GatewayView:
    contact = state.registry.contacts.get(member.gateway)
    is_silent = state.silence_s(member.gateway, now) > SILENT_S
    if contact is None:
        return GatewayView(
            gateway=member.gateway, group=member.group, is_shut_out=member.is_shut_out, is_silent=is_silent
        )
    report = contact.report
    is_in_its_group = report.group == member.group
    wrong_group = f"it says that it is in the group {report.group}, but nobody has moved it there"
    return GatewayView(
        gateway=member.gateway,
        group=member.group,
        site=report.site,
        machine=report.machine,
        heard_ms=contact.heard_ms,
        by_stick=contact.by_stick,
        is_silent=is_silent and not contact.by_stick,
        is_shut_out=member.is_shut_out,
        installed=report.installed,
        updates=tuple(_updates(state, report, now)) if is_in_its_group and not member.is_shut_out else (),
        trouble=report.trouble if is_in_its_group else wrong_group,
        condition=report.condition,
        clones=state.clones.machines(member.gateway, now.running_s),
        remote_support=report.remote_support,
    )


def _fallback_updates(state: FleetState, report: Report) -> Iterator[UpdateView]:
    """Yield the earlier roll-outs that a gateway installs because it joined during a stopped one."""
    plan = state.plans.get(report.group)
    titles = {rollout.number: rollout.title for rollout in (() if plan is None else plan.fallbacks)}
    for update in report.updates:
        if update.rollout in titles and update.phase != "kept":
            yield UpdateView(
                rollout=update.rollout,
                title=titles[update.rollout],
                phase=update.phase,
                reason=update.reason,
                since_ms=update.since_ms,
            )


def _updates(state: FleetState, report: Report, now: BothClocks) -> Iterator[UpdateView]:
    yield from _fallback_updates(state, report)
    for progress, said in state.updates_of(report):
        rollout, turn = progress.record.rollout, progress.turns.get(report.gateway)
        update = said or Update(rollout=rollout.number, phase="waiting", reason="it has not seen it yet")
        phase, reason = update.phase, update.reason
        if progress.record.course == "returning":
            if progress.outcome(report.gateway) == "open":
                continue
            if phase == "kept":
                phase = "waiting"
                reason = reason or state.obstacle_to_return(report, progress, now) or "it is to return"
        elif phase == "kept":
            continue
        elif awaits_configuration(update) and not progress.may_begin(report.gateway, update):
            phase, reason = "waiting", f"{re.split(r'[.:] ', reason)[0]}: {EXTEND_ADVICE}"
        elif turn is not None and turn.outcome == "failed" and phase not in FAILURES:
            phase, reason = "failed", turn.reason
        elif progress.may_begin(report.gateway, update):
            phase, reason = "ready", _why_not_begun(state, progress, report)
        elif phase == "fetching" and update.total_bytes and not reason:
            reason = f"{100 * update.fetched_bytes // update.total_bytes} %"
        since_ms = update.since_ms if turn is None else turn.since_ms
        yield UpdateView(
            rollout=rollout.number, title=rollout.title, phase=phase, reason=reason, since_ms=since_ms
        )


def _why_not_begun(state: FleetState, progress: RolloutProgress, report: Report) -> str:
    if progress.outcome(report.gateway) == "under way":
        return "it is its turn"
    if progress.record.course == "stopped":
        return "the roll-out is stopped"
    if not progress.has_room(state.size(progress)):
        return "waits for the next stage"
    return state.obstacle(report) or "begins when it next reports"
