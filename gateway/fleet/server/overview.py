"""Builds the view of the fleet: what each gateway runs, which need attention, and why roll-outs wait."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from gateway.core.formatting import duration, format_count
from gateway.core.oldest_peer import describe_too_old
from gateway.fleet.identity import Member
from gateway.fleet.reasons import Cause
from gateway.fleet.recipients import EXTEND_ADVICE, awaits_configuration
from gateway.fleet.report import FAILURES, Report, Update, too_old_release
from gateway.fleet.rollout import Rollout
from gateway.fleet.server.clones import describe
from gateway.fleet.server.fleet_state import FleetState
from gateway.fleet.server.progress import ClockReading, RolloutProgress, stage_size
from gateway.fleet.server.recalls import started_rollouts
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

SILENT_S: Final = 2 * 3600  # a gateway that has not reported for this long is shown as silent
FAILURES_SHOWN: Final = 20


def overview(state: FleetState, gateway_filter: GatewayFilter, now: ClockReading) -> FleetView:
    """Build the view of the fleet, visiting each roll-out of each gateway once."""
    gateways = [_gateway(state, member, now) for member in state.registry.members.values()]
    members = [gateway for gateway in gateways if not gateway.is_revoked]
    versions = Counter(
        (installed.kind, installed.name, installed.version)
        for member in members
        for installed in member.installed
        if not installed.is_drifted
    )
    terms = gateway_filter.find.casefold().split()
    matching = sorted(
        (
            gateway
            for gateway in gateways
            if (gateway.needs_attention or not gateway_filter.attention) and _matches_terms(gateway, terms)
        ),
        key=lambda gateway: (not gateway.needs_attention, gateway.gateway),
    )
    return FleetView(
        now_ms=now.wall_ms,
        publication=state.publication,
        expires_ms=state.expires_ms,
        rollouts=tuple(
            [_rollout(state, progress, now) for _, progress in sorted(state.rollouts.items(), reverse=True)]
        ),
        awaiting=tuple(_awaiting(state)),
        versions=tuple(
            VersionCount(kind=kind, name=name, version=version, gateways=count)
            for (kind, name, version), count in sorted(versions.items())
        ),
        members=len(members),
        need_attention=sum(gateway.needs_attention for gateway in members),
        matching=len(matching),
        gateways=tuple(matching[: gateway_filter.limit]),
    )


def _matches_terms(gateway: GatewayView, terms: list[str]) -> bool:
    if not terms:
        return True
    texts = [gateway.gateway, gateway.group, gateway.site, gateway.trouble, *gateway.attention]
    texts += () if gateway.condition is None else gateway.condition.findings
    texts += [f"{installed.kind} {installed.name} {installed.version}" for installed in gateway.installed]
    texts += [f"{update.phase} {update.reason}" for update in gateway.updates]
    text = " ".join(texts).casefold()
    return all(term in text for term in terms)


def _awaiting(state: FleetState) -> Iterator[AwaitingApproval]:
    for group, plan in sorted(state.awaiting.items()):
        published = {progress.record.rollout.number for progress in state.rollouts_of(group)}
        for rollout in plan.rollouts:
            if rollout.number not in published:
                yield AwaitingApproval(
                    group=group,
                    title=rollout.title,
                    published_by=rollout.published_by,
                    published_ms=rollout.published_ms,
                )


# Roll-outs


def _rollout(state: FleetState, progress: RolloutProgress, now: ClockReading) -> RolloutView:
    record, rollout = progress.record, progress.record.rollout
    is_replaced = record.state == "replaced"
    outcomes = Counter(record.outcomes) if is_replaced else progress.outcomes
    gateways = outcomes.total() if is_replaced else state.size(progress)
    failures = sorted(
        (turn.since_ms, gateway, turn.reason)
        for gateway, turn in progress.turns.items()
        if turn.outcome == "failed"
    )
    to_retry = [turn for turn in progress.turns.values() if turn.needs_retry]
    drifted = sum(turn.outcome == "kept" for turn in to_retry)
    rollout_state, reason = _state_of(state, progress, now)
    return RolloutView(
        number=rollout.number,
        kind=rollout.kind,
        name=rollout.name,
        version=rollout.version,
        groups=record.groups,
        published_ms=rollout.published_ms,
        published_by=rollout.published_by,
        state=rollout_state,
        reason=reason,
        since_ms=record.since_ms,
        stages=progress.stages,
        stage=record.stage + 1,
        may_return=rollout.policy.may_return and not record.is_recalled,
        gateways=gateways,
        kept=outcomes["kept"] - drifted,
        drifted=drifted,
        tried=len(progress.slot_owners),
        may_retry=bool(failures or to_retry) and not record.is_recalled,
        is_recalled=record.is_recalled,
        state_version=progress.state_version(),
        under_way=outcomes["under way"],
        failed=outcomes["failed"],
        returned=outcomes["returned"],
        waiting=gateways - outcomes.total() + outcomes["open"],
        failures=tuple(
            [
                Failure(
                    gateway=name,
                    reason=failure_reason,
                    since_ms=at,
                    rolled_back_to=_rolled_back_to(state, name, rollout),
                )
                for at, name, failure_reason in failures[:FAILURES_SHOWN]
            ]
        ),
    )


def _rolled_back_to(state: FleetState, gateway: str, rollout: Rollout) -> str:
    if (contact := state.registry.contacts.get(gateway)) is None:
        return ""
    updates = (update for update in contact.report.updates if update.rollout == rollout.number)
    return next((contact.report.rolled_back_to(update, rollout.kind, rollout.name) for update in updates), "")


def _state_of(state: FleetState, progress: RolloutProgress, now: ClockReading) -> tuple[RolloutState, str]:
    record = progress.record
    if record.state == "returning":
        return "returned" if record.is_finished else "returning", record.reason
    if record.keeps_rollback:
        return "replaced", f"its rollback is still in force, ordered {record.reason}"
    if record.state != "running":
        return record.state, record.reason
    if record.is_finished:
        return "finished", ""
    if (left_s := progress.pause_left_s(now)) is not None:
        return "pausing", f"the next stage starts in {duration(left_s)}"
    gateways = state.size(progress)
    if not gateways:
        return "running", f"no gateway is in {' or '.join(record.groups)}"
    if not progress.filter_included(gateways):
        return "running", "it does not include any gateway yet"
    missing = (
        stage_size(progress.stages[record.stage], progress.filter_included(gateways))
        - progress.outcomes["kept"]
    )
    if record.stage == len(progress.stages) - 1:
        missing -= progress.outcomes["failed"] + progress.outcomes["returned"]
    if missing <= 0:
        return "running", "waiting for the updates in progress"
    return "running", f"waiting for {format_count(missing, 'more gateway')} to keep it"


# Gateways


def _gateway(state: FleetState, member: Member, now: ClockReading) -> GatewayView:
    view, contact = _last_report(state, member, now), state.registry.contacts.get(member.gateway)
    is_overdue = False
    if contact is not None:
        valid_s = contact.report.valid_s or SILENT_S
        silence_s = state.since_last_report_s(member.gateway, now)
        is_overdue = not contact.by_stick and silence_s > valid_s
        # After a server restart, the stored report is older than the silence measured since startup.
        is_stored = member.gateway not in state.registry.last_report_s
        is_old = is_stored and (now.wall_ms - contact.heard_ms) / 1000 > valid_s
        view = replace(view, is_outdated=contact.by_stick or is_overdue or is_old)
    return replace(
        view,
        admitted_ms=member.admitted_ms,
        attention=tuple(attention_reasons(view, now.wall_ms, is_overdue=is_overdue)),
    )


def _last_report(state: FleetState, member: Member, now: ClockReading) -> GatewayView:
    contact = state.registry.contacts.get(member.gateway)
    is_silent = state.since_last_report_s(member.gateway, now) > SILENT_S
    if contact is None:
        return GatewayView(
            gateway=member.gateway, group=member.group, is_revoked=member.is_revoked, is_silent=is_silent
        )
    report = contact.report
    is_in_its_group = report.group == member.group
    wrong_group = f"it reports the group {report.group}, but was never moved there"
    return GatewayView(
        gateway=member.gateway,
        group=member.group,
        site=report.site,
        machine=report.machine,
        heard_ms=contact.heard_ms,
        by_stick=contact.by_stick,
        is_silent=is_silent and not contact.by_stick,
        is_revoked=member.is_revoked,
        installed=report.installed,
        updates=tuple(_updates(state, report, now)) if is_in_its_group and not member.is_revoked else (),
        trouble=report.trouble if is_in_its_group else wrong_group,
        condition=report.condition,
        clones=state.clones.machines(member.gateway, now.running_s),
        remote_support=report.remote_support,
        boards=report.boards,
        saved_copies=contact.saved_copies,
    )


def _fallback_updates(state: FleetState, report: Report) -> Iterator[UpdateView]:
    """Yield the earlier roll-outs that a gateway installs because it joined during a stopped one."""
    plan = state.plans.get(report.group)
    titles = {rollout.number: rollout.title for rollout in (() if plan is None else plan.fallbacks)}
    for update in report.updates:
        if update.rollout in titles and update.phase != "kept" and update.rollout not in state.recalled():
            yield _update_view(report, update, titles[update.rollout])


def _update_view(report: Report, update: Update, title: str) -> UpdateView:
    return UpdateView(
        rollout=update.rollout,
        title=title,
        phase=update.phase,
        reason=update.reason,
        since_ms=update.since_ms,
        cause=update.cause,
        is_overdue=update.is_wait_overdue(report.written_ms),
    )


def _rollbacks(state: FleetState, report: Report, now: ClockReading) -> Iterator[UpdateView]:
    """Yield the state of each rollback that concerns a gateway, also of a withdrawn roll-out."""
    started, reported = started_rollouts(report), {update.rollout: update for update in report.updates}
    for number in state.recalled():
        progress = state.rollouts[number]
        has_result = number in reported and progress.outcome(report.gateway) != "open"
        if number not in started and not has_result:
            continue
        record = progress.record
        update = reported.get(number) or Update(rollout=number, phase="kept", since_ms=record.since_ms)
        view = _update_view(report, update, record.rollout.title)
        if update.phase == "kept":  # a reason says why the installer cannot roll back
            reason = update.reason or state.rollback_blocker(report, progress, now) or "rollback pending"
            view = replace(view, phase="waiting", reason=reason, is_overdue=bool(update.reason))
        is_late = record.is_rollback_late(now.wall_ms)
        is_withdrawn = progress not in state.rollouts_of(report.group)
        yield replace(view, is_overdue=True) if number in started and (is_late or is_withdrawn) else view


def _updates(state: FleetState, report: Report, now: ClockReading) -> Iterator[UpdateView]:
    yield from _fallback_updates(state, report)
    yield from _rollbacks(state, report, now)
    for progress, reported in state.updates_of(report):
        rollout, turn = progress.record.rollout, progress.turns.get(report.gateway)
        update = reported or Update(
            rollout=rollout.number, phase="waiting", reason="not seen by the gateway yet"
        )
        phase, reason = update.phase, update.reason
        if progress.record.is_recalled or (
            phase == "kept" and not progress.awaits_permit(report.gateway, update)
        ):
            continue
        if awaits_configuration(update) and not progress.awaits_permit(report.gateway, update):
            phase, reason = "waiting", f"{re.split(r'[.:] ', reason)[0]}: {EXTEND_ADVICE}"
        elif turn is not None and turn.outcome == "failed" and phase not in FAILURES:
            phase, reason = "failed", turn.reason
        elif progress.awaits_permit(report.gateway, update):
            phase, reason = "ready", _waiting_reason(state, progress, report)
        elif phase == "fetching" and update.total_bytes and not reason:
            reason = f"{100 * update.fetched_bytes // update.total_bytes} %"
        since_ms = update.since_ms if turn is None else turn.since_ms
        yield replace(
            _update_view(report, update, rollout.title),
            phase=phase,
            reason=reason,
            since_ms=since_ms,
            rolled_back_to=report.rolled_back_to(update, rollout.kind, rollout.name)
            if phase == "failed"
            else "",
        )


def _waiting_reason(state: FleetState, progress: RolloutProgress, report: Report) -> str:
    if progress.outcome(report.gateway) == "under way":
        return "its turn has started"
    if progress.record.state == "stopped":
        return "the roll-out is stopped"
    if not state.has_slot(progress, report.gateway):
        return "waiting for the next stage"
    return state.start_blocker(report) or "starts at its next report"


def attention_reasons(gateway: GatewayView, now_ms: int, *, is_overdue: bool) -> Iterator[str]:
    """Yield a line for each reason why a gateway needs attention.

    Reasons from an outdated report are marked.
    """
    if gateway.is_revoked:
        return
    if gateway.is_silent or is_overdue:
        last_report_ms = gateway.heard_ms
        yield (
            "it has never reported"
            if last_report_ms is None
            else f"no report for {duration((now_ms - last_report_ms) / 1000)}"
        )
    if (version := too_old_release(gateway.installed)) is not None:
        yield describe_too_old("it", version)
    if gateway.clones:
        yield describe(gateway.clones)
    if gateway.condition is not None:
        prefix = "at its last report: " if gateway.is_outdated else ""
        yield from (prefix + problem for problem in gateway.condition.problems().values())
    if gateway.condition is None or not gateway.condition.drift:
        drifted = (part for part in gateway.installed if part.is_drifted)
        yield from (f"it no longer runs {part.kind} {part.name} {part.version}" for part in drifted)
    yield from (copy.text for copy in gateway.saved_copies if not copy.is_original)
    yield from (update.summary for update in gateway.updates if _needs_operator(update))
    if gateway.trouble:
        yield gateway.trouble


def _needs_operator(update: UpdateView) -> bool:
    """Return whether an update has failed, or waits for something that does not resolve automatically."""
    return (
        update.phase in FAILURES
        or update.is_overdue
        or Cause.parse(update.reason) in {Cause.NOT_INCLUDED, Cause.DISK_FULL, Cause.WRONG_CLOCK}
    )
