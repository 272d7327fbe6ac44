"""Quorum calculations: a majority of the voters, and of both voter sets during a membership change (Raft,
section 6).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

import msgspec

from gateway.cluster.consensus.strategy import Members, NodeId


def all_voters(members: Members) -> frozenset[NodeId]:
    """Return the voters of both the new and the old membership."""
    return frozenset(members.voters) | frozenset(members.outgoing)


def all_members(members: Members) -> frozenset[NodeId]:
    """Return all members that receive entries: voters and learners."""
    return all_voters(members) | frozenset(members.learners)


def is_quorum(members: Members, agreed: Collection[NodeId]) -> bool:
    """Return whether `agreed` has a majority of the voters, and also of the old voters during a membership
    change.
    """
    return all(
        sum(node in agreed for node in voters) > len(voters) // 2
        for voters in (members.voters, members.outgoing)
        if voters
    )


def is_lost(members: Members, rejected: Collection[NodeId]) -> bool:
    """Return whether so many voters have rejected that the others cannot form a quorum."""
    return not is_quorum(members, all_voters(members) - set(rejected))


def quorum_value(members: Members, value_of: Callable[[NodeId], int]) -> int:
    """Return the highest value that a quorum has reached."""
    if not members.outgoing:  # fast path, because this runs for every entry
        return _median(map(value_of, members.voters))
    return min(_median(map(value_of, voters)) for voters in (members.voters, members.outgoing))


def _median(values: Iterable[int]) -> int:
    ordered = sorted(values, reverse=True)
    return ordered[len(ordered) // 2]


def membership_error(members: Members) -> str:
    """Return why a requested membership is invalid, or an empty string."""
    voters = set(members.voters)
    if not voters:
        return "no voters, expected at least one"
    if min(voters | set(members.learners)) <= 0:
        return "a member number that is not above 0"
    if len(voters) < len(members.voters):
        return "a duplicate voter"
    if overlap := voters & set(members.learners):
        return f"member {min(overlap)} as both voter and learner"
    if not set(members.witnesses) <= voters:
        return "a witness that is not a voter"
    if voters == set(members.witnesses):
        return "only witnesses, expected a voter that stores data"
    return ""


def transition(target: Members, now: Members) -> Members:
    """Return the first membership on the way to `target`: the joint membership if the voters differ."""
    if set(target.voters) == set(now.voters):
        return target
    return msgspec.structs.replace(target, outgoing=now.voters)


def leave_joint(members: Members) -> Members | None:
    """Return the final membership that follows a committed joint membership, or None if it is not joint."""
    return msgspec.structs.replace(members, outgoing=()) if members.outgoing else None
