"""How many members may lie, and how many must agree."""

from __future__ import annotations

from typing import Final

MEMBERS_MIN: Final = 4


def faults_of(members: int) -> int:
    """`f`: so many may do anything at all, the largest number with n ≥ 3f + 1 (section 3)."""
    return (members - 1) // 3


def quorum_of(members: int) -> int:
    """Two such sets share f + 1 members, so one that is honest: ⌈(n + f + 1) / 2⌉.

    That is 2f + 1 where n = 3f + 1, as in the paper, and more where there are members to spare.
    """
    return (members + faults_of(members) + 2) // 2


def problem_of(members: int) -> str:
    """Why so many are no group; empty where they are one."""
    if members >= MEMBERS_MIN:
        return ""
    return f"found {members} members, expected {MEMBERS_MIN} or more: 3f + 1, so that f = 1 may lie"
