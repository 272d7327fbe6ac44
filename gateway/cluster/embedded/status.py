"""Status and health reports for this gateway's cluster member."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal

from gateway.cluster.config import ClusterSection, tolerated_failures
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, Members, NodeId
from gateway.cluster.membership.absence import unlisted_warnings
from gateway.cluster.membership.releases import local_release
from gateway.cluster.server.member import Member
from gateway.cluster.service import ClusterMember
from gateway.core.health.components import Component, ComponentKind, ComponentState, ListenerLoad
from gateway.core.service import ServiceHealth
from gateway.pipeline.views.source import ClusterView, MemberView

_VOTING: Final = frozenset({"voter", "witness"})
SUPPORTED_BYTES: Final = 250_000_000  # larger stores are not rejected
_WARNING_PERCENT: Final = 90


def member_view(section: ClusterSection, service: ClusterMember, member: Member, now_ns: int) -> ClusterView:
    """Return the status of a running member."""
    audit = member.strategy.audit()
    able = service.health.healthy_members(now_ns)
    members = audit.members
    voters = quorum.all_voters(members)
    # A member that is still catching up may know only an earlier membership.
    is_current = section.member in voters and audit.leader != NOBODY
    unlisted = {*voters, *members.learners} - section.members.keys()
    spare = service.health.spare(now_ns)
    with_all_files = sum(not _lacks_files(service, section, node) for node in able)
    survives = max(0, min(spare, with_all_files - 1))
    return ClusterView(
        name=section.name,
        member=section.member,
        state="quarantined" if audit.quarantined else audit.role,
        reason=service.health.local_error(now_ns) or _no_leader_reason(service, audit.leader),
        leader=None if audit.leader == NOBODY else audit.leader,
        term=audit.term,
        committed=audit.committed,
        applied=audit.applied,
        keys=len(member.store),
        size_bytes=member.store.size_bytes,
        revision=member.store.revision,
        survives=survives,
        quorum_survives=None if survives == spare else spare,
        members=tuple(
            MemberView(
                number=number,
                address=str(at),
                role=_role(number, members, voters),
                is_connected=number in able or number == section.member,
                trouble="" if number == section.member else _member_error(service, number, now_ns),
                version=(local_release() if number == section.member else member.releases.of(number)).version,
                duplicate=service.incoming.duplicates.host_of(number, now_ns),
            )
            for number, at in sorted(section.members.items())
        ),
        unlisted=tuple(sorted(unlisted)) if is_current else (),
    )


def _lacks_files(service: ClusterMember, section: ClusterSection, node: NodeId) -> bool:
    is_own = node == section.member
    return service.files.missing > 0 if is_own else service.health.conditions.lacks_files(node)


def member_health(section: ClusterSection, service: ClusterMember | None, view: ClusterView) -> ServiceHealth:
    """Return the member's health. `service` is None if the member could not be created."""
    reason, warning = _reason_of(view), _warning_of(section, view)
    files: list[str] = []
    too_old: list[str] = []
    if service is not None:
        too_old = list(service.peers.too_old().values())
        files = list(service.files.warnings()) or [_fetch_warning(section, service, view)]
    warnings = (
        *too_old,
        warning,
        *unlisted_warnings(view.unlisted),
        _size_warning(view),
        *_duplicate_warnings(view),
        *files,
    )
    return ServiceHealth(reasons=(reason,) if reason else (), warnings=tuple(filter(None, warnings)))


def _fetch_warning(section: ClusterSection, service: ClusterMember, view: ClusterView) -> str:
    """Return a warning if only the copies of files keep the cluster from tolerating a failure."""
    running = [member.number for member in view.members if member.is_connected]
    lacking = [f"member {node}" for node in running if _lacks_files(service, section, node)]
    if not (view.spare_voters and lacking) or len(running) - len(lacking) > 1:
        return ""
    return f"no other member may fail now: files have yet to be fetched by {', '.join(lacking)}"


def _size_warning(view: ClusterView) -> str:
    """Return a warning if the store is near or above its supported size, or an empty string."""
    if 100 * view.size_bytes < _WARNING_PERCENT * SUPPORTED_BYTES:
        return ""
    extent = "more than" if view.size_bytes > SUPPORTED_BYTES else f"over {_WARNING_PERCENT} % of"
    return (
        f"the store holds {extent} the supported {SUPPORTED_BYTES // 10**6} MB: delete keys, or store large "
        "values as objects"
    )


def _duplicate_warnings(view: ClusterView) -> Iterator[str]:
    for member in view.members:
        if member.duplicate:
            yield (
                f"member {member.number} is running twice, and its duplicate at {member.duplicate} is "
                f"rejected: stop the gateway that does not listen on {member.address}"
            )


def member_components(
    section: ClusterSection, view: ClusterView, *, task: str, listener: ListenerLoad | None
) -> Iterator[Component]:
    """Yield a component for this member and each other one.

    A missing leader is blamed on disconnected voters, if any.
    """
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
        state, member_reason = ComponentState.OK, ""
        if member.role == "outside":
            state, member_reason = ComponentState.STANDBY, "has not joined the cluster"
        elif not member.is_connected:
            state, member_reason = ComponentState.DOWN, member.trouble or f"no connection to {member.address}"
        yield Component(
            kind=ComponentKind.MEMBER,
            name=str(member.number),
            state=state,
            reason=member_reason,
            message=f"cluster: {shared}" if shared and member.number in away else "",
        )


def _no_leader_reason(service: ClusterMember, leader: NodeId) -> str:
    rejections = service.peers.rejections()
    if leader != NOBODY or not rejections:
        return ""
    return "; ".join(f"member {node} rejects the connection: {reason}" for node, reason in rejections.items())


def _warning_of(section: ClusterSection, view: ClusterView) -> str:
    """Return a warning if the cluster would normally tolerate a failure but currently cannot, or an empty
    string.
    """
    voters = [member for member in view.members if member.role in _VOTING]
    if view.leader is None or view.spare_voters or not tolerated_failures(section.algorithm, len(voters)):
        return ""
    missing = (
        f"member {member.number} {member.trouble or 'is unreachable'}"
        for member in voters
        if not member.is_connected
    )
    causes = (*missing, *(f"member {number} is not in `members`" for number in view.unlisted))
    return f"no other member may fail now: {'; '.join(causes) or 'membership change in progress'}"


def _reason_of(view: ClusterView) -> str:
    if view.state == "stopped":
        return f"member is not running: {view.reason}"
    if view.leader is None:
        return f"no leader, writes are not possible{f': {view.reason}' if view.reason else ''}"
    return view.reason


def _member_error(service: ClusterMember, number: NodeId, now_ns: int) -> str:
    """Return the reason why another member is not working, or an empty string if none is known."""
    if number in service.incoming.lost_state:
        return "has forgotten what it promised"
    return service.health.error_of(number, now_ns)


def _role(
    number: int, members: Members, voters: frozenset[int]
) -> Literal["voter", "learner", "witness", "outside"]:
    if number in members.witnesses:
        return "witness"
    if number in voters:
        return "voter"
    return "learner" if number in members.learners else "outside"
