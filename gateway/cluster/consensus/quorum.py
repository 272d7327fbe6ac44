"""Who is enough: majorities of voters, of both sets while members change (Raft, section 6)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

import msgspec

from gateway.cluster.consensus.strategy import Members, NodeId


def all_voters(members: Members) -> frozenset[NodeId]:
    """Whoever has a say: those of the new and of the old set."""
    return frozenset(members.voters) | frozenset(members.outgoing)


def everybody(members: Members) -> frozenset[NodeId]:
    """Whoever gets entries."""
    return all_voters(members) | frozenset(members.learners)


def is_quorum(members: Members, agreed: Collection[NodeId]) -> bool:
    """Whether these are a majority of the voters, and of those before where a change is under way."""
    return all(
        sum(node in agreed for node in voters) > len(voters) // 2
        for voters in (members.voters, members.outgoing)
        if voters
    )


def is_lost(members: Members, refused: Collection[NodeId]) -> bool:
    """Whether so many said no that the others cannot be a quorum."""
    return not is_quorum(members, all_voters(members) - set(refused))


def reached(members: Members, value_of: Callable[[NodeId], int]) -> int:
    """The highest value that a quorum has reached."""
    if not members.outgoing:  # nearly always, and asked for every entry
        return _median(map(value_of, members.voters))
    return min(_median(map(value_of, voters)) for voters in (members.voters, members.outgoing))


def _median(values: Iterable[int]) -> int:
    ordered = sorted(values, reverse=True)
    return ordered[len(ordered) // 2]


def problem_of(members: Members) -> str:
    """What is wrong with a wanted set of members; empty where nothing is."""
    voters = set(members.voters)
    if not voters:
        return "no voters, expected at least one"
    if min(voters | set(members.learners)) <= 0:
        return "a member that is no number above 0"
    if len(voters) < len(members.voters):
        return "a voter twice"
    if both := voters & set(members.learners):
        return f"{min(both)} as voter and as learner"
    if not set(members.witnesses) <= voters:
        return "a witness that is no voter"
    if voters == set(members.witnesses):
        return "witnesses only, expected a voter that keeps data"
    return ""


def transition(wanted: Members, now: Members) -> Members:
    """What holds first on the way to `wanted`: both sets of voters, where they differ."""
    if set(wanted.voters) == set(now.voters):
        return wanted
    return msgspec.structs.replace(wanted, outgoing=now.voters)


def settled(members: Members) -> Members | None:
    """What follows once such a transition is decided; None where there is none."""
    return msgspec.structs.replace(members, outgoing=()) if members.outgoing else None
