"""PBFT group sizes: the number of faulty members tolerated, and the quorum."""

from __future__ import annotations

from typing import Final

MEMBERS_MIN: Final = 4


def max_faulty_of(members: int) -> int:
    """Return `f`, the number of Byzantine members tolerated: the largest with n ≥ 3f + 1 (section 3)."""
    return (members - 1) // 3


def quorum_size(members: int) -> int:
    """Return the quorum size, ⌈(n + f + 1) / 2⌉.

    Two quorums share f + 1 members, so at least one honest member.

    This is 2f + 1 when n = 3f + 1, as in the paper, and more when there are spare members.
    """
    return (members + max_faulty_of(members) + 2) // 2


def size_error(members: int) -> str:
    """Return an error message if `members` is too few for a group, otherwise an empty string."""
    if members >= MEMBERS_MIN:
        return ""
    return f"found {members} members, expected {MEMBERS_MIN} or more: 3f + 1, to tolerate f = 1 faulty member"
