"""What status and health say of this gateway's member of a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal

from gateway.cluster.config import ClusterSection, survivors
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, Members, NodeId
from gateway.cluster.member import Member
from gateway.cluster.service import ClusterMember
from gateway.core.components import Component, ComponentKind, ComponentState, ListenerLoad
from gateway.core.service import ServiceHealth
from gateway.pipeline.views.source import ClusterView, MemberView

_VOTING: Final = frozenset({"voter", "witness"})


def member_view(section: ClusterSection, service: ClusterMember, member: Member, now_ns: int) -> ClusterView:
    """Of a member that runs."""
    told = member.strategy.audit()
    able = service.standing.able(now_ns)
    members = told.members
    voters = quorum.all_voters(members)
    return ClusterView(
        name=section.name,
        member=section.member,
        state="quarantined" if told.quarantined else told.role,
        reason=service.standing.trouble(now_ns) or _why_nobody_leads(service, told.leader),
        leader=None if told.leader == NOBODY else told.leader,
        term=told.term,
        committed=told.committed,
        applied=told.applied,
        keys=len(member.store),
        revision=member.store.revision,
        survives=service.standing.spare(now_ns),
        members=tuple(
            MemberView(
                number=number,
                address=str(at),
                role=_role(number, members, voters),
                is_connected=number in able or number == section.member,
                trouble="" if number == section.member else _trouble_of(service, number, now_ns),
            )
            for number, at in sorted(section.members.items())
        ),
    )


def member_health(section: ClusterSection, service: ClusterMember | None, view: ClusterView) -> ServiceHealth:
    """`service`: None where it could not be made."""
    reason, warning = _reason_of(view), _warning_of(section, view)
    files = () if service is None else service.files.warnings()
    return ServiceHealth(reasons=(reason,) if reason else (), warnings=tuple(filter(None, (warning, *files))))


def member_components(
    section: ClusterSection, view: ClusterView, *, task: str, listener: ListenerLoad | None
) -> Iterator[Component]:
    """Yield this member and the others. A lack of a leader is blamed on the voters that are away, if any."""
    reason = _reason_of(view)
    others = [member for member in view.members if member.number != view.member]
    away = {member.number for member in others if member.role in _VOTING and not member.is_connected}
    is_blameless = view.leader is None and bool(away) and not view.reason
    own_reason = "" if is_blameless else reason
    yield Component(
        kind=ComponentKind.MEMBER,
        name=str(view.member),
        state=ComponentState.DOWN if own_reason else ComponentState.OK,
        reason=own_reason,
        message=own_reason and f"cluster: {own_reason}",
        pending=max(0, view.committed - view.applied),
        unit="log entries",
        progress=view.applied,
        tasks=(task,),
        listener=listener,
    )
    shared = reason if is_blameless else _warning_of(section, view)
    for member in others:
        state, why = ComponentState.OK, ""
        if member.role == "outside":
            state, why = ComponentState.STANDBY, "it has not joined the cluster"
        elif not member.is_connected:
            state, why = ComponentState.DOWN, member.trouble or f"no connection to {member.address}"
        yield Component(
            kind=ComponentKind.MEMBER,
            name=str(member.number),
            state=state,
            reason=why,
            message=f"cluster: {shared}" if shared and member.number in away else "",
        )


def _why_nobody_leads(service: ClusterMember, leader: NodeId) -> str:
    refusals = service.peers.refusals()
    if leader != NOBODY or not refusals:
        return ""
    return "; ".join(f"member {node} refuses it: {reason}" for node, reason in refusals.items())


def _warning_of(section: ClusterSection, view: ClusterView) -> str:
    """Why no other member may fail now, where one could if all did their part; else empty."""
    voters = [member for member in view.members if member.role in _VOTING]
    if view.leader is None or view.survives or not survivors(section.algorithm, len(voters)):
        return ""
    missing = (
        f"member {one.number} {one.trouble or 'is not reached'}" for one in voters if not one.is_connected
    )
    return f"no other member may fail now: {'; '.join(missing) or 'members change'}"


def _reason_of(view: ClusterView) -> str:
    if view.state == "stopped":
        return f"takes no part: {view.reason}"
    if view.leader is None:
        return f"nobody leads, nothing can be written{f': {view.reason}' if view.reason else ''}"
    return view.reason


def _trouble_of(service: ClusterMember, number: NodeId, now_ns: int) -> str:
    """Why another member does not do its part, where that is known."""
    if number in service.incoming.forgetful:
        return "has forgotten what it promised"
    return service.standing.trouble_of(number, now_ns)


def _role(
    number: int, members: Members, voters: frozenset[int]
) -> Literal["voter", "learner", "witness", "outside"]:
    if number in members.witnesses:
        return "witness"
    if number in voters:
        return "voter"
    return "learner" if number in members.learners else "outside"
